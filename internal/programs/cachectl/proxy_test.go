package cachectl

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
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
		301: "redirects to https://cache.test,", 400: "requires TLS", 401: "login", 413: "too large", 502: "no server", 503: "health checks", 504: "timeout",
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
	gone := refusingURL(t)
	for _, address := range []string{refuses, gone} {
		proxy := &url.URL{Scheme: "http", Host: strings.TrimPrefix(address, "http://")}
		c := &call{}
		c.timeout = time.Minute
		c.http = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, Proxy: http.ProxyURL(proxy)}} // net/http reads the environment once in a process
		for _, server := range []string{"http://cache.test:8080", "https://cache.test:8080"} {
			if err := c.ping(t.Context(), server); err == nil || !strings.Contains(err.Error(), "through "+proxy.Host) || strings.Contains(err.Error(), "is the server running") {
				t.Errorf("%s through %s: %v", server, proxy, err)
			}
		}
	}
}

// Behind a load balancer a second request reaches another server, which has no backup of that name, or another one.
func TestBackupIsVerifiedWhereItWasMade(t *testing.T) {
	for name, c := range map[string]struct {
		status       int
		answer, want string // to a request with verify
		code         int
		requests     int32
	}{
		"sound":           {200, `{"path": "b", "node": "n2", "verified": true}`, "on n2, verified", exitOK, 1},
		"damaged":         {500, `{"error": {"code": "corrupt", "message": "a bad sum", "outcome": "applied"}}`, "a bad sum", exitNo, 1},
		"not made":        {500, `{"error": {"code": "corrupt", "message": "a bad sum"}}`, "a bad sum", exitFailed, 1},
		"an older server": {400, `{"error": {"code": "invalid", "message": "unknown name"}}`, ", verified", exitOK, 3},
	} {
		var requests atomic.Int32
		server := listening(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				requests.Add(1)
			}
			if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), `"verify":true`) {
				http.Error(w, c.answer, c.status)
				return
			}
			fmt.Fprint(w, `{"path": "b"}`)
		})
		if cachectl(t, "backup", "b", "--verify", "--server", server).want(t, c.code, c.want); requests.Load() != c.requests {
			t.Errorf("%s: %d requests, want %d", name, requests.Load(), c.requests)
		}
	}
}

// A proxy may offer the API below a path of its own.
func TestServerBelowAPath(t *testing.T) {
	server := listening(t, http.StripPrefix("/cache", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "//") {
			t.Errorf("asked %s", r.URL.Path)
		}
		fmt.Fprint(w, `{"version": 7, "nodes": [{"id": "n1"}]}`)
	})).ServeHTTP)
	cachectl(t, "nodes", "--server", server+"/cache/").want(t, exitOK, "n1")
	cachectl(t, "put", "a", "b", "c", "--server", server+"/cache").want(t, exitOK, "7")
	cachectl(t, "nodes", "--server", server+"/cache/api").want(t, exitUsage, "expected host:port")
}

// A load balancer has each node answer the question who it is, and gives all rotations to one. The others still need the old key.
func TestRotationCountsWhereItWasDone(t *testing.T) {
	var asked atomic.Int32
	server := listening(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			fmt.Fprint(w, `{"node": "n1", "key_file": "new.key", "old_key_files": ["old.key"]}`)
			return
		}
		first := asked.Add(1) == 1
		fmt.Fprintf(w, `{"nodes": [{"id": "n1", "self": %t}, {"id": "n2", "self": %t}]}`, first, !first)
	})
	cachectl(t, "rotate-keys", "--server", server+","+server).want(t, exitNo, "the old key is still needed by n2")
}
