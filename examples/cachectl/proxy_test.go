package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"
)

// listening serves a handler until the test ends, and returns its address.
func listening(t *testing.T, handle http.HandlerFunc) string {
	server := httptest.NewServer(handle)
	t.Cleanup(server.Close)
	return server.URL
}

// The page of a proxy names its cause. A change may have reached the server if the proxy has failed, and not if it has refused.
func TestPagesOfAProxy(t *testing.T) {
	for status, cause := range map[int]string{
		301: "redirects to https://cache.test,", 400: "speaks TLS", 401: "login", 413: "too large", 502: "no server", 503: "health checks", 504: "time-out",
	} {
		page := func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "https://cache.test/healthz")
			w.WriteHeader(status)
			if status == http.StatusBadRequest {
				fmt.Fprint(w, "<center>The plain HTTP request was sent to HTTPS port</center>")
			}
		}
		cachectl(t, "nodes", "--server", listening(t, page)).want(t, exitFailed, cause)
		got := cachectl(t, "remove", "n1", "--server", listening(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				fmt.Fprint(w, "{}")
				return
			}
			page(w, r)
		})).want(t, exitFailed, cause)
		if strings.Contains(got.errors, "may or may not") != (status >= 500) {
			t.Errorf("%d: %s", status, got.errors)
		}
	}
}

// An error names the proxy of the environment, and does not blame the server for a proxy that cannot be reached.
func TestProxyOfTheEnvironment(t *testing.T) {
	refuses := listening(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) })
	gone := httptest.NewServer(http.NotFoundHandler())
	gone.Close()
	for _, address := range []string{refuses, gone.URL} {
		proxy := &url.URL{Scheme: "http", Host: strings.TrimPrefix(address, "http://")}
		c := &call{}
		c.timeout = time.Minute
		c.http = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, Proxy: http.ProxyURL(proxy)}} // net/http reads the environment once in a process
		for _, server := range []string{"http://cache.test:8080", "https://cache.test:8080"} {
			if err := c.ping(t.Context(), server); err == nil || !strings.Contains(err.Error(), "through "+proxy.Host) || strings.Contains(err.Error(), "nothing listens") {
				t.Errorf("%s through %s: %v", server, proxy, err)
			}
		}
	}
}
