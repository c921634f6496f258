package api_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func wantKeysUnder(t *testing.T, c *cache.Cache, prefix string, want int64) {
	t.Helper()
	if got := must(c.Count(t.Context(), cache.PrimaryPrefix(prefix))); got != want {
		t.Errorf("%d keys under %s, want %d", got, prefix, want)
	}
}

func TestLockLeavesNoKeys(t *testing.T) {
	if testkit.Simulate(t, TestLockLeavesNoKeys) {
		return
	}
	c := cachetest.Open(t, cache.Options{})
	request, cancel := context.WithCancel(t.Context())
	l := must(acquireJob(request, c))
	time.Sleep(time.Minute) // longer than any of its keys lasts without renewal
	cancel()
	check(l.Release(request))
	wantKeysUnder(t, c, cache.LockPrefix, 0)

	for _, held := range []time.Duration{0, lockerTTL} {
		store := &mortalStore{WatchStore: c}
		must(acquireJob(t.Context(), store))
		time.Sleep(held)
		store.dead.Store(true)
		time.Sleep(lockerTTL + 31*time.Second)
		wantKeysUnder(t, c, cache.LockPrefix, 0)
	}
}

func hangingSource(ctx context.Context, _ cache.Key) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func emptySource(context.Context, cache.Key) ([]byte, error) {
	return nil, &cache.Error{Op: "source", Err: cache.ErrNotFound}
}

func TestLeasesEndAtClose(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLeasesEndAtClose) {
		return
	}
	ctx, o := t.Context(), cache.LockOptions{TTL: time.Minute}
	other, _, closing := cachetest.NewNetwork(t).Three()
	time.Sleep(5 * time.Second)
	held := must(cache.AcquireLock(ctx, closing, "job", o))
	var calls sync.WaitGroup
	for _, s := range []cache.WatchStore{closing, as(t, closing, cache.Rule{Allow: cache.MayRead | cache.MayWrite})} {
		l := cache.NewLoader(s, hangingSource, cache.LoaderOptions{Timeout: time.Hour})
		calls.Go(func() { wantError(t, "a load", second(l.Get(ctx, cache.K("rates", ""))), cache.ErrClosed) })
		calls.Go(func() { wantError(t, "a waiter", second(cache.AcquireLock(ctx, s, "job", o)), cache.ErrClosed) })
	}
	time.Sleep(time.Second)
	wantKeysUnder(t, other, cache.LoaderPrefix, 1)
	wantKeysUnder(t, other, cache.LockPrefix, 4)
	began := time.Now()
	check(closing.Close())
	calls.Wait()
	<-held.Lost()
	wantKeysUnder(t, other, cache.LoaderPrefix, 0)
	wantKeysUnder(t, other, cache.LockPrefix, 2)
	check(must(cache.AcquireLock(ctx, other, "job", o)).Release(ctx))
	if took := time.Since(began); (took - o.TTL/5).Abs() > time.Second {
		t.Errorf("the lock was free after %v, want a fifth of its TTL", took)
	}
}

func TestLoaderOnAFullDisk(t *testing.T) {
	c := cachetest.Open(t, cache.Options{Dir: t.TempDir(), Storage: cache.StorageOptions{DiskReserveBytes: 1 << 60}})
	testkit.Eventually(t, time.Minute, "a full disk", func() bool { return second(c.Put(t.Context(), cache.K("a", ""), nil)) != nil })
	l := cache.NewLoader(c, echoKey, cache.LoaderOptions{})
	if got, err := l.Get(t.Context(), cache.K("rates", "EUR")); string(got) != "EUR" || err != nil || l.Stats().Uncached != 1 {
		t.Errorf("Get = %q, %v with %+v", got, err, l.Stats())
	}
	wantError(t, "the cause", l.Stats().LastCacheError, cache.ErrNoSpace)
}

func TestLoaderWithoutAQuorum(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLoaderWithoutAQuorum) {
		return
	}
	net, ctx := cachetest.NewNetwork(t), t.Context()
	_, _, c := net.Three()
	time.Sleep(5 * time.Second)
	strict := newLoaderRig(t, []*cache.Cache{c}, "strict", cache.LoaderOptions{})
	r := newLoaderRig(t, []*cache.Cache{c}, "bypass", cache.LoaderOptions{BypassAfter: loadTime / 5})
	running := strict.start(ctx, 0)
	net.Memory.Isolate(cachetest.AddrOf(t, c))
	strict.want("a load that had begun", running, "v1", nil)
	strict.wantGet(0, "", cache.ErrUnavailable, 1)

	elapsed, _ := spread(t, 100, 100, func(_, _ int) error { return second(r.loaders[0].Get(ctx, r.key)) })
	loads := r.loads.Load()
	if loads > 3 || elapsed > 3*loadTime {
		t.Errorf("100 callers cost %d loads and %v", loads, elapsed)
	}
	r.wantUncached(loads, cache.ErrUnavailable)

	net.Memory.Heal()
	time.Sleep(15 * time.Second)
	for range 2 {
		r.wantGet(0, fmt.Sprint("v", loads+1), nil, loads+1)
	}
	denied := as(t, c, cache.Rule{Range: cache.Primary("other"), Allow: cache.MayRead})
	l := cache.NewLoader(denied, echoKey, cache.LoaderOptions{BypassAfter: time.Second})
	wantError(t, "a denial is not bypassed", second(l.Get(ctx, r.key)), cache.ErrPermission)
}

