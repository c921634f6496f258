package api_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// follower is what a program has that follows a range: the items, and where it stands.
type follower struct {
	items  map[cache.Key]cache.Item
	cursor string
	last   cache.Version // of the latest change
}

// apply takes in an event, which must not come out of order.
func (f *follower) apply(t testing.TB, e cache.Event) {
	t.Helper()
	key := e.Item.Key
	old, exists := f.items[key]
	switch e.Kind {
	case cache.EventPut:
		if exists && old.Version >= e.Item.Version {
			t.Errorf("%v has version %d, and then %d", key, old.Version, e.Item.Version)
		}
		f.items[key] = e.Item
	case cache.EventDelete, cache.EventExpire:
		delete(f.items, key)
	case cache.EventDeleteRange:
		for k := range f.items {
			if (cache.Range{Start: key, End: e.End}).Contains(k) {
				delete(f.items, k)
			}
		}
	case cache.EventReset:
		clear(f.items)
		f.last = 0
	}
	f.cursor = e.Cursor()
}

// until follows a range until a condition holds after an event.
func (f *follower) until(t testing.TB, w cache.Watcher, r cache.Range, done func(cache.Event) bool, opts ...cache.ReadOption) {
	t.Helper()
	for e, err := range w.Watch(testkit.Context(t), r, append(opts, cache.From(f.cursor))...) {
		if err != nil {
			t.Fatal(err)
		}
		f.apply(t, e)
		if done(e) {
			return
		}
	}
	t.Fatal("the watch has ended")
}

func current(e cache.Event) bool { return e.Kind == cache.EventCurrent }

