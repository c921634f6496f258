package server

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/testkit"
)

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func wrappedBy(send func(http.RoundTripper, *http.Request) (*http.Response, error)) client.Options {
	return client.Options{WrapTransport: func(next http.RoundTripper) http.RoundTripper {
		return transportFunc(func(r *http.Request) (*http.Response, error) { return send(next, r) })
	}}
}

func incrementEntry(e *cache.Entry[int]) error {
	e.Value++
	return nil
}

func wantRemoteError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("error %v, want %v", got, want)
	}
}

func TestRemoteTableUpdatesOnceDespiteLostResponses(t *testing.T) {
	a, ctx, key := newAPI(t, nil), testkit.Context(t), cache.K("p", "n")
	var puts atomic.Int64
	store := cache.Remote(newClient(t, wrappedBy(func(next http.RoundTripper, r *http.Request) (*http.Response, error) {
		resp, err := next.RoundTrip(r)
		if err == nil && r.Method == http.MethodPut && puts.Add(1)%5 == 0 {
			return nil, errors.Join(errors.New("the response was lost"), resp.Body.Close())
		}
		return resp, err
	}), a.url))
	table := cache.NewTable(struct{ cache.Store }{store}, cache.JSON[int]())
	expires := time.Now().Add(time.Hour).Truncate(time.Microsecond)
	_, err := table.Update(ctx, key, func(e *cache.Entry[int]) error {
		e.ExpiresAt = expires
		return nil
	})
	wantRemoteError(t, err, nil)
	var callers sync.WaitGroup
	for range 20 {
		callers.Go(func() {
			_, err := table.Update(ctx, key, incrementEntry)
			wantRemoteError(t, err, nil)
		})
	}
	callers.Wait()
	if e, err := table.Get(ctx, key); err != nil || e.Value != 20 || !e.ExpiresAt.Equal(expires) {
		t.Errorf("%+v, %v", e, err)
	}

	_, err = table.Update(ctx, key, func(*cache.Entry[int]) error {
		_, err := table.Put(ctx, key, 0)
		return err
	}, cache.MaxAttempts(2))
	wantRemoteError(t, err, cache.ErrConflict)
	_, err = table.Update(ctx, key, func(*cache.Entry[int]) error { return cache.ErrVersionMismatch })
	wantRemoteError(t, err, cache.ErrVersionMismatch)
	for _, option := range []cache.TxOption{cache.WithRequestID(cache.NewRequestID()), cache.Independent(), cache.Pinned()} {
		_, err = table.Update(ctx, key, incrementEntry, option)
		wantRemoteError(t, err, cache.ErrInvalid)
	}
	wantRemoteError(t, store.View(ctx, func(*cache.Tx) error { return nil }), cache.ErrInvalid)
}

// remoteStoreFor returns a store whose token permits only the primaries with a prefix.
func remoteStoreFor(t *testing.T, prefix string) cache.WatchStore {
	a, admin, _ := newGuardedAPI(t)
	as := []string{"Authorization", "Bearer " + admin}
	a.want(200, a.do("PUT", "/api/auth/roles/service", `{"rules":[{"primary_prefix":"`+prefix+`","allow":["read","write"]}]}`, as...))
	made := decode[tokenJSON](t, a.want(200, a.do("POST", "/api/auth/tokens", `{"subject":"s","roles":["service"],"ttl":"1h"}`, as...)))
	return cache.Remote(newClient(t, client.Options{Token: made.Token}, a.url))
}

