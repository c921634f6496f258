package client

import (
	"errors"
	"net/http"
	"net/http/httptrace"
)

// contextRequired is the transport that Options.WrapTransport receives. The client learns from a trace in the request's
// context whether a write may have been sent. Without the trace, it could report an applied write as not applied.
type contextRequired struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t contextRequired) RoundTrip(r *http.Request) (*http.Response, error) {
	if httptrace.ContextClientTrace(r.Context()) != nil {
		return t.next.RoundTrip(r)
	}
	if r.Body != nil {
		_ = r.Body.Close()
	}
	return nil, errors.New("the transport from Options.WrapTransport replaced the request's context; derive the new context from it")
}