// TestWatch: what a watch reports, with each kind of change, and where it resumes.
func TestWatch(t *testing.T) {
	if testkit.Simulate(t, TestWatch) {
		return
	}
	c := cachetest.Open(t, cache.Options{Dir: t.TempDir()})
	ctx := testkit.Context(t)
	put := func(key cache.Key, value string, opts ...cache.WriteOption) cache.Version {
		t.Helper()
		v, err := c.Put(ctx, key, []byte(value), opts...)
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	put(cache.K("a", "1"), "before")
	put(cache.K("b", "1"), "elsewhere")
	f := &follower{items: map[cache.Key]cache.Item{}}
	f.until(t, c, cache.Primary("a"), current, cache.Snapshot())
	if len(f.items) != 1 || string(f.items[cache.K("a", "1")].Value) != "before" {
		t.Fatalf("the items are %v", f.items)
	}
	put(cache.K("b", "1"), "elsewhere")
	if _, err := c.Delete(ctx, cache.K("a", "1")); err != nil {
		t.Fatal(err)
	}
	version := put(cache.K("a", "2"), "new", cache.TTL(50*time.Millisecond))
	var kinds []string
	f.until(t, c, cache.Primary("a"), func(e cache.Event) bool {
		if e.Kind == cache.EventPut && e.Item.Version != version {
			t.Errorf("version %d, want %d", e.Item.Version, version)
		}
		if e.Kind != cache.EventCurrent {
			kinds = append(kinds, e.Kind.String()+" "+e.Item.Key.String())
		}
		return len(kinds) == 3
	})
	if got, want := fmt.Sprint(kinds), "[delete a:1 put a:2 expire a:2]"; got != want {
		t.Errorf("events %v, want %v", got, want)
	}
}

// TestWatchOptions: what a watch does not take, it refuses.
func TestWatchOptions(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	for name, opts := range map[string][]cache.ReadOption{
		"stale": {cache.Stale(time.Second)}, "reverse": {cache.Reverse()}, "after": {cache.After(cache.K("a", ""))},
		"linearizable": {cache.Linearizable()}, "cursor of an item": {cache.From(cache.Item{Key: cache.K("a", "")}.Cursor())},
		"cursor of nothing": {cache.From("nonsense")},
	} {
		for e, err := range c.Watch(t.Context(), cache.All(), opts...) {
			if !errors.Is(err, cache.ErrInvalid) || e.Kind != 0 {
				t.Errorf("%s: %v, %v", name, e, err)
			}
		}
	}
	for _, err := range c.RangeScan(t.Context(), cache.All(), cache.Snapshot()) {
		if !errors.Is(err, cache.ErrInvalid) {
			t.Errorf("a scan takes Snapshot: %v", err)
		}
	}
}

// TestWatchEnds with the loop, the context, and the cache.
func TestWatchEnds(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for e, err := range c.Watch(ctx, cache.All()) {
		switch {
		case err == nil && e.Kind == cache.EventCurrent:
			cancel()
		case !errors.Is(err, context.Canceled):
			t.Errorf("%v, %v", e, err)
		}
	}
	for e, err := range c.Watch(t.Context(), cache.All()) {
		switch {
		case err == nil && e.Kind == cache.EventCurrent:
			go c.Close()
		case !errors.Is(err, cache.ErrClosed):
			t.Errorf("%v, %v", e, err)
		}
	}
}

// TestWatchResumesAnywhere: from the cursor of each event the rest follows, also in the middle of a transaction and of the existing
// items, and after a restart.
func TestWatchResumesAnywhere(t *testing.T) {
	const existing = 5
	dir := t.TempDir()
	c, ctx := cachetest.Open(t, cache.Options{Dir: dir}), testkit.Context(t)
	for i := range existing {
		if _, err := c.Put(ctx, cache.K("old", fmt.Sprint(i)), nil); err != nil {
			t.Fatal(err)
		}
	}
	var events []cache.Event
	for e, err := range c.Watch(ctx, cache.All(), cache.Snapshot()) {
		if err != nil {
			t.Fatal(err)
		}
		if events = append(events, e); e.Kind == cache.EventCurrent {
			break
		}
	}
	for i := range 10 {
		var ops []cache.Op
		for j := range 1 + i%4 {
			ops = append(ops, cache.PutOp(cache.K(fmt.Sprint("p", j), ""), fmt.Append(nil, i)))
		}
		if _, err := c.MultiPut(ctx, ops); err != nil {
			t.Fatal(err)
		}
	}
	changes := func(c *cache.Cache, cursor string, n int) (seen []cache.Event) {
		t.Helper()
		for e, err := range c.Watch(ctx, cache.All(), cache.From(cursor), cache.Limit(n)) {
			if err != nil {
				t.Fatal(err)
			}
			if e.Kind != cache.EventCurrent {
				seen = append(seen, e)
			}
		}
		return seen
	}
	const written = 1 + 2 + 3 + 4 + 1 + 2 + 3 + 4 + 1 + 2
	events = append(events, changes(c, events[len(events)-1].Cursor(), written)...)
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	c = cachetest.Open(t, cache.Options{Dir: dir})
	same := func(a, b cache.Event) bool {
		return a.Kind == b.Kind && a.Item.Key == b.Item.Key && a.Item.Version == b.Item.Version && a.More == b.More
	}
	for i, from := range events[:existing] { // the other items follow as they are by now
		f := &follower{items: map[cache.Key]cache.Item{}, cursor: from.Cursor()}
		for _, e := range events[:i+1] {
			f.items[e.Item.Key] = e.Item
		}
		f.until(t, c, cache.All(), current)
		if last := f.items[cache.K("p1", "")]; len(f.items) != existing+4 || string(last.Value) != "9" {
			t.Errorf("behind item %d: %d items, %v", i, len(f.items), last)
		}
	}
	for i := existing; i < len(events)-1; i++ {
		from := events[i]
		rest := slices.DeleteFunc(slices.Clone(events[i+1:]), current)
		if got := changes(c, from.Cursor(), len(rest)); !slices.EqualFunc(got, rest, same) {
			t.Errorf("behind event %d, %v of %v: %d events, want %d", i, from.Kind, from.Item.Key, len(got), len(rest))
		}
	}
}

// TestWatchAfterARestore: versions may be given out again after a restore, so no cursor of before counts.
func TestWatchAfterARestore(t *testing.T) {
	dir, ctx := t.TempDir(), testkit.Context(t)
	c := cachetest.Open(t, cache.Options{Dir: filepath.Join(dir, "old")})
	f := &follower{items: map[cache.Key]cache.Item{}}
	f.until(t, c, cache.All(), current)
	if _, err := c.Put(ctx, cache.K("a", ""), nil); err != nil {
		t.Fatal(err)
	}
	if err := drain(c.Admin().Backup(ctx, filepath.Join(dir, "backup"))); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Put(ctx, cache.K("lost", ""), nil); err != nil {
		t.Fatal(err)
	}
	f.until(t, c, cache.All(), func(e cache.Event) bool { return e.Item.Key == cache.K("lost", "") })
	if err := cache.Restore(ctx, filepath.Join(dir, "backup"), cache.Options{Dir: filepath.Join(dir, "new")}); err != nil {
		t.Fatal(err)
	}
	restored := cachetest.Open(t, cache.Options{Dir: filepath.Join(dir, "new")})
	for _, err := range restored.Watch(ctx, cache.All(), cache.From(f.cursor)) {
		if !errors.Is(err, cache.ErrTooOld) {
			t.Fatalf("a cursor from before the restore: %v", err)
		}
	}
	resets := 0
	f.until(t, restored, cache.All(), func(e cache.Event) bool {
		if e.Kind == cache.EventReset {
			resets++
		}
		return current(e)
	}, cache.Snapshot())
	if _, lost := f.items[cache.K("lost", "")]; resets != 1 || lost || len(f.items) != 1 {
		t.Errorf("%d resets, and the items are %v", resets, f.items)
	}
}

// TestWatchTooOld: what a watch has missed is kept for a while, and then it hears so. Who watches, but sees no changes, never misses any.
func TestWatchTooOld(t *testing.T) {
	if testkit.Simulate(t, TestWatchTooOld) {
		return
	}
	ctx, opts := testkit.Context(t), cache.Options{}
	opts.History.Retention = time.Minute
	c := cachetest.Open(t, opts)
	put := func(primary string) {
		t.Helper()
		if _, err := c.Put(ctx, cache.K(primary, ""), nil); err != nil {
			t.Fatal(err)
		}
	}
	f, quiet := &follower{items: map[cache.Key]cache.Item{}}, 0
	f.until(t, c, cache.Primary("busy"), current)
	put("busy")
	time.Sleep(30 * time.Second)
	f.until(t, c, cache.Primary("busy"), current)
	if len(f.items) != 1 {
		t.Error("after half of the time changes are missing")
	}
	(&follower{}).until(t, c, cache.Primary("quiet"), func(cache.Event) bool {
		put("busy")
		quiet++
		return quiet == 60
	})
	tooOld := func(when string) {
		t.Helper()
		for _, err := range c.Watch(ctx, cache.Primary("busy"), cache.From(f.cursor)) {
			if !errors.Is(err, cache.ErrTooOld) {
				t.Fatalf("%s: %v", when, err)
			}
		}
	}
	tooOld("nobody has watched the range for minutes, so the latest change was not kept")
	f.cursor = ""
	f.until(t, c, cache.Primary("busy"), current)
	for range 30 {
		put("busy")
		time.Sleep(10 * time.Second)
	}
	tooOld("after five minutes")
}

// TestManyWatches: those that are left leave nothing behind, and quiet ones hear that they are current.
func TestManyWatches(t *testing.T) {
	if testkit.Simulate(t, TestManyWatches) {
		return
	}
	c := cachetest.Open(t, cache.Options{})
	done := make(chan int)
	const watches = 1000
	for i := range watches {
		go func() {
			events := 0
			for _, err := range c.Watch(t.Context(), cache.OneKey(cache.K("key", fmt.Sprint(i)))) {
				if err != nil {
					t.Error(err)
				}
				if events++; events == 4 {
					break
				}
			}
			done <- events
		}()
	}
	began := time.Now()
	for range watches {
		if n := <-done; n != 4 {
			t.Errorf("%d events", n)
		}
	}
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("three times EventCurrent took %v, want at most 10 s for each", took)
	}
}

