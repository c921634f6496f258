package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
)

// contract is the OpenAPI document that the server serves, made strict: objects may have only the
// fields that it lists. The served document stays open, because later versions add fields.
var contract = sync.OnceValues(func() (*openapi3.T, error) {
	served := httptest.NewRecorder()
	if err := serveOpenAPI()(served, httptest.NewRequest("GET", openAPIPattern, nil)); err != nil {
		return nil, err
	}
	var doc any
	if err := json.Unmarshal(served.Body.Bytes(), &doc); err != nil {
		return nil, err
	}
	closeObjects(doc)
	text, err := json.Marshal(doc)
	if err != nil {
		return nil, err
	}
	return openapi3.NewLoader().LoadFromData(text)
})

func closeObjects(v any) {
	switch v := v.(type) {
	case docNode:
		for _, child := range v {
			closeObjects(child)
		}
		if v["type"] == "object" && v["properties"] != nil {
			v["additionalProperties"] = false
		}
	case []any:
		for _, child := range v {
			closeObjects(child)
		}
	}
}

var allRoutes = sync.OnceValue(func() map[string]route { return new(server).routes() })

// checkExchange validates a response against the contract, and also the request if the server accepted it.
// Tests send many invalid requests on purpose.
func checkExchange(r *http.Request, body []byte, got answer) error {
	in, err := findOperation(r)
	if in == nil || err != nil {
		return err
	}
	if got.status < http.StatusBadRequest {
		if err := checkAcceptedRequest(in, body); err != nil {
			return err
		}
		if in.Route.Operation.Responses.Status(got.status) == nil {
			return fmt.Errorf("status %d is not described", got.status)
		}
	}
	if got.header.Get("Content-Type") == "application/x-ndjson" {
		schema := in.Route.Operation.Responses.Status(got.status).Value.Content.Get("application/x-ndjson").Schema.Value
		for line := range bytes.Lines(got.body) {
			var value any
			if err := errors.Join(json.Unmarshal(line, &value), schema.VisitJSON(value)); err != nil {
				return err
			}
		}
		return nil
	}
	if got.header.Get("Content-Type") == "application/zip" { // the validator would unpack it
		in.Options.ExcludeResponseBody = in.Route.Operation.Responses.Status(got.status).Value.Content.Get("application/zip") != nil
	}
	return openapi3filter.ValidateResponse(context.Background(), &openapi3filter.ResponseValidationInput{
		RequestValidationInput: in, Status: got.status, Header: got.header, Body: io.NopCloser(bytes.NewReader(got.body)), Options: in.Options,
	})
}

// findOperation returns nil for a request that has no route. It uses the server's router, since
// general ones clean the paths of keys.
func findOperation(r *http.Request) (*openapi3filter.RequestValidationInput, error) {
	doc, err := contract()
	if err != nil {
		return nil, err
	}
	r = r.Clone(context.Background())
	routed := keyInQuery(r)
	rt := findRoute(allRoutes(), routed)
	if rt.methods[r.Method] == nil {
		return nil, nil
	}
	if routed != r {
		rt.pattern = "/api/kv"
	}
	item := doc.Paths.Value(rt.pattern)
	if item == nil || item.GetOperation(r.Method) == nil {
		return nil, errors.New("the route is not described")
	}
	return &openapi3filter.RequestValidationInput{
		Request:    r,
		PathParams: map[string]string{"primary": "p", "secondary": "s", "id": r.PathValue("id"), "name": r.PathValue("name"), "n": r.PathValue("n")},
		Route:      &routers.Route{Spec: doc, Path: rt.pattern, PathItem: item, Method: r.Method, Operation: item.GetOperation(r.Method)},
		Options:    &openapi3filter.Options{AuthenticationFunc: openapi3filter.NoopAuthenticationFunc, IncludeResponseStatus: true, SkipSettingDefaults: true},
	}, nil
}

func checkAcceptedRequest(in *openapi3filter.RequestValidationInput, body []byte) error {
	op := in.Route.Operation
	for name := range in.Request.URL.Query() {
		if op.Parameters.GetByInAndName("query", name) == nil && in.Route.PathItem.Parameters.GetByInAndName("query", name) == nil {
			return fmt.Errorf("parameter %s is not described", name)
		}
	}
	body = bytes.TrimPrefix(body, []byte("\ufeff"))
	in.Request.Body, in.Request.GetBody = io.NopCloser(bytes.NewReader(body)), nil
	if in.Options.ExcludeRequestBody = op.RequestBody == nil; op.RequestBody != nil {
		for contentType := range op.RequestBody.Value.Content { // the server ignores the header, so that curl -d works
			in.Request.Header.Set("Content-Type", contentType)
		}
	}
	return openapi3filter.ValidateRequest(context.Background(), in)
}

