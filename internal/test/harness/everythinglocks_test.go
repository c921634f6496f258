package harness

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/archiver"
)

// lockFeature increments a counter under a lock, with a pause between the read and the guarded write.
type lockFeature struct{ *site }

func (f *lockFeature) start(*archiver.Restored) {}

func (f *lockFeature) step(ctx context.Context, rng *rand.Rand) error {
	return f.onAny(rng, func(c *cache.Cache) error {
		lock, err := cache.AcquireLock(ctx, c, "settlement", cache.LockOptions{})
		if err != nil {
			return err
		}
		err = f.increment(ctx, c, lock)
		return cmp.Or(err, lock.Release(ctx))
	})
}

func (f *lockFeature) increment(ctx context.Context, c *cache.Cache, lock *cache.Lock) error {
	runs, token := cache.K("settlement", "runs"), cache.K("settlement", "token")
	before, err := c.MultiGet(ctx, []cache.Key{runs, token})
	if err != nil {
		return err
	}
	time.Sleep(300 * time.Millisecond)
	results, err := c.MultiPut(ctx, []cache.Op{cache.AddOp(runs, 1), cache.PutOp(token, fmt.Appendf(nil, "%020d", lock.Token())), lock.Guard()})
	if err != nil {
		return err
	}
	if results[0].Sum != int64(number(before[0]))+1 {
		f.violation("two holders: the counter went from %s to %d under one lock", before[0].Value, results[0].Sum)
	}
	if fmt.Sprintf("%020d", lock.Token()) <= string(before[1].Value) {
		f.violation("fencing token %d follows %s", lock.Token(), before[1].Value)
	}
	return nil
}

// check crashes the node of a waiter. Callers with short deadlines must still get the lock.
func (f *lockFeature) check() {
	holder, waiter := f.some()
	held, err := cache.AcquireLock(f.ctx, f.api(holder), "report", cache.LockOptions{TTL: time.Minute})
	f.must(err)
	doomed := f.api(waiter)
	var waiting sync.WaitGroup
	waiting.Go(func() {
		if _, err := cache.AcquireLock(f.ctx, doomed, "report", cache.LockOptions{}); err == nil {
			f.violation("a held lock was acquired")
		}
	})
	time.Sleep(time.Second)
	f.c.Crash(f.rng, 0, waiter)
	waiting.Wait()
	f.c.Start(waiter)
	f.must(f.c.Ready(f.ctx))
	f.eventually("the release of a lock", func() error { return held.Release(f.ctx) })
	f.eventually("a free lock whose waiter has crashed", func() error {
		ctx, cancel := context.WithTimeout(f.ctx, lifeCall)
		defer cancel()
		lock, err := cache.AcquireLock(ctx, f.api(holder), "report", cache.LockOptions{})
		if err != nil {
			return err
		}
		return lock.Release(f.ctx)
	})
}
