package harness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/archiver"
)

const (
	cachedPrefix = "cached/"
	cachedBytes  = 32 << 10
	pageFields   = 4
	pageValue    = 200
)

// evictionFeature keeps a rule over its bound. The rule is in no node's options, so only a restore can bring it back. It has one client.
type evictionFeature struct {
	*site
	pages int
}

func (f *evictionFeature) start(from *archiver.Restored) {
	rule := cache.EvictionRule{Prefix: cachedPrefix, MaxBytes: cachedBytes}
	admin := f.api(0).Admin()
	if from != nil {
		rules, err := admin.Eviction(f.ctx)
		if len(rules) == 1 && rules[0].EvictionRule == rule {
			return
		}
		f.violation("the restored eviction rules are %+v, want %+v (error %v)", rules, rule, err)
	}
	f.eventually("the eviction rule", func() error { return admin.SetEviction(f.ctx, []cache.EvictionRule{rule}) })
}

func putFields(ctx context.Context, c *cache.Cache, primary string, fields, valueBytes int) error {
	ops := make([]cache.Op, fields)
	for i := range ops {
		ops[i] = cache.PutOp(cache.K(primary, fmt.Sprint(i)), make([]byte, valueBytes))
	}
	return putBatches(ctx, c, ops)
}

func putBatches(ctx context.Context, c *cache.Cache, ops []cache.Op) error {
	for batch := range slices.Chunk(ops, siteBatchOps) {
		if _, err := c.MultiPut(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

func cachedPage(i int) string { return fmt.Sprint(cachedPrefix, "page/", i) }

func (f *evictionFeature) step(ctx context.Context, rng *rand.Rand) error {
	f.pages++
	return f.onAny(rng, func(c *cache.Cache) error {
		if err := putFields(ctx, c, cachedPage(f.pages), pageFields, pageValue); err != nil {
			return err
		}
		return f.wantWholeOrGone(ctx, c, cachedPage(f.pages-rng.IntN(60)), pageFields)
	})
}

func (f *evictionFeature) wantWholeOrGone(ctx context.Context, c *cache.Cache, primary string, fields int64) error {
	n, err := c.Count(ctx, cache.Primary(primary))
	if err == nil && n != 0 && n != fields {
		f.violation("eviction has left %d of the %d items of %s", n, fields, primary)
	}
	return err
}

// awaitBound returns the items of each primary and their size, once that is within the bound.
func (f *evictionFeature) awaitBound() (items map[string]int, bytes int) {
	f.eventually("the eviction bound", func() error {
		items, bytes = countItems(f.t, f.c, cachedPrefix)
		if bytes > cachedBytes {
			return fmt.Errorf("%d bytes, want at most %d", bytes, cachedBytes)
		}
		return nil
	})
	return items, bytes
}

// check pushes out a primary that is larger than a batch, and then adds one that is larger than the bound.
func (f *evictionFeature) check() {
	const hash, fields = cachedPrefix + "hash", 2 * siteBatchOps
	f.awaitBound()
	f.must(putFields(f.ctx, f.api(0), hash, fields, cachedBytes/2/fields))
	for range cachedBytes / (pageFields * pageValue) {
		f.pages++
		f.must(putFields(f.ctx, f.api(0), cachedPage(f.pages), pageFields, pageValue))
		if items, _ := f.awaitBound(); items[hash] != 0 && items[hash] != fields {
			f.violation("eviction has left %d of the %d items of a primary that exceeds a batch", items[hash], fields)
		}
	}
	f.must(putFields(f.ctx, f.api(0), cachedPrefix+"oversized", 2, cachedBytes))
	time.Sleep(3 * time.Second)
	if _, bytes := f.awaitBound(); bytes < cachedBytes*3/4 {
		f.violation("one oversized primary has reduced the rule to %d of %d bytes", bytes, cachedBytes)
	}
}
