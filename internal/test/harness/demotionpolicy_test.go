package harness

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// All nodes revoke tokens while their site is demoted. Each acknowledged revocation must hold on the new primary.
func TestRevocationsSurviveADemotion(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRevocationsSurviveADemotion) {
		return
	}
	const nodes, tokens = 5, 150
	p := newSitePair(t, nodes, 1)
	p.insist(0, func(ctx context.Context, c *cache.Cache) error {
		return c.Admin().PutRole(ctx, cache.Role{Name: "reader", Rules: []cache.Rule{{Range: cache.All(), Allow: cache.MayRead}}})
	})
	var secrets [tokens]string
	var created [tokens]cache.Token
	for i := range tokens {
		p.insist(0, func(ctx context.Context, c *cache.Cache) (err error) {
			secrets[i], created[i], err = c.Admin().CreateToken(ctx, "app", []string{"reader"}, time.Hour)
			return err
		})
	}

	var results [tokens]error
	var revoking sync.WaitGroup
	for i := range tokens {
		revoking.Go(func() {
			time.Sleep(time.Duration(i) * 5 * time.Millisecond)
			results[i] = publicAPI(p.sites[0].node(i%nodes)).Admin().RevokeToken(t.Context(), created[i].ID)
		})
	}
	time.Sleep(100 * time.Millisecond)
	p.insist(0, demoteSite)
	revoking.Wait()
	p.insist(1, promoteSite(false))

	if results[0] != nil || results[tokens-1] == nil {
		t.Fatalf("the revocations do not span the demotion: the first returned %v, the last %v", results[0], results[tokens-1])
	}
	for i, result := range results {
		_, err := publicAPI(p.sites[1].node(0)).As(t.Context(), secrets[i])
		if result == nil && !errors.Is(err, cache.ErrUnauthenticated) {
			t.Errorf("token %d was revoked, but using it returns %v", i, err)
		}
	}
}
