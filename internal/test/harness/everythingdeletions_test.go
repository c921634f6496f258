package harness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// deletionFeature fills a prefix with primaries, deletes it, and then writes one of them again. It has one client.
type deletionFeature struct {
	*site
	prefixes  int
	rewritten map[string]base.Version // by prefix
}

func (f *deletionFeature) start(from *archiver.Restored) {
	for prefix, version := range f.rewritten {
		if version <= from.Version {
			f.must(f.wantKeys(f.ctx, f.api(0), prefix, 1))
		}
	}
	f.rewritten = map[string]base.Version{}
}

func (f *deletionFeature) fill(ctx context.Context, c *cache.Cache, primaries int) (prefix string, _ error) {
	f.prefixes++
	prefix = fmt.Sprintf("import/%d/", f.prefixes)
	ops := make([]cache.Op, primaries)
	for i := range ops {
		ops[i] = cache.PutOp(cache.K(fmt.Sprint(prefix, i), ""), nil)
	}
	return prefix, putBatches(ctx, c, ops)
}

func (f *deletionFeature) wantKeys(ctx context.Context, c *cache.Cache, prefix string, want int64) error {
	n, err := c.Count(ctx, cache.PrimaryPrefix(prefix))
	if err == nil && n != want {
		f.violation("%s has %d keys after its deletion, want %d", prefix, n, want)
	}
	return err
}

func (f *deletionFeature) step(ctx context.Context, rng *rand.Rand) error {
	return f.onAny(rng, func(c *cache.Cache) error {
		prefix, err := f.fill(ctx, c, 2*siteShards)
		if err != nil {
			return err
		}
		if err := c.DeleteRange(ctx, cache.PrimaryPrefix(prefix)); err != nil {
			return err
		}
		version, err := c.Put(ctx, cache.K(prefix+"0", ""), nil)
		if err != nil {
			return err
		}
		f.rewritten[prefix] = version
		return f.wantKeys(ctx, c, prefix, 1)
	})
}

// check deletes many primaries that are watched and archived. In simulated time, the deadline counts round trips.
func (f *deletionFeature) check() {
	const primaries, roundTrips, latency = 1500, 15, 10 * time.Millisecond
	prefix, err := f.fill(f.ctx, f.api(0), primaries)
	f.must(err)
	f.c.Net.SetLatency(latency)
	defer f.c.Net.SetLatency(netLatency)
	ctx, cancel := context.WithTimeout(f.ctx, roundTrips*2*latency)
	defer cancel()
	if !testkit.Simulated() {
		ctx = f.ctx
	}
	if err := f.api(0).DeleteRange(ctx, cache.PrimaryPrefix(prefix)); err != nil {
		f.violation("%d primaries were not deleted in %d round trips: %v", primaries, roundTrips, err)
	}
	f.must(f.wantKeys(f.ctx, f.api(0), prefix, 0))
}
