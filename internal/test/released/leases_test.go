package released

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Programs of different releases share locks and loaders through their keys. These tests play a program of the previous release.

const leaseID = "000102030405060708090a0b0c0d0e0f"

func putFor(t *testing.T, c *cache.Cache, key cache.Key, value string, ttl time.Duration) {
	t.Helper()
	if _, err := c.Put(t.Context(), key, []byte(value), cache.TTL(ttl)); err != nil {
		t.Fatal(err)
	}
}

func TestReleasedLockKeys(t *testing.T) {
	if testkit.Simulate(t, TestReleasedLockKeys) {
		return
	}
	c, ctx, began := cachetest.Open(t, cache.Options{}), t.Context(), time.Now()
	token, err := c.Put(ctx, cache.K("_lock/job", "holder"), []byte(leaseID))
	if err != nil {
		t.Fatal(err)
	}
	putFor(t, c, cache.K("_lock/job", "lease/"+leaseID), "", 10*time.Second)
	if _, err := cache.TryLock(ctx, c, "job", cache.LockOptions{}); !errors.Is(err, cache.ErrLocked) {
		t.Fatalf("while the other program holds the lock: %v", err)
	}
	putFor(t, c, cache.K("_lock/job", "queue/0006000000000000/"+leaseID), "", 7*time.Second) // a waiter that then dies

	var lock *cache.Lock
	var waiter sync.WaitGroup
	waiter.Go(func() { lock, err = cache.AcquireLock(ctx, c, "job", cache.LockOptions{}) })
	time.Sleep(time.Second)
	wantLockKeys(t, c, `^holder lease/\w+ queue/0006000000000000/\w+ queue/[0-9a-f]{16}/\S+ $`)
	waiter.Wait()
	if waited := time.Since(began); err != nil || waited < 10*time.Second || waited > time.Minute || lock.Token() <= token {
		t.Fatalf("acquired after %v: %v", waited, err)
	}
	holder, err := c.Get(ctx, cache.K("_lock/job", "holder"))
	if err != nil {
		t.Error(err)
	}
	wantLockKeys(t, c, "^holder lease/"+regexp.QuoteMeta(string(holder.Value))+" $")
	if err := lock.Release(ctx); err != nil {
		t.Error(err)
	}
	wantLockKeys(t, c, "^$")
}

// wantLockKeys matches the secondaries that 0.2.0 reads, each followed by a space.
func wantLockKeys(t *testing.T, c *cache.Cache, pattern string) {
	t.Helper()
	var keys string
	for item, err := range c.RangeScan(t.Context(), cache.Primary("_lock/job").Between("holder", "")) {
		if err != nil {
			t.Fatal(err)
		}
		keys += item.Key.Secondary + " "
	}
	if !regexp.MustCompile(pattern).MatchString(keys) {
		t.Errorf("the lock has the keys %q, want %s", keys, pattern)
	}
}

func TestReleasedLoaderKeys(t *testing.T) {
	if testkit.Simulate(t, TestReleasedLoaderKeys) {
		return
	}
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	long := strings.Repeat("p", cache.MaxPrimaryBytes)
	shortened := fmt.Sprintf("%s%x", ("_loader/" + long)[:len(long)-64], sha256.Sum256([]byte(long)))
	for primary, leases := range map[string]string{"rates": "_loader/rates", long: shortened} {
		wantLease := func(want string) {
			if item, err := c.Get(ctx, cache.K(leases, "usd")); err != nil || string(item.Value) != want || item.ExpiresAt.IsZero() {
				t.Errorf("the lease is %q until %v, want %q: %v", item.Value, item.ExpiresAt, want, err)
			}
		}
		var loaded time.Time
		loader := cache.NewLoader(c, func(context.Context, cache.Key) ([]byte, error) {
			loaded = time.Now()
			wantLease("loading")
			return nil, cache.ErrNotFound
		}, cache.LoaderOptions{NegativeTTL: time.Minute})

		putFor(t, c, cache.K(leases, "usd"), "not found", time.Minute)
		if _, err := loader.Get(ctx, cache.K(primary, "usd")); !errors.Is(err, cache.ErrNotFound) || !loaded.IsZero() {
			t.Errorf("with a marker of 0.2.0: loaded at %v: %v", loaded, err)
		}
		expiry := time.Now().Add(3 * time.Second)
		putFor(t, c, cache.K(leases, "usd"), "loading", 3*time.Second)
		if _, err := loader.Get(ctx, cache.K(primary, "usd")); !errors.Is(err, cache.ErrNotFound) || loaded.Before(expiry) {
			t.Errorf("with a lease of 0.2.0 until %v: loaded at %v: %v", expiry, loaded, err)
		}
		wantLease("not found")
	}
}
