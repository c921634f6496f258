package api_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// countedStore counts the calls that a Loader makes.
type countedStore struct {
	cache.WatchStore
	reads, writes *atomic.Int64
}

func (s countedStore) Get(ctx context.Context, key cache.Key, opts ...cache.ReadOption) (cache.Item, error) {
	s.reads.Add(1)
	return s.WatchStore.Get(ctx, key, opts...)
}

func (s countedStore) MultiGet(ctx context.Context, keys []cache.Key, opts ...cache.ReadOption) ([]cache.Item, error) {
	s.reads.Add(1)
	return s.WatchStore.MultiGet(ctx, keys, opts...)
}

func (s countedStore) MultiPut(ctx context.Context, ops []cache.Op, opts ...cache.TxOption) ([]cache.Result, error) {
	s.writes.Add(1)
	return s.WatchStore.MultiPut(ctx, ops, opts...)
}

func (s countedStore) Delete(ctx context.Context, key cache.Key, opts ...cache.WriteOption) (cache.Version, error) {
	s.writes.Add(1)
	return s.WatchStore.Delete(ctx, key, opts...)
}

// loadTime is how long the source of a loaderRig takes.
const loadTime = time.Second

// loaderRig has three Loaders on one source, as three processes would, spread over the nodes.
type loaderRig struct {
	t                    *testing.T
	nodes                []*cache.Cache
	loaders              [3]*cache.Loader
	key                  cache.Key
	loads, reads, writes atomic.Int64
	// source returns the result of load number n, after loadTime. The default is "v1", "v2" and so on.
	source func(ctx context.Context, n int64) ([]byte, error)
}

func newLoaderRig(t *testing.T, nodes []*cache.Cache, name string, o cache.LoaderOptions) *loaderRig {
	r := &loaderRig{t: t, nodes: nodes, key: cache.K(name, "key")}
	r.source = func(_ context.Context, n int64) ([]byte, error) { return fmt.Append(nil, "v", n), nil }
	for i := range r.loaders {
		store := countedStore{nodes[i%len(nodes)], &r.reads, &r.writes}
		r.loaders[i] = cache.NewLoader(store, func(ctx context.Context, _ cache.Key) ([]byte, error) {
			n := r.loads.Add(1)
			time.Sleep(loadTime)
			return r.source(ctx, n)
		}, o)
	}
	return r
}

// start calls Get in the background and lets a tenth of a load pass. The returned function waits for the result.
func (r *loaderRig) start(ctx context.Context, process int) func() (string, error) {
	var value []byte
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		value, err = r.loaders[process].Get(ctx, r.key)
	}()
	time.Sleep(loadTime / 10)
	return func() (string, error) {
		<-done
		return string(value), err
	}
}

func (r *loaderRig) want(what string, get func() (string, error), want string, wantErr error) {
	r.t.Helper()
	if got, err := get(); got != want || !errors.Is(err, wantErr) {
		r.t.Errorf("%s: %s = %.40q, %v; want %.40q, %v", r.key.Primary, what, got, err, want, wantErr)
	}
}

func (r *loaderRig) wantGet(process int, want string, wantErr error, loads int64) {
	r.t.Helper()
	r.want("Get", r.start(r.t.Context(), process), want, wantErr)
	if r.loads.Load() != loads {
		r.t.Errorf("%s: %d loads, want %d", r.key.Primary, r.loads.Load(), loads)
	}
}

func (r *loaderRig) stored() (string, error) {
	item, err := r.nodes[0].Get(r.t.Context(), r.key)
	return string(item.Value), err
}

// keysIn returns how many keys a range has.
func (r *loaderRig) keysIn(rng cache.Range) (n int) {
	for _, err := range r.nodes[0].RangeScan(r.t.Context(), rng) {
		r.must(err)
		n++
	}
	return n
}

func (r *loaderRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatalf("%s: %v", r.key.Primary, err)
	}
}

