package api_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// locker takes the lock "job".
type locker func(context.Context, cache.WatchStore) (*cache.Lock, error)

const lockerTTL = time.Second

func acquireJob(ctx context.Context, s cache.WatchStore) (*cache.Lock, error) {
	return cache.AcquireLock(ctx, s, "job", cache.LockOptions{TTL: lockerTTL})
}

func tryJob(ctx context.Context, s cache.WatchStore) (*cache.Lock, error) {
	return cache.TryLock(ctx, s, "job", cache.LockOptions{TTL: lockerTTL})
}

func (take locker) within(ctx context.Context, timeout time.Duration, s cache.WatchStore) (*cache.Lock, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return take(ctx, s)
}

// mortalStore is the store of a process that can be killed. It then neither renews nor removes its leases.
type mortalStore struct {
	cache.WatchStore
	dead atomic.Bool
}

func (s *mortalStore) Delete(ctx context.Context, key cache.Key, opts ...cache.WriteOption) (cache.Version, error) {
	if s.dead.Load() {
		return 0, cache.ErrClosed
	}
	return s.WatchStore.Delete(ctx, key, opts...)
}

func (s *mortalStore) MultiPut(ctx context.Context, ops []cache.Op, opts ...cache.TxOption) ([]cache.Result, error) {
	if s.dead.Load() {
		return nil, cache.ErrClosed
	}
	return s.WatchStore.MultiPut(ctx, ops, opts...)
}

// killWaiters leaves the lock free, with n waiters that have just died in its queue.
func killWaiters(t *testing.T, c *cache.Cache, n int) {
	holder := must(acquireJob(t.Context(), c))
	store := &mortalStore{WatchStore: c}
	ctx, cancel := context.WithCancel(t.Context())
	var waiters sync.WaitGroup
	for range n {
		waiters.Go(func() { wantError(t, "a killed waiter", second(acquireJob(ctx, store)), context.Canceled) })
	}
	time.Sleep(10 * time.Millisecond)
	store.dead.Store(true)
	cancel()
	waiters.Wait()
	check(holder.Release(t.Context()))
	if left := must(c.Count(t.Context(), cache.Primary(cache.LockPrefix+"job"))); left != int64(n) {
		t.Fatalf("%d waiters left %d entries", n, left)
	}
}

func TestLockIsFreeSoonAfterItsWaitersDie(t *testing.T) {
	testkit.CITier(t)
	for _, n := range []int{1, 250} {
		t.Run(fmt.Sprint(n), testkit.Bubble(func(t *testing.T) {
			for name, take := range map[string]locker{"AcquireLock": acquireJob, "TryLock": tryJob} {
				c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
				killWaiters(t, c, n)
				time.Sleep(9 * time.Second)
				check(must(take.within(ctx, time.Second, c)).Release(ctx)) // although nobody has watched the lock

				for _, timeout := range []time.Duration{80 * time.Millisecond, 5 * time.Second} {
					killWaiters(t, c, n)
					died := time.Now()
					l, err := take.within(ctx, timeout, c)
					for errors.Is(err, context.DeadlineExceeded) && time.Since(died) < 10*time.Second {
						l, err = take.within(ctx, timeout, c)
					}
					t.Logf("%s with timeouts of %v: %v", name, timeout, time.Since(died))
					if err != nil || time.Since(died) > 10*time.Second {
						t.Fatalf("the lock was not free in time: %v", err)
					}
					check(l.Release(ctx))
				}
			}
		}))
	}
}

// Waiters keep their places for much longer than an entry lasts.
func TestLockKeepsItsOrderForLong(t *testing.T) {
	if testkit.Simulate(t, TestLockKeepsItsOrderForLong) {
		return
	}
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	var all sync.WaitGroup
	var served atomic.Int64
	for i := range 7 {
		all.Go(func() {
			l := must(acquireJob(ctx, c))
			if turn := served.Add(1) - 1; turn != int64(i) {
				t.Errorf("waiter %d had turn %d", i, turn)
			}
			time.Sleep(5 * time.Second)
			check(l.Release(ctx))
		})
		time.Sleep(time.Second)
	}
	all.Wait()
}

// Processes increment a counter under the lock, without a condition. Some crash while they hold it.
func TestLockIsExclusiveThroughCrashes(t *testing.T) {
	testkit.CITier(t)
	onOneAndThreeNodes(t, func(t *testing.T, nodes []*cache.Cache) {
		const processes, rounds = 8, 6
		ctx, counter, random := t.Context(), cache.K("counter", ""), testkit.Rand(t)
		must(nodes[0].Put(ctx, counter, []byte{0}))
		kinds := []locker{acquireJob, tryJob}
		var all sync.WaitGroup
		var token atomic.Uint64
		for i := range processes {
			c, plan := nodes[i%len(nodes)], random.Perm(rounds)
			all.Go(func() {
				for _, step := range plan {
					store := &mortalStore{WatchStore: c}
					l, err := kinds[i%len(kinds)](ctx, store)
					for errors.Is(err, cache.ErrLocked) {
						time.Sleep(lockerTTL / 4)
						l, err = kinds[i%len(kinds)](ctx, store)
					}
					check(err)
					if token.Swap(uint64(l.Token())) >= uint64(l.Token()) {
						t.Errorf("the token of process %d is not the highest", i)
					}
					count := must(c.Get(ctx, counter)).Value[0]
					time.Sleep(time.Duration(step) * lockerTTL / 4)
					guard := l.Guard()
					must(c.MultiPut(ctx, []cache.Op{guard, cache.PutOp(counter, []byte{count + 1})}))
					if step%3 == 0 {
						store.dead.Store(true)
					} else {
						check(l.Release(ctx))
					}
					time.Sleep(5 * lockerTTL)
					wantError(t, "the guard of an earlier holder", guarded(ctx, c, guard), cache.ErrVersionMismatch)
				}
			})
		}
		all.Wait()
		if got := must(nodes[0].Get(ctx, counter)).Value[0]; got != processes*rounds {
			t.Errorf("the counter is %d, want %d", got, processes*rounds)
		}
	})
}
