package server

import (
	"context"
	"sync/atomic"
	"testing"
)

type regroupingAdmin struct {
	admin
	groups *atomic.Int64
}

func (a regroupingAdmin) Regroup(ctx context.Context, groups int) error {
	a.groups.Store(int64(groups))
	return a.admin.Regroup(ctx, groups)
}

func TestRegroupRoute(t *testing.T) {
	var groups atomic.Int64
	a := newAPI(t, func(s *server) { s.admin = regroupingAdmin{s.admin, &groups} })
	a.want(200, a.do("POST", "/api/cluster/regroup", `{"groups":3}`))
	wantError(t, a.do("POST", "/api/cluster/regroup", `{}`), 400, "invalid", "")
	if groups.Load() != 3 {
		t.Errorf("asked for %d groups", groups.Load())
	}
}
