// Package proxied implements the support for HTTP proxies that the Go client and cachectl share: the path prefix under which a
// proxy serves the API, the meaning of a response that a proxy generated, and the proxy settings in the environment. It has no state.
package proxied

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// Prefix returns the escaped path of the address of a server, without a slash at its end. The path is not ok if the address was
// written without a scheme, or if the path ends with /api or /ui: the server has these parts itself.
func Prefix(u *url.URL, written string) (prefix string, ok bool) {
	prefix = strings.TrimRight(u.EscapedPath(), "/")
	return prefix, prefix == "" || strings.Contains(written, "://") && !strings.HasSuffix(prefix, "/api") && !strings.HasSuffix(prefix, "/ui")
}

// Cause returns the likely cause of an answer that no cache server gives, and the remedy.
func Cause(resp *http.Response) string {
	if to, err := resp.Location(); err == nil && resp.StatusCode/100 == 3 {
		// The query is left out: it may have a key, or the secret of a login.
		return fmt.Sprintf("a proxy redirects to %s://%s, but redirects are not followed: use the API's own address", to.Scheme, to.Host)
	}
	switch resp.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusProxyAuthRequired:
		return "a proxy rejected the request or requires its own login"
	case http.StatusRequestEntityTooLarge:
		return "the body is too large for a proxy: raise its limit"
	case http.StatusRequestURITooLong, http.StatusRequestHeaderFieldsTooLarge:
		return "the URL, which contains the key, is too long for a proxy: raise its limit"
	case http.StatusTooManyRequests:
		return "a proxy is limiting the request rate"
	case http.StatusRequestTimeout:
		return "a proxy timed out waiting for the request"
	case http.StatusBadGateway, http.StatusServiceUnavailable:
		return "a proxy has no server available or lost the connection: check the servers and the proxy's health checks"
	case http.StatusGatewayTimeout:
		return "a proxy timed out waiting for the server: raise its timeout, or connect to the server directly"
	}
	return "is this the address of the API?"
}

// Note returns a remark for an error if the transport sends the request to a proxy of the environment, else "". Such a proxy may
// be the cause, and users forget that they have one.
func Note(transport http.RoundTripper, r *http.Request) string {
	var proxy *url.URL
	if t, ok := transport.(*http.Transport); ok && t.Proxy != nil {
		proxy, _ = t.Proxy(r) // the request fails with the same error
	}
	if proxy == nil {
		return ""
	}
	return fmt.Sprintf(" (sent through %s, the proxy in HTTP_PROXY or HTTPS_PROXY; set NO_PROXY to bypass it)", proxy.Host)
}
