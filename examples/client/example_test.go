package client_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/distributedcache/cache/examples/client"
)

type traceKey struct{}

// tracing sends the trace ID in a call's context to the server. otelhttp.NewTransport does so for OpenTelemetry.
type tracing struct{ next http.RoundTripper }

func (t tracing) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Trace-Id", fmt.Sprint(r.Context().Value(traceKey{})))
	return t.next.RoundTrip(r)
}

func Example_tracing() {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Println(r.Method, r.Header.Get("Trace-Id"))
		fmt.Fprint(w, `{"version":7}`)
	}))
	defer server.Close()

	c, err := client.Open([]string{server.URL}, client.Options{
		WrapTransport: func(next http.RoundTripper) http.RoundTripper { return tracing{next} },
	})
	if err != nil {
		panic(err)
	}
	defer c.Close()
	ctx := context.WithValue(context.Background(), traceKey{}, "checkout-42")
	fmt.Println(c.Put(ctx, client.K("order/42", "state"), []byte("paid")))
	// Output:
	// PUT checkout-42
	// 7 <nil>
}