// validating wraps the API so that every exchange of a test is checked against the contract.
func validating(t *testing.T, api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body bytes.Buffer
		inner, out := r.Clone(r.Context()), &teeWriter{ResponseWriter: w, status: http.StatusOK}
		inner.Body = io.NopCloser(io.TeeReader(r.Body, &body))
		api.ServeHTTP(out, inner)
		if err := checkExchange(r, body.Bytes(), answer{out.status, w.Header(), out.body.Bytes()}); err != nil {
			t.Errorf("%s %.200s does not match openapi.yaml: %.600v", r.Method, r.URL, err)
		}
	})
}

// teeWriter records a response while it is sent.
type teeWriter struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

func (w *teeWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

func (w *teeWriter) Write(p []byte) (int, error) {
	w.body.Write(p)
	return w.ResponseWriter.Write(p)
}

func (w *teeWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func TestOpenAPIDescribesEveryRoute(t *testing.T) {
	a, _, _ := newGuardedAPI(t)
	doc, err := openapi3.NewLoader().LoadFromData(a.want(200, a.do("GET", openAPIPattern, "")).body) // without a token
	if err == nil {
		err = doc.Validate(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	for pattern, rt := range allRoutes() {
		for method := range rt.methods {
			item := doc.Paths.Value(pattern)
			if item == nil || item.GetOperation(method) == nil {
				t.Errorf("openapi.yaml lacks %s %s", method, pattern)
			} else if open := item.GetOperation(method).Security != nil; open != rt.early {
				t.Errorf("%s %s: described as open to all: %v, but is: %v", method, pattern, open, rt.early)
			}
		}
	}
	for path, item := range doc.Paths.Map() {
		for method := range item.Operations() {
			if allRoutes()[path].methods[method] == nil && path != "/api/kv" && path != "/metrics" {
				t.Errorf("openapi.yaml describes %s %s, which does not exist", method, path)
			}
		}
	}
}

// A route lists its parameters when it rejects an unknown one. They must all be described.
func TestOpenAPIDescribesEveryParameter(t *testing.T) {
	doc, err := contract()
	if err != nil {
		t.Fatal(err)
	}
	a, checked := newAPI(t, nil), 0
	for pattern, rt := range allRoutes() {
		for method := range rt.methods {
			if rt.early { // probes and the console ignore parameters
				continue
			}
			got := decode[errorBody](t, a.do(method, pathOf(pattern)+"?bogus=1", ""))
			_, list, found := strings.Cut(got.Error.Message, "this route accepts: ")
			if !found || list == "none" {
				continue
			}
			for name := range strings.SplitSeq(list, ", ") {
				if checked++; doc.Paths.Value(pattern).GetOperation(method).Parameters.GetByInAndName("query", name) == nil {
					t.Errorf("openapi.yaml lacks the parameter %s of %s %s", name, method, pattern)
				}
			}
		}
	}
	if checked < 70 {
		t.Errorf("checked only %d parameters", checked)
	}
}

func TestContractRejectsMismatches(t *testing.T) {
	const page, batch = `{"items":[],"next_cursor":""}`, `{"results":[]}`
	for _, c := range []struct {
		method, path, request string
		status                int
		response              string
		valid                 bool
	}{
		{"GET", "/api/scan?reverse&limit=5", "", 200, page, true},
		{"GET", "/api/scan?limit=0", "", 200, page, false},
		{"GET", "/api/scan?new=1", "", 200, page, false},
		{"GET", "/api/scan", "", 201, page, false},
		{"GET", "/api/scan", "", 200, `{"items":[]}`, false},
		{"GET", "/api/scan", "", 200, `{"items":[],"next_cursor":"","new":1}`, false},
		{"GET", "/api/scan", "", 503, page, false},
		{"POST", "/api/multiput", `{"ops":[{"op":"delete","key":"a:b"}]}`, 200, batch, true},
		{"POST", "/api/multiput", `{"ops":[{"op":"swap","key":"a:b"}]}`, 200, batch, false},
	} {
		got := answer{c.status, http.Header{"Content-Type": {"application/json"}}, []byte(c.response)}
		if err := checkExchange(httptest.NewRequest(c.method, c.path, nil), []byte(c.request), got); (err == nil) != c.valid {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
