package harness

import (
	"errors"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestFailoverSupersedesAPrimaryWithoutAQuorum leaves one node running, which cannot store the new role.
func TestFailoverSupersedesAPrimaryWithoutAQuorum(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFailoverSupersedesAPrimaryWithoutAQuorum) {
		return
	}
	p := newSitePair(t, 3, 1)
	old := p.sites[0]
	old.Crash(p.rng, 0, 1, 2)
	time.Sleep(8 * time.Second)
	if role := old.node(0).SiteRole(); role != cache.SitePrimary {
		t.Fatalf("the role before the promotion is %s", role)
	}
	p.insist(1, promoteSite(true))
	time.Sleep(10 * time.Second)
	role := old.node(0).SiteRole()
	_, err := publicAPI(old.node(0)).Put(t.Context(), cache.K("late", ""), nil)
	if role != cache.SiteSuperseded || !errors.Is(err, cache.ErrStandby) {
		t.Errorf("the survivor has the role %s, and a put returns %v", role, err)
	}
}
