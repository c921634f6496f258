package api_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// wantSum checks the number at a key.
func wantSum(t *testing.T, s cache.Store, key cache.Key, want int64) {
	t.Helper()
	item, err := s.Get(t.Context(), key)
	if err != nil || string(item.Value) != strconv.FormatInt(want, 10) {
		t.Errorf("%v: %q, %v; want %d", key, item.Value, err, want)
	}
}

func TestAddCounts(t *testing.T) {
	if testkit.Simulate(t, TestAddCounts) {
		return
	}
	c := cachetest.Open(t, cache.Options{})
	ctx, key := t.Context(), cache.K("stock", "4711")
	var callers sync.WaitGroup
	for range 64 {
		callers.Go(func() {
			for range 100 {
				if _, _, err := c.Add(ctx, key, 1); err != nil {
					t.Error(err)
				}
			}
		})
	}
	callers.Wait()
	wantSum(t, c, key, 6400)
	sum, version, err := c.Add(ctx, key, -6401, cache.Min(0))
	if wantError(t, "below the least", err, cache.ErrBounds); sum != 6400 || version != 0 {
		t.Errorf("%d at version %d", sum, version)
	}
	sum, _, err = c.Add(ctx, key, math.MaxInt64)
	if wantError(t, "beyond an int64", err, cache.ErrBounds); sum != 6400 {
		t.Errorf("%d", sum)
	}
	if _, err := c.Put(ctx, key, []byte("many")); err != nil {
		t.Fatal(err)
	}
	_, _, err = c.Add(ctx, key, 1)
	wantError(t, "no number", err, cache.ErrDecode)
}

// A limiter of another product lost the expiry of its counter between two commands, and blocked a customer for ever.
func TestLimiterNeverBlocksForEver(t *testing.T) {
	if testkit.Simulate(t, TestLimiterNeverBlocksForEver) {
		return
	}
	c := cachetest.Open(t, cache.Options{})
	ctx, key := t.Context(), cache.K("customer/1", "calls")
	for window := range 20 {
		began := time.Now()
		for n := int64(1); n <= 3; n++ {
			if sum, _, err := c.Add(ctx, key, 1, cache.Max(3), cache.TTL(time.Minute)); err != nil || sum != n {
				t.Fatalf("window %d: call %d is number %d: %v", window, n, sum, err)
			}
		}
		_, _, err := c.Add(ctx, key, 1, cache.Max(3), cache.TTL(time.Minute))
		wantError(t, "a fourth call", err, cache.ErrBounds)
		item, err := c.Get(ctx, key)
		if err != nil || item.ExpiresAt.IsZero() || item.ExpiresAt.Sub(began) > time.Minute+time.Second {
			t.Fatalf("window %d: %+v, %v", window, item, err)
		}
		time.Sleep(time.Until(item.ExpiresAt)) // the next one comes at the very microsecond
	}
}

