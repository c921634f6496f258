package cache_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// A job that is put anew while a worker has it stays, and a slow caller leaves a newer rate alone.
func TestRecipesBesideSlowCallers(t *testing.T) {
	if testkit.Simulate(t, TestRecipesBesideSlowCallers) {
		return
	}
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	mail := openQueue(c, "mail")
	must(mail.Put(ctx, cache.K("mail/1", ""), job{Text: "first"}))
	var done []string
	check(drain(ctx, mail, func(e cache.Entry[job]) (err error) {
		if done = append(done, e.Value.Text); len(done) == 1 {
			_, err = mail.Put(ctx, e.Key, job{Text: "second"})
		}
		return err
	}))
	if !slices.Equal(done, []string{"first", "second"}) {
		t.Errorf("the worker has got %q", done)
	}

	must(rate(ctx, c, "EUR", func() (string, error) {
		time.Sleep(11 * time.Second)
		must(c.Put(ctx, cache.K("rates", "EUR"), []byte("new")))
		return "old", nil
	}))
	if got := must(c.Get(ctx, cache.K("rates", "EUR"))); string(got.Value) != "new" {
		t.Errorf("the rate is %s", got.Value)
	}
	must(rate(ctx, c, "CHF", func() (string, error) { time.Sleep(11 * time.Second); return "slow", nil }))
	if _, err := c.Get(ctx, cache.K("rates", "CHF")); err != nil {
		t.Errorf("the answer of a slow source: %v", err)
	}
}

// replay is a watch of these events.
type replay []cache.Event

func (r replay) Watch(context.Context, cache.Range, ...cache.ReadOption) iter.Seq2[cache.Event, error] {
	return func(yield func(cache.Event, error) bool) {
		for _, e := range r {
			if !yield(e, nil) {
				return
			}
		}
		yield(cache.Event{}, cache.ErrClosed)
	}
}

// Readers of the settings see no part of a transaction or of a snapshot.
func TestSettingsAreWhole(t *testing.T) {
	put := func(name, value string, more bool) cache.Event {
		return cache.Event{Kind: cache.EventPut, Item: cache.Item{Key: cache.K("config", name), Value: []byte(value)}, More: more}
	}
	reset, current := cache.Event{Kind: cache.EventReset}, cache.Event{Kind: cache.EventCurrent}
	var s settings
	seen := ""
	_ = s.follow(t.Context(), replay{
		put("a", "1", false), put("b", "1", false), current, put("a", "2", true), put("b", "2", false),
		reset, put("a", "3", false), put("b", "3", false), current, reset,
	}, func() {
		values := *s.values.Load()
		seen += values[cache.K("config", "a")] + values[cache.K("config", "b")] + " "
	})
	if seen != "11 22 33 " {
		t.Errorf("readers have seen %s", seen)
	}
}

// A process that is cut off neither makes a payment that was declined meanwhile, nor leads beside another one.
func TestRecipesOnACutNode(t *testing.T) {
	testkit.CITier(t)
	if testing.Short() {
		t.Skip("starts a cluster for examples")
	}
	if testkit.Simulate(t, TestRecipesOnACutNode) {
		return
	}
	net, ctx, balance := cachetest.NewNetwork(t), t.Context(), cache.K("account/ann", "balance")
	a, b, c := net.Three()
	serving(ctx, a, 3)
	time.Sleep(10 * time.Second)
	var followers []*cache.Cache
	for _, n := range []*cache.Cache{a, b, c} {
		_, _, err := n.Add(ctx, balance, 1)
		if check(err); cachetest.InfoOf(t, n).ID != n.Nodes(balance)[0] {
			followers = append(followers, n)
		}
	}
	cut, other, leader := followers[0], followers[1], "report"
	addr, first := cachetest.AddrOf(t, cut), must(cache.AcquireLock(ctx, cut, leader, cache.LockOptions{}))
	net.Memory.Isolate(addr)
	short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	if err := pay(short, cut, "1", "ann", "bob", 70); err == nil {
		t.Fatal("paid without a majority")
	}
	if err := pay(ctx, other, "1", "ann", "bob", 70); !errors.Is(err, cache.ErrBounds) {
		t.Fatal(err)
	}
	_, _, err := other.Add(ctx, balance, 100)
	check(err)
	net.Memory.Heal()
	time.Sleep(3 * time.Second)
	if got := must(other.Get(ctx, balance)); string(got.Value) != "103" {
		t.Errorf("a declined payment was made: %s are left", got.Value)
	}

	net.Memory.Isolate(addr)
	defer net.Memory.Heal()
	select {
	case <-first.Lost():
	case <-time.After(cache.DefaultLockTTL):
		t.Fatal("renewed without a majority")
	}
	if _, err := cache.TryLock(ctx, other, leader, cache.LockOptions{}); !errors.Is(err, cache.ErrLocked) {
		t.Errorf("the leader has learnt of its end after the others: %v", err)
	}
}

