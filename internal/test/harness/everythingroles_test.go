package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/archiver"
)

// roleFeature moves a role from one branch to the next, so each change both grants and revokes access. It has one client.
type roleFeature struct {
	*site
	changes []roleChange // by branch
}

// roleChange has the times of the first attempt and of the acknowledgement, which is zero until there is one.
type roleChange struct{ began, acknowledged time.Time }

const branchRole = "branch"

func branchKey(i int) cache.Key { return cache.K(fmt.Sprint("branch/", i), "") }

func (f *roleFeature) start(from *archiver.Restored) {
	if from == nil {
		return
	}
	oldest, newest := 0, 0
	for i, change := range f.changes {
		if !change.acknowledged.IsZero() && change.acknowledged.Before(from.Time.Add(-lifeSkew)) {
			oldest = i
		}
		if change.began.Before(from.Time.Add(lifeSkew)) {
			newest = i
		}
	}
	if got := f.readable(0); len(got) != 1 || got[0] < oldest || got[0] > newest {
		f.violation("the restored role may read the branches %v, want one from %d to %d", got, oldest, newest)
	}
}

func (f *roleFeature) step(ctx context.Context, rng *rand.Rand) error {
	if n := len(f.changes); n == 0 || !f.changes[n-1].acknowledged.IsZero() {
		f.changes = append(f.changes, roleChange{began: time.Now()})
	}
	branch := len(f.changes) - 1
	role := cache.Role{Name: branchRole, Rules: []cache.Rule{{Range: cache.Primary(branchKey(branch).Primary), Allow: cache.MayRead}}}
	err := f.onAny(rng, func(c *cache.Cache) error { return c.Admin().PutRole(ctx, role) })
	if err == nil {
		f.changes[branch].acknowledged = time.Now()
	}
	return err
}

// readable returns the branches that the role may read through a node.
func (f *roleFeature) readable(via int) (branches []int) {
	session, err := f.api(via).AsPrincipal(f.ctx, cache.Principal{Name: "teller", Roles: []string{branchRole}})
	if via%2 == 0 {
		roles := func() ([]string, error) { return []string{branchRole}, nil }
		session, err = f.api(via).AsIdentity(f.ctx, cache.Identity{Name: "teller", Roles: roles})
	}
	if err != nil {
		f.t.Log(err)
		return nil
	}
	for i := range f.changes {
		if _, err := session.Get(f.ctx, branchKey(i)); !errors.Is(err, cache.ErrPermission) {
			branches = append(branches, i)
		}
	}
	return branches
}

func (f *roleFeature) check() {
	f.eventually("a role change", func() error { return f.step(f.ctx, f.rng) })
	want := []int{len(f.changes) - 1}
	for i := range siteNodes {
		f.eventually("the role on every node", func() error {
			if got := f.readable(i); !slices.Equal(got, want) {
				return fmt.Errorf("node %d allows the branches %v, want %v", i, got, want)
			}
			return nil
		})
	}
}