// The scenarios share one cluster, each with its own key.
func TestLoader(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, nodes []*cache.Cache) {
		defaults := cache.LoaderOptions{}
		for name, s := range map[string]struct {
			opts cache.LoaderOptions
			run  func(*loaderRig)
		}{
			"one load for all":    {defaults, loadsOnce},
			"expiry":              {cache.LoaderOptions{TTL: 2 * time.Second}, loadsAgainAfterTTL},
			"put wins":            {defaults, putWins},
			"invalidate wins":     {defaults, invalidateWins},
			"cancellation":        {defaults, cancellationAffectsNoOther},
			"error":               {defaults, func(r *loaderRig) { failureIsShared(r, func() error { return errSource }) }},
			"panic":               {defaults, func(r *loaderRig) { failureIsShared(r, func() error { panic(errSource) }) }},
			"goexit":              {defaults, func(r *loaderRig) { failureIsShared(r, func() error { runtime.Goexit(); return nil }) }},
			"timeout":             {cache.LoaderOptions{Timeout: 2 * loadTime}, slowSourceTimesOut},
			"not found":           {cache.LoaderOptions{NegativeTTL: 2 * time.Second}, notFoundIsRemembered},
			"not found, no TTL":   {defaults, notFoundIsForgotten},
			"not found, then put": {cache.LoaderOptions{NegativeTTL: time.Hour}, putWinsOverNotFound},
			"crash":               {defaults, leaseOfCrashedProcessExpires},
			"too large":           {defaults, unstorableValueIsReturned},
		} {
			r := newLoaderRig(t, nodes, name, s.opts)
			if s.run(r); r.keysIn(cache.Primary(cache.LoaderPrefix+name)) > 0 {
				t.Errorf("%s: a lease is left", name)
			}
		}
	})
}

func loadsOnce(r *loaderRig) {
	elapsed, _ := spread(r.t, 1000, 1000, func(caller, _ int) error {
		value, err := r.loaders[caller%3].Get(r.t.Context(), r.key)
		if err != nil || string(value) != "v1" {
			return fmt.Errorf("Get = %q, %v", value, err)
		}
		value[0] = 'x' // each caller owns its copy
		return nil
	})
	if r.loads.Load() != 1 || r.writes.Load() > 4 || elapsed > loadTime+loadTime/5 {
		r.t.Errorf("1,000 callers cost %d loads, %d writes and %v", r.loads.Load(), r.writes.Load(), elapsed)
	}
	before := r.reads.Load() + r.writes.Load()
	if r.wantGet(1, "v1", nil, 1); r.reads.Load()+r.writes.Load() != before+1 {
		r.t.Errorf("a hit cost %d calls", r.reads.Load()+r.writes.Load()-before)
	}
}

func loadsAgainAfterTTL(r *loaderRig) {
	get := r.start(r.t.Context(), 0)
	if own, leases := r.keysIn(cache.Primary(r.key.Primary)), r.keysIn(cache.Primary(cache.LoaderPrefix+r.key.Primary)); own != 0 || leases != 1 {
		r.t.Errorf("during a load, the primary has %d keys and there are %d leases", own, leases)
	}
	r.want("the first Get", get, "v1", nil)
	time.Sleep(2 * time.Second)
	r.wantGet(1, "v2", nil, 2)
}

func putWins(r *loaderRig) {
	loading, waiting := r.start(r.t.Context(), 0), r.start(r.t.Context(), 1)
	_, err := r.nodes[len(r.nodes)-1].Put(r.t.Context(), r.key, []byte("new"))
	r.must(err)
	r.want("the loading Get", loading, "new", nil)
	r.want("the waiting Get", waiting, "new", nil)
	r.want("the cache", r.stored, "new", nil)
}

func invalidateWins(r *loaderRig) {
	ctx := r.t.Context()
	early := r.start(ctx, 0)
	r.must(r.loaders[2].Invalidate(ctx, r.key))
	r.want("a Get from before Invalidate", early, "v1", nil)
	r.want("the cache", r.stored, "", cache.ErrNotFound)

	for _, process := range []int{2, 0} { // another process invalidates, then the loading one
		early, next := r.start(ctx, 0), r.loads.Load()+1
		r.must(r.loaders[process].Invalidate(ctx, r.key))
		r.wantGet(0, fmt.Sprint("v", next), nil, next)
		_, err := early()
		r.must(err)
		r.want("the cache", r.stored, fmt.Sprint("v", next), nil)
		r.must(r.loaders[1].Invalidate(ctx, r.key))
	}
}

func cancellationAffectsNoOther(r *loaderRig) {
	r.source = func(ctx context.Context, _ int64) ([]byte, error) { return []byte("v"), ctx.Err() }
	ctx, cancel := context.WithCancel(r.t.Context())
	loading, waiting := r.start(ctx, 0), r.start(ctx, 1)
	elsewhere := r.start(r.t.Context(), 2)
	cancel()
	began := time.Now()
	r.want("the cancelled loader", loading, "", context.Canceled)
	r.want("the cancelled waiter", waiting, "", context.Canceled)
	if time.Since(began) > 0 {
		r.t.Errorf("cancellation took %v", time.Since(began))
	}
	here, there := r.start(r.t.Context(), 0), r.start(r.t.Context(), 1)
	for _, get := range []func() (string, error){here, there, elsewhere} {
		r.want("another Get", get, "v", nil)
	}
	r.wantGet(0, "v", nil, 1)
}

