package s3test

import (
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
)

// A Fault is what a proxy does with a request.
type Fault int

// The faults of a proxy.
const (
	None         Fault = iota // forward the request
	SlowDown                  // respond with 503 SlowDown
	Deny                      // respond with 403 AccessDenied, as a bucket policy does
	LoseResponse              // forward the request, then close the connection without a response
	CutResponse               // forward the request, then close the connection halfway through the response
)

// Proxy returns an endpoint that forwards to s, with the faults that choose picks. It calls choose concurrently.
func (s Server) Proxy(t *testing.T, choose func(*http.Request) Fault) Server {
	t.Helper()
	target, err := url.Parse(s.Endpoint)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}
	forward := &httputil.ReverseProxy{Transport: transport, ErrorLog: log.New(io.Discard, "", 0), Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = target.Scheme, target.Host // the Host header is signed, so it stays
	}}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch fault := choose(r); fault {
		case None:
			forward.ServeHTTP(w, r)
		case SlowDown:
			Refuse(w, http.StatusServiceUnavailable, "SlowDown", "Please reduce your request rate.")
		case Deny:
			Refuse(w, http.StatusForbidden, "AccessDenied", "Access Denied")
		default:
			response := httptest.NewRecorder()
			forward.ServeHTTP(response, r)
			if fault == CutResponse {
				sendHalf(w, response)
			}
			panic(http.ErrAbortHandler)
		}
	}))
	t.Cleanup(func() {
		proxy.Close()
		transport.CloseIdleConnections()
	})
	return Server{Endpoint: proxy.URL}
}

func sendHalf(w http.ResponseWriter, response *httptest.ResponseRecorder) {
	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(response.Code)
	_, _ = w.Write(response.Body.Bytes()[:response.Body.Len()/2])
	_ = http.NewResponseController(w).Flush()
}

// Refuse writes an S3 error response.
func Refuse(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, message)
}