func TestLoaderMarkerEndsWithANewerValue(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, nodes []*cache.Cache) {
		r := newLoaderRig(t, nodes, "customer", cache.LoaderOptions{NegativeTTL: time.Hour})
		present := r.source
		r.source = missing
		r.wantGet(0, "", cache.ErrNotFound, 1)
		r.source = present
		must(nodes[0].Put(t.Context(), r.key, []byte("new"), cache.TTL(time.Second)))
		r.wantGet(1, "new", nil, 1)
		before := r.reads.Load()
		r.wantGet(1, "new", nil, 1)
		if reads := r.reads.Load() - before; reads != 1 {
			t.Errorf("the second hit cost %d reads", reads)
		}
		time.Sleep(time.Second)
		r.wantGet(2, "v2", nil, 2)
	})
}

func TestLeasesAreAuthorizedAsTheirKeys(t *testing.T) {
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	const both = cache.MayRead | cache.MayWrite
	long := strings.Repeat("x", base.MaxPrimaryBytes)
	allow := func(r cache.Range) cache.Rule { return cache.Rule{Range: r, Allow: both} }
	allBut := func(r cache.Range) []cache.Rule { return []cache.Rule{allow(cache.All()), {Range: r, Deny: both}} }
	leases := cache.PrimaryPrefix(cache.LoaderPrefix)
	keys := []cache.Key{cache.K("vip/ann", ""), cache.K("rates/a", "EUR"), cache.K("rates/a", "USD"), cache.K(long, "a")}
	for name, rules := range map[string][]cache.Rule{
		"denied prefix":       allBut(cache.PrimaryPrefix("vip/")),
		"denied long prefix":  allBut(cache.PrimaryPrefix(long[:1000])),
		"denied long primary": allBut(cache.Primary(long)),
		"long primary":        {allow(cache.Primary(long))},
		"one key":             {allow(cache.OneKey(keys[1]))},
		"role for 0.2.0":      {allow(cache.PrimaryPrefix("rates/")), allow(leases)},
	} {
		s, allowed := as(t, c, rules...), int64(0)
		for _, key := range keys {
			lease, want := base.LeaseKey(key), second(s.Put(ctx, key, nil)) == nil
			must(c.Put(ctx, lease, nil))
			if want {
				allowed++
			}
			wrote, read := second(s.Put(ctx, lease, nil)), second(s.Count(ctx, cache.OneKey(lease)))
			if (wrote == nil) != want || (read == nil) != want {
				t.Errorf("%s: %.20s is allowed: %v; its lease: %v, %v", name, key, want, wrote, read)
			}
		}
		wantError(t, name+": deleting all leases", s.DeleteRange(ctx, leases), cache.ErrPermission)
		if listed, err := s.Count(ctx, leases); !strings.HasPrefix(name, "denied") {
			wantError(t, name+": a list of all leases", err, cache.ErrPermission)
		} else if err != nil || listed != allowed {
			t.Errorf("%s: %d leases are listed, want %d: %v", name, listed, allowed, err)
		}
	}
}

func TestLoadersShareLeasesOfLongKeys(t *testing.T) {
	if testkit.Simulate(t, TestLoadersShareLeasesOfLongKeys) {
		return
	}
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	var loaded sync.Map
	source := func(ctx context.Context, key cache.Key) ([]byte, error) {
		if _, again := loaded.LoadOrStore(key, true); again {
			t.Errorf("%.20s was loaded twice", key)
		}
		time.Sleep(loadTime)
		return emptySource(ctx, key)
	}
	gets := []func(context.Context, cache.Key) ([]byte, error){
		cache.NewLoader(c, source, cache.LoaderOptions{NegativeTTL: time.Hour}).Get,
		cache.NewLoader(c, source, cache.LoaderOptions{NegativeTTL: time.Hour}).Get,
	}
	for first := range gets {
		for _, length := range []int{1, 1016, 1017, base.MaxPrimaryBytes} {
			key := cache.K(strings.Repeat("x", length), fmt.Sprint(first))
			var loading sync.WaitGroup
			loading.Go(func() { wantError(t, "the loading caller", second(gets[first](ctx, key)), cache.ErrNotFound) })
			time.Sleep(loadTime / 2)
			wantError(t, "the waiting caller", second(gets[1-first](ctx, key)), cache.ErrNotFound)
			loading.Wait()
		}
	}
}
