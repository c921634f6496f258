package main

import (
	"net/http"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
)

func TestUpgradeIsFinalizedUnlessTheFormatIsHeld(t *testing.T) {
	dir := t.TempDir()
	for _, step := range []struct {
		held   bool
		status int
	}{{true, http.StatusServiceUnavailable}, {false, http.StatusOK}} {
		c := cachetest.Open(t, cache.Options{Dir: dir, HoldFormat: step.held})
		var p probes
		p.serving.Store(&store{cache: c})
		api := testAPI{t: t, handler: p.handler(prometheus.NewRegistry())}
		api.want(request{method: http.MethodPost, path: "/upgrade/finalize"}, step.status, "")
		status, err := c.Admin().UpgradeStatus(t.Context())
		if err != nil || status.Pending != step.held {
			t.Errorf("held: %t: the status is %+v: %v", step.held, status, err)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