// The read-through recipe shares a failure among all waiting callers, and a caller that gives up blocks nobody.
func TestRateAfterFailureAndCancellation(t *testing.T) {
	if testkit.Simulate(t, TestRateAfterFailureAndCancellation) {
		return
	}
	c, began, down := cachetest.Open(t, cache.Options{}), time.Now(), errors.New("down")
	var callers sync.WaitGroup
	for range 50 {
		callers.Go(func() {
			_, err := rate(t.Context(), c, "EUR", func() (string, error) { time.Sleep(time.Second); return "", down })
			if !errors.Is(err, down) || time.Since(began) > 2*time.Second {
				t.Errorf("rate = %v after %v, want the error of the first load", err, time.Since(began))
			}
		})
	}
	callers.Wait()

	ctx, cancel := context.WithCancel(t.Context())
	_, _ = rate(ctx, c, "EUR", func() (string, error) { cancel(); return "", ctx.Err() })
	time.Sleep(time.Millisecond)
	began = time.Now()
	if got, err := rate(t.Context(), c, "EUR", func() (string, error) { return "1.08", nil }); got != "1.08" || time.Since(began) > time.Second {
		t.Errorf("after a cancelled caller: %q, %v after %v", got, err, time.Since(began))
	}
}

// A message that could not be sent comes back when its lease ends, and the others are sent once.
func TestOutboxSendsEachMessageOnce(t *testing.T) {
	if testkit.Simulate(t, TestOutboxSendsEachMessageOnce) {
		return
	}
	c, errUnplugged := cachetest.Open(t, cache.Options{}), errors.New("unplugged")
	outbox := openQueue(c, "outbox")
	for _, order := range []string{"b", "a", "c"} {
		check(placeOrder(t.Context(), c, outbox, order, order))
		time.Sleep(time.Second)
	}
	if err := drain(t.Context(), outbox, func(cache.Entry[job]) error { return errUnplugged }); !errors.Is(err, errUnplugged) {
		t.Fatal(err)
	}
	for _, want := range [][]string{{"a", "c"}, {"b"}, nil} {
		var sent []string
		check(drain(t.Context(), outbox, func(message cache.Entry[job]) error { sent = append(sent, message.Value.Text); return nil }))
		if !slices.Equal(sent, want) {
			t.Errorf("sent %v, want %v", sent, want)
		}
		time.Sleep(2 * time.Minute)
	}
	for item := range c.RangeScan(t.Context(), cache.PrimaryPrefix("outbox/")) {
		t.Errorf("%v is still in the outbox", item.Key)
	}
}

// Many workers finish each job once, work in parallel, and need a constant number of writes per job.
func TestQueueScalesWithWorkers(t *testing.T) {
	if testkit.Simulate(t, TestQueueScalesWithWorkers) {
		return
	}
	const jobs, workers, work = 640, 128, time.Second
	c, ctx, began := cachetest.Open(t, cache.Options{}), t.Context(), time.Now()
	mail := openQueue(c, "mail")
	for i := range jobs {
		must(mail.Put(ctx, cache.K(fmt.Sprint("mail/", i), ""), job{}))
	}
	var finished atomic.Int64
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			check(drain(ctx, mail, func(cache.Entry[job]) error {
				time.Sleep(work)
				finished.Add(1)
				return nil
			}))
		})
	}
	all.Wait()
	if finished.Load() != jobs || time.Since(began) > (jobs/workers+1)*work {
		t.Errorf("%d of %d jobs were finished in %v", finished.Load(), jobs, time.Since(began))
	}
	writes := int64(-jobs) // without the puts
	for _, op := range must(c.Admin().Stats(ctx)).Ops {
		if op.Op == "update" {
			writes += op.Count
		}
	}
	if t.Logf("%d writes for %d jobs", writes, jobs); writes < 2*jobs || writes > 5*jobs {
		t.Errorf("%d writes for %d jobs", writes, jobs)
	}
}

// Neither the heartbeat of a watch nor a put of the same value counts as a change.
func TestSettingsReportOnlyChanges(t *testing.T) {
	if testkit.Simulate(t, TestSettingsReportOnlyChanges) {
		return
	}
	c, key := cachetest.Open(t, cache.Options{}), cache.K("config", "fee")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	go func() {
		for _, fee := range []string{"2", "2", "3"} {
			time.Sleep(15 * time.Second)
			must(c.Put(ctx, key, []byte(fee)))
		}
	}()
	var s settings
	var seen []string
	_ = s.follow(ctx, c, func() { seen = append(seen, (*s.values.Load())[key]) })
	if want := []string{"", "2", "3"}; !slices.Equal(seen, want) {
		t.Errorf("changes %q, want %q", seen, want)
	}
}