var errSource = errors.New("the source is down")

func failureIsShared(r *loaderRig, fail func() error) {
	r.source = func(_ context.Context, n int64) ([]byte, error) {
		if n == 1 {
			return nil, fail()
		}
		return []byte("v"), nil
	}
	began := time.Now()
	gets := []func() (string, error){r.start(r.t.Context(), 0), r.start(r.t.Context(), 0), r.start(r.t.Context(), 0)}
	elsewhere := r.start(r.t.Context(), 1)
	for _, get := range gets {
		_, err := get()
		p, panicked := errors.AsType[*cache.LoaderPanicError](err)
		if ok := map[string]bool{
			"error":  err == errSource,
			"panic":  panicked && p.Value == errSource && strings.Contains(string(p.Stack), "loader_test.go"),
			"goexit": panicked && p.Value == nil,
		}[r.key.Primary]; !ok || time.Since(began) > loadTime+loadTime/5 {
			r.t.Errorf("%s: a waiter got %v after %v", r.key.Primary, err, time.Since(began))
		}
	}
	if r.want("the Get of another process", elsewhere, "v", nil); time.Since(began) > 2*loadTime+loadTime/2 {
		r.t.Errorf("%s: another process had the value after %v", r.key.Primary, time.Since(began))
	}
}

func slowSourceTimesOut(r *loaderRig) {
	r.source = func(context.Context, int64) ([]byte, error) { time.Sleep(2 * loadTime); return []byte("late"), nil }
	get := r.start(r.t.Context(), 0)
	r.want("Get", get, "", cache.ErrUnavailable)
	r.want("Get", get, "", context.DeadlineExceeded)
	time.Sleep(2 * loadTime)
	r.want("the cache", r.stored, "", cache.ErrNotFound)
}

func missing(context.Context, int64) ([]byte, error) {
	return nil, fmt.Errorf("no row: %w", cache.ErrNotFound)
}

func notFoundIsRemembered(r *loaderRig) {
	r.source = missing
	first := r.start(r.t.Context(), 0)
	r.wantGet(1, "", cache.ErrNotFound, 1)
	r.want("the first Get", first, "", cache.ErrNotFound)
	if r.wantGet(2, "", cache.ErrNotFound, 1); r.keysIn(cache.Primary(r.key.Primary)) != 0 {
		r.t.Error("the marker of a missing key appears in its primary")
	}
	time.Sleep(2 * time.Second)
	r.wantGet(2, "", cache.ErrNotFound, 2)
	r.must(r.loaders[0].Invalidate(r.t.Context(), r.key))
	r.wantGet(2, "", cache.ErrNotFound, 3)
	r.must(r.loaders[0].Invalidate(r.t.Context(), r.key))
}

func notFoundIsForgotten(r *loaderRig) {
	r.source = missing
	r.wantGet(0, "", cache.ErrNotFound, 1)
	r.wantGet(0, "", cache.ErrNotFound, 2)
}

func putWinsOverNotFound(r *loaderRig) {
	r.source = missing
	putWins(r)
}

func leaseOfCrashedProcessExpires(r *loaderRig) {
	began, left := time.Now(), 2*time.Second
	_, err := r.nodes[0].Put(r.t.Context(), cache.K(cache.LoaderPrefix+r.key.Primary, r.key.Secondary), []byte("loading"), cache.TTL(left))
	r.must(err)
	if r.wantGet(1, "v1", nil, 1); time.Since(began) < left+loadTime || time.Since(began) > left+loadTime+loadTime/2 {
		r.t.Errorf("with a lease of %v, the value came after %v", left, time.Since(began))
	}
}

func unstorableValueIsReturned(r *loaderRig) {
	large := strings.Repeat("x", cache.DefaultMaxValueBytes+1)
	r.source = func(context.Context, int64) ([]byte, error) { return []byte(large), nil }
	first := r.start(r.t.Context(), 0)
	r.wantGet(0, large, nil, 1)
	r.want("the first Get", first, large, nil)
	r.wantGet(0, large, nil, 2)
	r.wantUncached(2, cache.ErrTooLarge)
	putWins(r)
}