func TestRemoteLock(t *testing.T) {
	ctx, store := testkit.Context(t), remoteStoreFor(t, cache.LockPrefix+"job")
	var holders atomic.Int64
	var callers sync.WaitGroup
	for range 5 {
		callers.Go(func() {
			lock, err := cache.AcquireLock(ctx, store, "job", cache.LockOptions{TTL: time.Minute})
			if err != nil {
				t.Error(err)
				return
			}
			if holders.Add(1) != 1 {
				t.Error("two holders")
			}
			guard := []cache.Op{lock.Guard()}
			_, err = store.MultiPut(ctx, guard)
			wantRemoteError(t, err, nil)
			_, err = cache.TryLock(ctx, store, "job", cache.LockOptions{})
			wantRemoteError(t, err, cache.ErrLocked)
			holders.Add(-1)
			wantRemoteError(t, lock.Release(ctx), nil)
			_, err = store.MultiPut(ctx, guard)
			wantRemoteError(t, err, cache.ErrVersionMismatch)
		})
	}
	callers.Wait()
	_, err := cache.AcquireLock(ctx, store, "other", cache.LockOptions{})
	wantRemoteError(t, err, cache.ErrPermission)
	_, err = cache.NewTable(store, cache.JSON[int]()).Update(ctx, cache.K("other", ""), incrementEntry)
	wantRemoteError(t, err, cache.ErrPermission)
}

func TestRemoteLoadersShareALoad(t *testing.T) {
	ctx, store, key := testkit.Context(t), remoteStoreFor(t, "rate/"), cache.K("rate/EUR", "")
	var loads atomic.Int64
	load := func(_ context.Context, k cache.Key) ([]byte, error) {
		loads.Add(1)
		if k != key {
			return nil, cache.ErrNotFound
		}
		return []byte("1.1"), nil
	}
	options := cache.LoaderOptions{TTL: time.Hour, NegativeTTL: time.Hour}
	var callers sync.WaitGroup
	for range 5 {
		callers.Go(func() {
			loader := cache.NewLoader(store, load, options)
			if value, err := loader.Get(ctx, key); err != nil || string(value) != "1.1" {
				t.Errorf("%q, %v", value, err)
			}
			_, err := loader.Get(ctx, cache.K("rate/XXX", ""))
			wantRemoteError(t, err, cache.ErrNotFound)
			_, err = loader.Get(ctx, cache.K("other", ""))
			wantRemoteError(t, err, cache.ErrPermission)
		})
	}
	callers.Wait()
	if loads.Load() != 2 {
		t.Errorf("%d loads of two keys", loads.Load())
	}
	wantRemoteError(t, cache.NewLoader(store, load, options).Invalidate(ctx, key), nil)
	_, err := store.Get(ctx, key)
	wantRemoteError(t, err, cache.ErrNotFound)
}

func TestClientRefusesAFaultyTransportWrapper(t *testing.T) {
	a := newAPI(t, nil)
	_, err := client.Open([]string{a.url}, client.Options{WrapTransport: func(http.RoundTripper) http.RoundTripper { return nil }})
	wantRemoteError(t, err, cache.ErrInvalid)

	ctx, cancel := context.WithCancel(testkit.Context(t))
	defer cancel()
	c := newClient(t, wrappedBy(func(next http.RoundTripper, r *http.Request) (*http.Response, error) {
		defer cancel()
		return next.RoundTrip(r.WithContext(context.Background()))
	}), a.url)
	if _, err := c.Put(ctx, cache.K("p", ""), nil); err == nil || !strings.Contains(err.Error(), "WrapTransport") {
		t.Errorf("a wrapper that drops the context: %v", err)
	}
}

func TestRemoteTableSkipsLocks(t *testing.T) {
	ctx, store := testkit.Context(t), cache.Remote(newClient(t, client.Options{}, newAPI(t, nil).url))
	table := cache.NewTable(store, cache.JSON[int]())
	lock, err := cache.TryLock(ctx, store, "job", cache.LockOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = lock.Release(ctx) }()
	for _, primary := range []string{"A", "a", "b"} {
		if _, err := table.Put(ctx, cache.K(primary, ""), 1); err != nil {
			t.Fatal(err)
		}
	}
	var scanned, watched string
	for entry, err := range table.RangeScan(ctx, cache.All(), cache.Limit(2)) {
		if err != nil {
			t.Fatal(err)
		}
		scanned += entry.Key.Primary
	}
	for e, err := range table.Watch(ctx, cache.All(), cache.Snapshot(), cache.Limit(2)) {
		if err != nil {
			t.Fatal(err)
		}
		watched += e.Item.Key.Primary
	}
	if scanned != "Aa" || watched != "Aa" {
		t.Errorf("scanned %q and watched %q", scanned, watched)
	}
}
