package api_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// lockStore counts all writes of a Lock, and its scans.
type lockStore struct{ countedStore }

func (s lockStore) Put(ctx context.Context, key cache.Key, value []byte, opts ...cache.WriteOption) (cache.Version, error) {
	s.writes.Add(1)
	return s.WatchStore.Put(ctx, key, value, opts...)
}

func (s lockStore) RangeScan(ctx context.Context, r cache.Range, opts ...cache.ReadOption) iter.Seq2[cache.Item, error] {
	s.reads.Add(1)
	return s.WatchStore.RangeScan(ctx, r, opts...)
}

func guarded(ctx context.Context, s cache.Store, guard cache.Op) error {
	return second(s.MultiPut(ctx, []cache.Op{guard, cache.PutOp(cache.K("report", ""), nil)}))
}

func isLost(l *cache.Lock) bool {
	select {
	case <-l.Lost():
		return true
	default:
		return false
	}
}

// contend starts waiters a gap apart, lets each hold the lock for a while, and returns the order in which they got it.
func contend(t *testing.T, store func(i int) cache.WatchStore, waiters int, gap, hold time.Duration) (order []int) {
	var all sync.WaitGroup
	var inside atomic.Bool
	var token atomic.Uint64
	turns := make(chan int, waiters)
	for i := range waiters {
		all.Go(func() {
			l, err := cache.AcquireLock(t.Context(), store(i), "job", cache.LockOptions{})
			if err != nil {
				t.Error(err)
				return
			}
			if inside.Swap(true) || token.Swap(uint64(l.Token())) >= uint64(l.Token()) {
				t.Errorf("waiter %d shares the lock, or its token is not the highest", i)
			}
			turns <- i
			time.Sleep(hold)
			inside.Store(false)
			if err := l.Release(t.Context()); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(gap)
	}
	all.Wait()
	for len(turns) > 0 {
		order = append(order, <-turns)
	}
	return order
}

func TestLockWithManyWaiters(t *testing.T) {
	testkit.CITier(t)
	onOneAndThreeNodes(t, func(t *testing.T, nodes []*cache.Cache) {
		const waiters = 200
		for _, c := range []struct{ gap, hold time.Duration }{{0, time.Millisecond}, {10 * time.Millisecond, 80 * time.Millisecond}} {
			var reads, writes atomic.Int64
			began := time.Now()
			order := contend(t, func(i int) cache.WatchStore { return lockStore{countedStore{nodes[i%len(nodes)], &reads, &writes}} }, waiters, c.gap, c.hold)
			t.Logf("%+v: %d writes and %d reads in %v", c, writes.Load(), reads.Load(), time.Since(began))
			if len(order) != waiters || c.gap > 0 && !slices.IsSorted(order) {
				t.Errorf("%+v: order %v", c, order)
			}
			if writes.Load() > 5*waiters || reads.Load() > 25*waiters || time.Since(began) > waiters*(c.hold+20*time.Millisecond) {
				t.Errorf("%+v: too many calls, or slow handovers", c)
			}
		}
		if n := must(nodes[0].Count(t.Context(), cache.PrimaryPrefix(cache.LockPrefix))); n != 0 {
			t.Errorf("%d keys are left", n)
		}
	})
}

func TestLockLifecycle(t *testing.T) {
	if testkit.Simulate(t, TestLockLifecycle) {
		return
	}
	c, ctx, o := cachetest.Open(t, cache.Options{}), t.Context(), cache.LockOptions{TTL: time.Second}
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	l := must(cache.AcquireLock(short, c, "job", o))
	guard := l.Guard()
	wantError(t, "a waiter that gives up", second(cache.AcquireLock(short, c, "job", o)), context.DeadlineExceeded)
	time.Sleep(5 * o.TTL)
	if err := guarded(ctx, c, guard); err != nil || isLost(l) {
		t.Errorf("after renewals: %v, lost %v", err, isLost(l))
	}
	wantError(t, "TryLock", second(cache.TryLock(ctx, c, "job", o)), cache.ErrLocked)
	check(l.Release(ctx))
	began, next := time.Now(), must(cache.AcquireLock(ctx, c, "job", o))
	check(l.Release(ctx))
	if time.Since(began) > time.Second/10 || !isLost(l) || guarded(ctx, c, next.Guard()) != nil {
		t.Error("the earlier holder or the canceled waiter affects the next holder")
	}
	wantError(t, "the guard of a released lock", guarded(ctx, c, guard), cache.ErrVersionMismatch)

	check(c.DeleteRange(ctx, cache.Primary(cache.LockPrefix+"job")))
	last := must(cache.TryLock(ctx, c, "job", o))
	if time.Sleep(o.TTL / 2); !isLost(next) {
		t.Error("the holder of a deleted lock was not told")
	}
	wantError(t, "Release of a lost lock", next.Release(ctx), cache.ErrVersionMismatch)
	check(guarded(ctx, c, last.Guard()))

	wantError(t, "no name", second(cache.TryLock(ctx, c, "", o)), cache.ErrInvalid)
	wantError(t, "a long name", second(cache.TryLock(ctx, c, strings.Repeat("n", 1024), o)), cache.ErrTooLarge)
	wantError(t, "a negative TTL", second(cache.AcquireLock(ctx, c, "job", cache.LockOptions{TTL: -1})), cache.ErrInvalid)

	waiting := make(chan error)
	go func() { waiting <- second(cache.AcquireLock(ctx, c, "job", o)) }()
	time.Sleep(time.Second)
	check(c.Close())
	wantError(t, "a waiter at Close", <-waiting, cache.ErrClosed)
	<-last.Lost()
}

// Any number of crashed waiters cause one delay, and the others keep their order.
func TestLockSkipsCrashedWaiters(t *testing.T) {
	if testkit.Simulate(t, TestLockSkipsCrashedWaiters) {
		return
	}
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	crash := func(n int) {
		applyInBatches(t, c, n, func(i int) cache.Op {
			return cache.PutOp(cache.K(cache.LockPrefix+"job", fmt.Sprintf("queue/%016x/crashed", i)), nil, cache.TTL(7*time.Second))
		})
	}
	crash(150)
	began := time.Now()
	order := contend(t, func(int) cache.WatchStore { return c }, 10, 300*time.Millisecond, 0)
	if len(order) != 10 || !slices.IsSorted(order) || time.Since(began) > 8*time.Second {
		t.Errorf("order %v after %v", order, time.Since(began))
	}
	crash(2)
	check(must(cache.TryLock(ctx, c, "job", cache.LockOptions{})).Release(ctx))
}

func TestLockOfAPartitionedHolder(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLockOfAPartitionedHolder) {
		return
	}
	net, ctx := cachetest.NewNetwork(t), t.Context()
	a, b, c := net.Three()
	time.Sleep(10 * time.Second)
	first, bystander := must(cache.AcquireLock(ctx, a, "job", cache.LockOptions{})), must(cache.AcquireLock(ctx, c, "other", cache.LockOptions{}))
	guard, lostAt := first.Guard(), make(chan time.Time, 1)
	go func() { <-first.Lost(); lostAt <- time.Now() }()
	time.Sleep(4 * time.Second)
	net.Memory.Isolate(cachetest.AddrOf(t, a))
	cutAt := time.Now()
	next := must(cache.AcquireLock(ctx, b, "job", cache.LockOptions{}))
	if took, margin := time.Since(cutAt), time.Since(<-lostAt); took > cache.DefaultLockTTL+time.Second || margin < time.Second || next.Token() <= first.Token() {
		t.Errorf("taken over after %v, %v after the holder was told; tokens %d and %d", took, margin, first.Token(), next.Token())
	}
	net.Memory.Heal()
	time.Sleep(5 * time.Second)
	wantError(t, "the old guard", guarded(ctx, a, guard), cache.ErrVersionMismatch)
	wantError(t, "the old holder's Release", first.Release(ctx), cache.ErrVersionMismatch)
	check(errors.Join(guarded(ctx, a, next.Guard()), next.Release(ctx), guarded(ctx, c, bystander.Guard()), bystander.Release(ctx)))
}

func TestLockPermissions(t *testing.T) {
	if testkit.Simulate(t, TestLockPermissions) {
		return
	}
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	own := cache.Primary(cache.LockPrefix + "job")
	reader := as(t, c, cache.Rule{Range: own, Allow: cache.MayRead})
	wantError(t, "without MayWrite", second(cache.AcquireLock(ctx, reader, "job", cache.LockOptions{})), cache.ErrPermission)
	s := as(t, c, cache.Rule{Range: own, Allow: cache.MayRead | cache.MayWrite})
	wantError(t, "another lock", second(cache.AcquireLock(ctx, s, "job2", cache.LockOptions{})), cache.ErrPermission)
	if order := contend(t, func(int) cache.WatchStore { return s }, 3, time.Millisecond, 4*time.Second); len(order) != 3 {
		t.Errorf("order %v", order)
	}
	l := must(cache.TryLock(ctx, s, "job", cache.LockOptions{}))
	check(c.Admin().DeleteRole(ctx, s.Principal().Roles[0]))
	if time.Sleep(cache.DefaultLockTTL / 2); !isLost(l) {
		t.Error("a holder that may no longer renew was not told")
	}
}
