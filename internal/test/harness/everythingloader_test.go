package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/archiver"
)

// loaderFeature reads rates through loaders, under the eviction rule. No read may return a revision that was invalidated before it.
type loaderFeature struct {
	*site

	mu    sync.Mutex // protects rates
	rates [8]rateRevisions
}

// rateRevisions has the revision of a rate at the source, and the oldest that the cache may return.
type rateRevisions struct{ source, oldest int }

// withdrawnEvery makes the source report every third revision as not found.
const withdrawnEvery = 3

func rateKey(i int) cache.Key { return cache.K(fmt.Sprint(cachedPrefix, "rate/", i), "") }

func (f *loaderFeature) revisions(i int) rateRevisions {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.rates[i]
}

// loader returns a new Loader, so that all coordination goes through the cluster.
func (f *loaderFeature) loader(c *cache.Cache, i int) *cache.Loader {
	return cache.NewLoader(c, func(context.Context, cache.Key) ([]byte, error) {
		revision := f.revisions(i).source
		time.Sleep(200 * time.Millisecond)
		if revision%withdrawnEvery == 0 {
			return nil, cache.ErrNotFound
		}
		return fmt.Append(nil, revision), nil
	}, cache.LoaderOptions{NegativeTTL: time.Hour, Timeout: time.Second})
}

// start changes all rates, since a restore may have lost the last invalidations.
func (f *loaderFeature) start(*archiver.Restored) {
	for i := range f.rates {
		f.eventually("an invalidation", func() error { return f.change(f.ctx, f.rng, i) })
	}
}

func (f *loaderFeature) step(ctx context.Context, rng *rand.Rand) error {
	i := rng.IntN(len(f.rates))
	if rng.IntN(3) == 0 {
		if err := f.change(ctx, rng, i); err != nil {
			return err
		}
	}
	return f.read(ctx, rng, i)
}

func (f *loaderFeature) change(ctx context.Context, rng *rand.Rand, i int) error {
	f.mu.Lock()
	f.rates[i].source++
	revision := f.rates[i].source
	f.mu.Unlock()
	if err := f.onAny(rng, func(c *cache.Cache) error { return f.loader(c, i).Invalidate(ctx, rateKey(i)) }); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rates[i].oldest = max(f.rates[i].oldest, revision)
	return nil
}

func (f *loaderFeature) read(ctx context.Context, rng *rand.Rand, i int) error {
	oldest := f.revisions(i).oldest
	var item cache.Item
	err := f.onAny(rng, func(c *cache.Cache) (err error) {
		item.Value, err = f.loader(c, i).Get(ctx, rateKey(i))
		return err
	})
	revision := number(item)
	if errors.Is(err, cache.ErrNotFound) {
		revision = f.revisions(i).source / withdrawnEvery * withdrawnEvery
	} else if err != nil {
		return err
	}
	if revision < oldest {
		f.violation("%v was loaded at revision %d, after the invalidation for %d", rateKey(i), revision, oldest)
	}
	return nil
}

func (f *loaderFeature) check() {
	for i := range f.rates {
		f.eventually("a load", func() error { return f.read(f.ctx, f.rng, i) })
	}
}
