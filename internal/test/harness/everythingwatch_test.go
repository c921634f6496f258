package harness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// watchFeature mirrors a range, and resumes on another node at each step. It has one client.
type watchFeature struct {
	*site
	keys   base.Range
	total  int // see Follower.Total
	mirror *Follower
}

// start begins a new mirror, because cursors do not survive a restore.
func (f *watchFeature) start(*archiver.Restored) {
	f.mirror = &Follower{Cluster: f.c, Range: f.keys, Total: f.total, Rand: testkit.Fork(f.rng), NoPrevious: f.total >= 0}
}

func (f *watchFeature) step(ctx context.Context, _ *rand.Rand) error {
	goal := base.VersionAt(time.Now().Add(time.Second))
	if err := f.mirror.watch(ctx, 0, func(base.Event) bool { return f.mirror.last < goal }); err != nil {
		f.violation("the watch of %v: %v", f.keys, err)
	}
	if f.mirror.last < goal {
		return fmt.Errorf("the watch is at version %d, want %d", f.mirror.last, goal)
	}
	return nil
}

func (f *watchFeature) check() {
	ctx, cancel := context.WithTimeout(f.ctx, 2*expiryPatience)
	defer cancel()
	if err := f.mirror.Check(ctx); err != nil {
		f.violation("the mirror of %v: %v", f.keys, err)
	}
}
