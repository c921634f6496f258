package client

import (
	"errors"
	"net/http"
	"testing"

	"github.com/distributedcache/cache"
)

// A proxy whose first server has applied a PUT or a DELETE and died sends the request to the next server, which knows nothing of that.
func TestRefusalOfAWriteThatAProxyMayHaveRepeated(t *testing.T) {
	ctx, key := t.Context(), cache.K("account", "balance")
	refusing := func(header string, status int, code string) *Client {
		return served(t, Options{}, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(header, "proxy")
			// The pause is longer than the call may take, so the first answer is the last.
			http.Error(w, `{"error": {"code": "`+code+`", "outcome": "not_applied", "retry_after_ms": 3600000}}`, status)
		})
	}
	wantRefused := func(err, sentinel error) {
		t.Helper()
		if e, ok := errors.AsType[*cache.Error](err); !ok || e.Outcome != cache.OutcomeNotApplied || !errors.Is(err, sentinel) {
			t.Errorf("want %q, not applied: %v", sentinel, err)
		}
	}
	for _, header := range []string{"Server", "Via"} {
		c := refusing(header, http.StatusServiceUnavailable, "unavailable")
		_, err := c.Put(ctx, key, nil)
		wantUnknown(t, err, cache.ErrUnavailable)
		_, err = c.Delete(ctx, key)
		wantUnknown(t, err, cache.ErrUnavailable)
		wantUnknown(t, c.DeleteRange(ctx, cache.Primary("account")), cache.ErrUnavailable)
		_, _, err = c.Add(ctx, key, 1) // a POST, which proxies do not repeat
		wantRefused(err, cache.ErrUnavailable)
	}
	_, err := refusing("Server", http.StatusForbidden, "permission_denied").Put(ctx, key, nil) // as by every server
	wantRefused(err, cache.ErrPermission)
	_, err = refusing("X-No-Proxy", http.StatusServiceUnavailable, "unavailable").Put(ctx, key, nil)
	wantRefused(err, cache.ErrUnavailable)
}