func (r *loaderRig) wantUncached(n int64, cause error) {
	r.t.Helper()
	if got := r.loaders[0].Stats(); got.Loads != r.loads.Load() || got.Uncached != n || !errors.Is(got.LastCacheError, cause) {
		r.t.Errorf("%s: %+v, want %d uncached because of %v", r.key.Primary, got, n, cause)
	}
}

func TestLoaderWithoutWatches(t *testing.T) {
	if testkit.Simulate(t, TestLoaderWithoutWatches) {
		return
	}
	c := cachetest.Open(t, cache.Options{History: cache.HistoryOptions{MaxBytes: -1}})
	loadsOnce(newLoaderRig(t, []*cache.Cache{c}, "polled", cache.LoaderOptions{}))
}

func echoKey(_ context.Context, key cache.Key) ([]byte, error) { return []byte(key.Secondary), nil }

func TestLoaderPermissions(t *testing.T) {
	testkit.CITier(t)
	onOneAndThreeNodes(t, func(t *testing.T, nodes []*cache.Cache) {
		const both = cache.MayRead | cache.MayWrite
		keys := cache.Rule{Range: cache.PrimaryPrefix("rates/"), Allow: both}
		ctx, key := t.Context(), cache.K("rates/today", "EUR")
		session := as(t, nodes[0], keys)
		slow := func(ctx context.Context, key cache.Key) ([]byte, error) {
			time.Sleep(loadTime)
			return echoKey(ctx, key)
		}
		for _, key := range []cache.Key{key, cache.K("rates/"+strings.Repeat("x", 1018), strings.Repeat("y", 3072))} {
			spread(t, 2, 2, func(_, _ int) error { // one loads, one watches the lease
				value, err := cache.NewLoader(session, slow, cache.LoaderOptions{}).Get(ctx, key)
				if err == nil && string(value) != key.Secondary {
					err = fmt.Errorf("Get = %.20q", value)
				}
				return err
			})
		}
		l := cache.NewLoader(session, echoKey, cache.LoaderOptions{})
		if _, err := l.Get(ctx, cache.K("salaries", "ann")); !errors.Is(err, cache.ErrPermission) {
			t.Errorf("a key outside the role: %v", err)
		}
		if err := l.Invalidate(ctx, key); err != nil {
			t.Error(err)
		}
	})
}

func TestLoaderRefusesInvalidArguments(t *testing.T) {
	c, key := cachetest.Open(t, cache.Options{}), cache.K("rates", "EUR")
	for name, call := range map[string]struct {
		l   *cache.Loader
		ctx context.Context
		key cache.Key
	}{
		"no store":     {cache.NewLoader(nil, echoKey, cache.LoaderOptions{}), t.Context(), key},
		"no function":  {cache.NewLoader(c, nil, cache.LoaderOptions{}), t.Context(), key},
		"negative TTL": {cache.NewLoader(c, echoKey, cache.LoaderOptions{NegativeTTL: -1}), t.Context(), key},
		"no context":   {cache.NewLoader(c, echoKey, cache.LoaderOptions{}), nil, key},
		"no key":       {cache.NewLoader(c, echoKey, cache.LoaderOptions{}), t.Context(), cache.Key{}},
	} {
		_, err := call.l.Get(call.ctx, call.key)
		if other := call.l.Invalidate(call.ctx, call.key); !errors.Is(err, cache.ErrInvalid) || !errors.Is(other, cache.ErrInvalid) {
			t.Errorf("%s: Get: %v; Invalidate: %v", name, err, other)
		}
	}
}

// Closing the cache cancels a load. The bubble fails the test if a goroutine is left.
func TestLoaderEndsWithItsCache(t *testing.T) {
	if testkit.Simulate(t, TestLoaderEndsWithItsCache) {
		return
	}
	c, began := cachetest.Open(t, cache.Options{}), time.Now()
	l := cache.NewLoader(c, func(ctx context.Context, _ cache.Key) ([]byte, error) {
		_ = c.Close()
		<-ctx.Done()
		return nil, ctx.Err()
	}, cache.LoaderOptions{Timeout: time.Hour})
	if _, err := l.Get(t.Context(), cache.K("rates", "EUR")); !errors.Is(err, cache.ErrClosed) || time.Since(began) > time.Minute {
		t.Errorf("Get = %v after %v, want ErrClosed", err, time.Since(began))
	}
}