// An increment whose answer was lost was counted twice elsewhere.
func TestLostAnswerOfAnAdd(t *testing.T) {
	dir, ctx, key := t.TempDir(), t.Context(), cache.K("account", "turnover")
	id := cache.NewRequestID()
	first := int64(0)
	for i := range 4 {
		c, err := cache.Open(cache.Options{Dir: dir, Shards: 2})
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			sum, version, err := c.Add(ctx, key, 5, cache.WithRequestID(id))
			if i == 0 {
				first = sum
			}
			if err != nil || sum != first || version == 0 {
				t.Errorf("start %d: %d at version %d, %v", i, sum, version, err)
			}
			if _, _, err := c.Add(ctx, key, 1); err != nil {
				t.Error(err)
			}
		}
		_, _, err = c.Add(ctx, key, 6, cache.WithRequestID(id))
		wantError(t, "another sum with the id", err, cache.ErrRequestReused)
		wantSum(t, c, key, 5+2*int64(i+1))
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTouchNeverRevives(t *testing.T) {
	if testkit.Simulate(t, TestTouchNeverRevives) {
		return
	}
	c := cachetest.Open(t, cache.Options{})
	ctx, key := t.Context(), cache.K("session", "ann")
	if _, err := c.Put(ctx, key, []byte("basket"), cache.TTL(time.Second)); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		time.Sleep(999 * time.Millisecond)
		if _, err := c.Touch(ctx, key, cache.TTL(time.Second)); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(time.Second)
	wantError(t, "a touch at the expiry", second(c.Touch(ctx, key, cache.TTL(time.Hour))), cache.ErrNotFound)
	wantError(t, "a read after it", second(c.Get(ctx, key)), cache.ErrNotFound)
	_, err := c.MultiPut(ctx, []cache.Op{cache.PutOp(cache.K("session", "bob"), nil), cache.TouchOp(key)})
	wantError(t, "a batch with it", err, cache.ErrNotFound)
}

func TestKeepTTLAndExpiresAt(t *testing.T) {
	if testkit.Simulate(t, TestKeepTTLAndExpiresAt) {
		return
	}
	c := cachetest.Open(t, cache.Options{})
	ctx, key := t.Context(), cache.K("session", "ann")
	at := time.Now().Add(time.Hour).UTC().Truncate(time.Microsecond)
	for _, opts := range [][]cache.WriteOption{{cache.ExpiresAt(at)}, {cache.KeepTTL()}, {cache.KeepTTL(), cache.TTL(time.Minute)}} {
		if _, err := c.Put(ctx, key, []byte("v"), opts...); err != nil {
			t.Fatal(err)
		}
		if item, err := c.Get(ctx, key); err != nil || !item.ExpiresAt.Equal(at) {
			t.Errorf("%+v, %v; want %v", item, err, at)
		}
	}
	if _, err := c.Put(ctx, key, []byte("v"), cache.ExpiresAt(time.Time{})); err != nil {
		t.Fatal(err)
	}
	if item, err := c.Get(ctx, key); err != nil || !item.ExpiresAt.IsZero() {
		t.Errorf("%+v, %v", item, err)
	}
	if _, err := c.Put(ctx, key, []byte("v"), cache.ExpiresAt(time.Unix(-5, 0))); err != nil {
		t.Fatal(err)
	}
	wantError(t, "a time that has passed", second(c.Get(ctx, key)), cache.ErrNotFound)
}

func TestAddInATransaction(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	ctx, from, to := t.Context(), cache.K("a", "n"), cache.K("b", "n")
	pay := func(tx *cache.Tx, sum int64) error {
		return errors.Join(tx.Add(from, -sum, cache.Min(-100)), tx.Add(to, sum))
	}
	runs := 0
	if _, err := c.Update(ctx, func(tx *cache.Tx) error {
		runs++
		if _, _, err := c.Add(ctx, to, 1); err != nil { // no conflict: the transaction has not read it
			return err
		}
		return pay(tx, 60)
	}); err != nil || runs != 1 {
		t.Fatalf("%d runs, %v", runs, err)
	}
	wantSum(t, c, from, -60)
	wantSum(t, c, to, 61)
	_, err := c.Update(ctx, func(tx *cache.Tx) error { return pay(tx, 60) })
	wantError(t, "too much", err, cache.ErrBounds)
	wantSum(t, c, to, 61)

	if _, err := c.Update(ctx, func(tx *cache.Tx) error {
		see := func(want string) {
			t.Helper()
			if item, err := tx.Get(to); err != nil || string(item.Value) != want || item.Version != cache.PendingVersion {
				t.Errorf("%+v, %v; want %s", item, err, want)
			}
		}
		steps := []func() error{
			func() error { return tx.Add(to, 1) }, func() error { return tx.Add(to, 2, cache.Max(64)) },
			func() error { return tx.Touch(to, cache.TTL(time.Hour)) }, func() error { return tx.Put(to, []byte("7"), cache.KeepTTL()) },
			func() error { return tx.Add(to, 1) }, func() error { return tx.Delete(to) }, func() error { return tx.Add(to, 9) },
		}
		for i, want := range []string{"62", "64", "64", "7", "8", "", "9"} {
			if err := steps[i](); err != nil {
				return err
			}
			if want != "" {
				see(want)
			}
		}
		wantError(t, "above the most", tx.Add(to, 1, cache.Max(9)), cache.ErrBounds)
		wantError(t, "an absent key", tx.Touch(cache.K("none", "")), cache.ErrNotFound)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	wantSum(t, c, to, 9)
}

// TestTransactionIsItsWritesInOrder: a transaction leaves what its writes leave one by one, and a refused write refuses
// all of it, also if a later write replaces its result.
func TestTransactionIsItsWritesInOrder(t *testing.T) {
	c, ctx, r := cachetest.Open(t, cache.Options{}), testkit.Context(t), testkit.Rand(t)
	later := time.Now().Add(time.Hour)
	for round := range 500 {
		alone, together := fmt.Sprint("alone", round), fmt.Sprint("together", round)
		var writes []func(s *cache.Table[[]byte], tx *cache.Tx, primary string) error
		for range 1 + r.IntN(5) {
			kind, secondary, delta, value := r.IntN(6), fmt.Sprint(r.IntN(3)), r.Int64N(9)-4, []byte([]string{"1", "x"}[r.IntN(2)])
			option := []cache.WriteOption{cache.ExpiresAt(later), cache.KeepTTL(), cache.IfPresent(), cache.IfAbsent()}[r.IntN(4)]
			writes = append(writes, func(s *cache.Table[[]byte], tx *cache.Tx, primary string) (err error) {
				switch key := cache.K(primary, secondary); kind {
				case 0:
					_, err = s.Put(ctx, key, value, option)
				case 1:
					_, err = s.Delete(ctx, key)
				case 2:
					err = tx.DeleteRange(cache.Primary(primary).Between("1", ""))
				case 3:
					err = tx.Touch(key, cache.ExpiresAt(later))
				default:
					err = tx.Add(key, delta, cache.Min(0))
				}
				return err
			})
		}
		table := cache.NewTable(c, cache.Raw())
		run := func(primary string, writes ...func(*cache.Table[[]byte], *cache.Tx, string) error) error {
			_, err := c.Update(ctx, func(tx *cache.Tx) error {
				for _, write := range writes {
					if err := write(table.In(tx), tx, primary); err != nil {
						return err
					}
				}
				return nil
			})
			return err
		}
		var refused error
		for _, write := range writes {
			if refused = run(alone, write); refused != nil {
				break
			}
		}
		if err := run(together, writes...); (err == nil) != (refused == nil) {
			t.Fatalf("together: %v, one by one: %v", err, refused)
		}
		if refused == nil && itemsOf(t, c, alone) != itemsOf(t, c, together) {
			t.Fatalf("together:%s, one by one:%s", itemsOf(t, c, together), itemsOf(t, c, alone))
		}
	}
}

// itemsOf returns the items of a primary, without it and their versions.
func itemsOf(t *testing.T, c *cache.Cache, primary string) (items string) {
	t.Helper()
	for item, err := range c.RangeScan(testkit.Context(t), cache.Primary(primary)) {
		if err != nil {
			t.Fatal(err)
		}
		items += fmt.Sprintf(" %s=%s until %v", item.Key.Secondary, item.Value, item.ExpiresAt)
	}
	return items
}

// TestRefusedUpdateStaysRefused: a repetition hears the same reason. After a conflict its caller would try again for ever.
func TestRefusedUpdateStaysRefused(t *testing.T) {
	c, ctx := cachetest.Open(t, cache.Options{}), testkit.Context(t)
	if _, err := c.Put(ctx, cache.K("a", "text"), []byte("x")); err != nil {
		t.Fatal(err)
	}
	for secondary, want := range map[string]error{"none": cache.ErrBounds, "text": cache.ErrDecode} {
		id := cache.NewRequestID()
		for _, other := range []string{"a", "b", "c"} { // another run may write other keys
			_, err := c.Update(ctx, func(tx *cache.Tx) error {
				return errors.Join(tx.Put(cache.K(other, ""), nil), tx.Add(cache.K("a", secondary), -1, cache.Min(0)))
			}, cache.WithRequestID(id))
			if wantError(t, secondary, err, want); cache.Retryable(err) {
				t.Errorf("%v: to try again does not help", err)
			}
		}
	}
}

// A caller that may write, but not read, learns no value from an add.
func TestAddNeedsBothRights(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	ctx, key := t.Context(), cache.K("p", "n")
	writer := as(t, c, cache.Rule{Range: cache.All(), Allow: cache.MayWrite})
	_, _, err := writer.Add(ctx, key, 1)
	wantError(t, "Add", err, cache.ErrPermission)
	_, err = writer.MultiPut(ctx, []cache.Op{cache.AddOp(key, 1)})
	wantError(t, "AddOp", err, cache.ErrPermission)
	if _, err := writer.Put(ctx, key, []byte("1")); err != nil {
		t.Error(err)
	}
	if _, err := writer.Touch(ctx, key, cache.TTL(time.Hour)); err != nil {
		t.Error(err)
	}
}

// On three nodes, with transactions over shards of several groups, no addition is lost, counted twice or half made.
func TestAddInACluster(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestAddInACluster) {
		return
	}
	ctx := testkit.Context(t)
	first, second, third := cachetest.NewNetwork(t).Three()
	if err := first.Admin().Regroup(ctx, 3); err != nil {
		t.Fatal(err)
	}
	keys := []cache.Key{cache.K("a", "n"), cache.K("b", "n"), cache.K("c", "n"), cache.K("d", "n")}
	var work sync.WaitGroup
	for i, c := range []*cache.Cache{first, second, third} {
		work.Go(func() {
			for n := range 40 {
				from, to := keys[(n+i)%4], keys[(n+1)%4]
				if from == to {
					continue
				}
				id := cache.NewRequestID()
				for range 2 { // the first answer might have been lost
					results, err := c.MultiPut(ctx, []cache.Op{cache.AddOp(from, -1, cache.TTL(time.Hour)), cache.AddOp(to, 1)}, cache.WithRequestID(id))
					if err != nil || len(results) != 2 {
						t.Errorf("%+v, %v", results, err)
					}
				}
			}
		})
	}
	work.Wait()
	total := int64(0)
	for _, key := range keys {
		sum, _, err := second.Add(ctx, key, 0)
		if err != nil {
			t.Error(err)
		}
		total += sum
	}
	if total != 0 {
		t.Errorf("the numbers add up to %d", total)
	}
	results, err := third.MultiPut(ctx, []cache.Op{cache.AddOp(keys[0], 1), cache.AddOp(keys[1], 1, cache.Max(-1000)), cache.AddOp(keys[2], 1)})
	if wantError(t, "one sum is out of bounds", err, cache.ErrBounds); len(results) == 3 && !errors.Is(results[1].Err, cache.ErrBounds) {
		t.Errorf("%+v", results)
	}
	wantError(t, "a touch of nothing", func() error { _, err := first.Touch(context.WithoutCancel(ctx), cache.K("none", "")); return err }(), cache.ErrNotFound)
}