// TestAlertOfASlowWatch: an alert names a watch that is about to miss changes, and writers do not wait for it.
func TestAlertOfASlowWatch(t *testing.T) {
	if testkit.Simulate(t, TestAlertOfASlowWatch) {
		return
	}
	opts := cache.Options{}
	opts.History.Retention = 10 * time.Minute
	c := cachetest.Open(t, opts)
	alerts := func() (names []string) {
		list, err := c.Admin().Alerts(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range list {
			names = append(names, a.Name)
		}
		return names
	}
	slow := false
	for e, err := range c.Watch(t.Context(), cache.All()) {
		if err != nil {
			t.Fatal(err)
		}
		switch {
		case e.Kind == cache.EventPut && !slow:
			slow = true
			time.Sleep(9 * time.Minute)
			if !slices.Contains(alerts(), "watch_behind") {
				t.Errorf("the alerts are %v", alerts())
			}
		case e.Kind == cache.EventCurrent && slow:
			time.Sleep(2 * time.Minute)
			if slices.Contains(alerts(), "watch_behind") {
				t.Error("the alert stays")
			}
			return
		default:
			if _, err := c.Put(t.Context(), cache.K("a", ""), nil); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestAlertOfAWatchThatHangsWithoutAChange: a loop may also hang at an existing item, or where it saves its cursor.
func TestAlertOfAWatchThatHangsWithoutAChange(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestAlertOfAWatchThatHangsWithoutAChange) {
		return
	}
	for _, at := range []cache.EventKind{cache.EventPut, cache.EventCurrent} {
		opts := cache.Options{Shards: 2}
		opts.History.Retention = 10 * time.Minute
		c := cachetest.Open(t, opts)
		if _, err := c.Put(t.Context(), cache.K("a", ""), nil); err != nil {
			t.Fatal(err)
		}
		behind := func() bool {
			list, err := c.Admin().Alerts(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return slices.ContainsFunc(list, func(a cache.Alert) bool { return a.Name == "watch_behind" })
		}
		time.Sleep(9 * time.Minute) // the age of the latest write does not count
		for e, err := range c.Watch(t.Context(), cache.All(), cache.Snapshot()) {
			if err != nil {
				t.Fatal(err)
			}
			if e.Kind == at {
				time.Sleep(time.Minute)
				early := behind()
				if time.Sleep(8 * time.Minute); early || !behind() {
					t.Errorf("at %v: the alert after a minute: %v, after nine: %v", at, early, behind())
				}
				break
			}
		}
	}
}

// TestHistoryIsBounded: the changes that are kept take no more space than the option says, but all of it if one shard has them all. A
// reader that is not far behind misses none.
func TestHistoryIsBounded(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestHistoryIsBounded) {
		return
	}
	opts := cache.Options{Storage: cache.StorageOptions{MemTableBytes: 1 << 20}}
	opts.History.MaxBytes = 4 << 20
	reg := prometheus.NewRegistry()
	opts.Observe.Registerer = reg
	c := cachetest.Open(t, opts)
	f := &follower{items: map[cache.Key]cache.Item{}}
	f.until(t, c, cache.All(), current)
	start, rng := f.cursor, testkit.Rand(t)
	for i := range 300 { // 30 MB
		for j := range 10 {
			value := testkit.Bytes(rng, 10<<10)
			if _, err := c.Put(t.Context(), cache.K("ledger", fmt.Sprint(j)), value); err != nil {
				t.Fatal(err)
			}
		}
		if i < 35 { // the reader falls behind by 3.5 MB
			time.Sleep(time.Second)
			continue
		}
		f.until(t, c, cache.All(), current)
		time.Sleep(time.Second)
	}
	for _, err := range c.Watch(t.Context(), cache.All(), cache.From(start)) {
		if !errors.Is(err, cache.ErrTooOld) {
			t.Fatalf("30 MB later: %v", err)
		}
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		if family.GetName() == "cache_history_bytes" {
			if got := family.GetMetric()[0].GetGauge().GetValue(); got > 12<<20 || got < 1<<20 {
				t.Errorf("the history has %.0f bytes, want some %d", got, opts.History.MaxBytes)
			}
			return
		}
	}
	t.Error("there is no metric of the history")
}

// A watch of a quiet key misses nothing when a burst of another key overfills the history while the watch sleeps.
func TestQuietWatchesBesideAFullHistory(t *testing.T) {
	if testkit.Simulate(t, TestQuietWatchesBesideAFullHistory) {
		return
	}
	opts := cache.Options{Storage: cache.StorageOptions{MemTableBytes: 1 << 20}}
	opts.History.Retention, opts.History.MaxBytes = time.Minute, 1<<20
	c, busy := cachetest.Open(t, opts), cache.K("ledger", "busy")
	ctx, cancel := context.WithCancel(t.Context())
	var watches sync.WaitGroup
	defer watches.Wait()
	defer cancel()
	value, noise := make([]byte, 300<<10), rand.NewChaCha8([32]byte{})
	for i := range 120 {
		if i < 12 { // each watch wakes at other moments
			watches.Go(func() {
				for _, err := range c.Watch(ctx, cache.OneKey(cache.K("ledger", fmt.Sprint(i)))) {
					if err != nil && ctx.Err() == nil {
						t.Error(err)
					}
				}
			})
			new(follower).until(t, c, cache.OneKey(busy), current)
		}
		for j := 0; i%23 == 22 && j < 10; j++ {
			_, _ = noise.Read(value)
			if _, err := c.Put(ctx, busy, value); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
	}
}

// A history at its bound loses its older half, also if another watch has just begun.
func TestNewWatchCutsNoHistoryShort(t *testing.T) {
	if testkit.Simulate(t, TestNewWatchCutsNoHistoryShort) {
		return
	}
	opts := cache.Options{Storage: cache.StorageOptions{MemTableBytes: 1 << 20}}
	opts.History.MaxBytes = 2 << 20
	c, key := cachetest.Open(t, opts), cache.K("ledger", "")
	f := &follower{items: map[cache.Key]cache.Item{}}
	f.until(t, c, cache.OneKey(key), current)
	value, noise := make([]byte, 50<<10), rand.NewChaCha8([32]byte{})
	for i := range 90 {
		_, _ = noise.Read(value)
		if _, err := c.Put(t.Context(), key, value); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(time.Second); i%4 == 0 {
			new(follower).until(t, c, cache.OneKey(cache.K("ledger", fmt.Sprint(i))), current)
		}
		if i%9 == 0 {
			f.until(t, c, cache.OneKey(key), current)
		}
	}
}

// TestWatchEndsAtOnce: a watch that has read ahead reports no more of that after its context has ended or the cache was closed, since a
// slow loop would hold up the end of its program. The cursor of the last event leads to the rest.
func TestWatchEndsAtOnce(t *testing.T) {
	const items = 10
	for _, want := range []error{context.Canceled, cache.ErrClosed} {
		dir := t.TempDir()
		c := cachetest.Open(t, cache.Options{Dir: dir})
		for i := range items {
			if _, err := c.Put(t.Context(), cache.K("a", fmt.Sprint(i)), nil); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		f := &follower{items: map[cache.Key]cache.Item{}}
		var ended error
		for e, err := range c.Watch(ctx, cache.All(), cache.Snapshot()) {
			if ended = err; err != nil {
				continue
			}
			if f.apply(t, e); errors.Is(want, context.Canceled) {
				cancel()
			} else if err := c.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if len(f.items) != 1 || !errors.Is(ended, want) {
			t.Errorf("%d items and %v, want one and %v", len(f.items), ended, want)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		if f.until(t, cachetest.Open(t, cache.Options{Dir: dir}), cache.All(), current); len(f.items) != items {
			t.Errorf("%d items with the rest", len(f.items))
		}
	}
}

// A watch whose context ends tells how far it has got among the changes of other keys.
func TestCursorOfACanceledWatch(t *testing.T) {
	if testkit.Simulate(t, TestCursorOfACanceledWatch) {
		return
	}
	c, own := cachetest.Open(t, cache.Options{}), cache.K("a", "own")
	put := func(key cache.Key) {
		if _, err := c.Put(t.Context(), key, nil); err != nil {
			t.Fatal(err)
		}
	}
	for range c.Watch(t.Context(), cache.All()) { // the changes of all keys are kept from now on
		break
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	var cursors []string
	for e, err := range c.Watch(ctx, cache.OneKey(own)) {
		if cursors = append(cursors, e.Cursor()); err == nil {
			put(cache.K("a", "other"))
		}
	}
	if len(cursors) != 2 || cursors[1] == "" || cursors[1] == cursors[0] {
		t.Fatalf("the cursors of the first event and of the error: %q", cursors)
	}
	put(own)
	for e, err := range c.Watch(t.Context(), cache.OneKey(own), cache.From(cursors[1]), cache.Limit(1)) {
		if err != nil || e.Item.Key != own {
			t.Fatal(e, err)
		}
	}
}
