package server

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// forwarder returns a reverse proxy for the server. Like nginx with a path in proxy_pass, the proxy decodes the path of a request
// and resolves its dots and double slashes.
func (a *api) forwarder() *httputil.ReverseProxy {
	target, err := url.Parse(a.url)
	if err != nil {
		a.t.Fatal(err)
	}
	return &httputil.ReverseProxy{Transport: a.client.Transport, Rewrite: func(r *httputil.ProxyRequest) {
		clean := path.Clean(r.In.URL.Path)
		if strings.HasSuffix(r.In.URL.Path, "/") && clean != "/" {
			clean += "/"
		}
		r.Out.URL.Path, r.Out.URL.RawPath = clean, ""
		r.SetURL(target)
	}}
}

// listening serves a handler until the test ends, and returns its address.
func listening(t *testing.T, h http.Handler) string {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.URL
}

// A proxy that normalizes paths must not turn a call of the client into a call about another key.
func TestClientKeepsKeysBehindAProxy(t *testing.T) {
	a, ctx := newAPI(t, nil), testkit.Context(t)
	c := newClient(t, client.Options{}, listening(t, a.forwarder()))
	victim := cache.K("a", "b")
	a.put(victim, "untouched")
	for _, key := range []cache.Key{
		cache.K("a/", "b"), cache.K("/a", "b"), cache.K("x/../a", "b"), cache.K("x", "../a/b"), cache.K("x", "/b"), cache.K("account/4711", ""),
		cache.K("..", "b"), cache.K(".", "b"), cache.K("x", ".."), cache.K("x;y", "+ %2F\x00\xff"),
	} {
		_, err := c.Put(ctx, key, []byte("new"))
		if _, stored := a.store.Get(ctx, key); err != nil || stored != nil {
			t.Errorf("put %v: %v; then in the store: %v", key, err, stored)
		}
		if item, err := c.Get(ctx, key); err != nil || string(item.Value) != "new" {
			t.Errorf("get %v: %q, %v", key, item.Value, err)
		}
		err = c.DeleteRange(ctx, cache.Primary(key.Primary))
		var left []string
		for item := range a.store.RangeScan(ctx, cache.All()) {
			left = append(left, item.Key.String()+"="+string(item.Value))
		}
		if err != nil || !slices.Equal(left, []string{"a:b=untouched"}) {
			t.Fatalf("after %v and the deletion of its primary: %v, %q", key, err, left)
		}
	}
}

// The health check of HAProxy asks with OPTIONS unless it is given a method.
func TestProbesTakeOptions(t *testing.T) {
	a := newAPI(t, nil)
	monitoring := a.server.monitoring(a.server.handler(), 0)
	for _, c := range []struct {
		path     string
		draining bool
		status   int
	}{{"/healthz", false, 200}, {"/readyz", false, 200}, {"/readyz", true, 503}} {
		a.server.draining.Store(c.draining)
		a.want(c.status, sendWhole(t, a, "OPTIONS "+c.path+" HTTP/1.0\r\n", 0))
		w := httptest.NewRecorder()
		if monitoring.ServeHTTP(w, httptest.NewRequest("OPTIONS", "http://localhost"+c.path, nil)); w.Code != c.status {
			t.Errorf("%+v on the metrics port: %d", c, w.Code)
		}
	}
}

// spoiltAdmin finds every backup damaged.
type spoiltAdmin struct{ admin }

func (spoiltAdmin) VerifyBackup(context.Context, string) error { return cache.ErrCorrupt }

// Behind a load balancer only the request that makes a backup is sure to reach the server that has the backup.
func TestBackupVerifiesItself(t *testing.T) {
	a := newAPI(t, func(s *server) { s.nodeID = "n1" })
	made := decode[map[string]any](t, a.want(200, a.do("POST", "/api/storage/backup", `{"path": "monday", "verify": true}`)))
	if made["verified"] != true || made["node"] != "n1" {
		t.Errorf("made: %v", made)
	}
	if list := decode[map[string]any](t, a.want(200, a.do("GET", "/api/storage/backups", ""))); list["node"] != "n1" {
		t.Errorf("listed: %v", list)
	}
	a = newAPI(t, func(s *server) { s.admin = spoiltAdmin{s.admin} })
	wantError(t, a.do("POST", "/api/storage/backup", `{"path": "monday", "verify": true}`), 500, "corrupt", "applied")
	if made := decode[map[string]any](t, a.want(200, a.do("POST", "/api/storage/backup", `{"path": "tuesday"}`))); made["verified"] != nil {
		t.Errorf("without verify: %v", made)
	}
}

// A proxy may offer the API below a path of its own.
func TestClientBelowAPath(t *testing.T) {
	a, ctx := newAPI(t, nil), testkit.Context(t)
	proxy := listening(t, http.StripPrefix("/bank/cache", a.forwarder()))
	for _, path := range []string{"/bank/cache", "/bank/cache/"} {
		if _, err := newClient(t, client.Options{}, proxy+path).Put(ctx, cache.K("a", "b"), nil); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
	for _, wrong := range []string{proxy + "/api", proxy + "/cache/ui/", strings.TrimPrefix(proxy, "http://") + "/cache"} {
		if _, err := client.Open([]string{wrong}, client.Options{}); !errors.Is(err, cache.ErrInvalid) {
			t.Errorf("%s: %v", wrong, err)
		}
	}
}

// By default nginx sends the name of its upstream as the host.
func TestHostOfAProxy(t *testing.T) {
	newAPI(t, nil).try([]sentRequest{{method: "GET", path: "/readyz", headers: "Host=backend", status: 403, says: "a proxy must send Host: localhost"}})
}
