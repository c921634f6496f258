package api_test

import (
	"errors"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// An idle watch and its session end within seconds of each way to lose access.
func TestIdentityLosesAccess(t *testing.T) {
	if testkit.Simulate(t, TestIdentityLosesAccess) {
		return
	}
	ctx := t.Context()
	c := cachetest.Open(t, cache.Options{Shards: 1})
	check(c.Admin().PutRole(ctx, cache.Role{Name: "reader", Rules: []cache.Rule{{Allow: cache.MayRead}}}))
	check(c.Admin().PutRole(ctx, cache.Role{Name: "blocked", Rules: []cache.Rule{{Deny: cache.MayRead}}}))
	for name, later := range map[string]struct {
		roles []string
		err   error
		want  error
	}{
		"expiry":         {err: errors.New("expired"), want: cache.ErrUnauthenticated},
		"an outage":      {err: cache.ErrUnavailable, want: cache.ErrUnavailable},
		"a denying role": {roles: []string{"reader", "blocked"}, want: cache.ErrPermission},
		"a missing role": {roles: []string{"reader", "mistyped"}, want: cache.ErrPermission},
	} {
		change := time.Now().Add(20 * time.Second)
		s := must(c.AsIdentity(ctx, cache.Identity{Name: "ann", Roles: func() ([]string, error) {
			if time.Now().Before(change) {
				return []string{"reader"}, nil
			}
			return later.roles, later.err
		}})).Via("10.0.0.7")
		var ended error
		for _, ended = range s.Watch(ctx, cache.Primary("a")) {
			if time.Since(change) > 7*time.Second {
				t.Fatalf("%s: the watch continues", name)
			}
		}
		_, err := s.Get(ctx, cache.K("a", ""))
		if time.Now().Before(change) || !errors.Is(ended, later.want) || !errors.Is(err, later.want) {
			t.Errorf("%s: after %v, the watch returned %v, and a read %v", name, time.Since(change), ended, err)
		}
	}
	none := func() ([]string, error) { return nil, nil }
	for _, id := range []cache.Identity{{Name: "ann"}, {Roles: none}, {Name: "process", Roles: none}} {
		if _, err := c.AsIdentity(ctx, id); !errors.Is(err, cache.ErrInvalid) {
			t.Errorf("%q: %v", id.Name, err)
		}
	}
}
