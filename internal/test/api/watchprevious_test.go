package api_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// untilCurrent returns the events of a watch before the first EventCurrent, and the cursor of that.
func untilCurrent(ctx context.Context, w cache.Watcher, r cache.Range, opts ...cache.ReadOption) (events []cache.Event, cursor string, _ error) {
	for e, err := range w.Watch(ctx, r, opts...) {
		if err != nil || current(e) {
			return events, e.Cursor(), err
		}
		events = append(events, e)
	}
	return events, "", nil
}

func TestPreviousValuesChain(t *testing.T) {
	onEachTopology(t, func(t *testing.T, c *cache.Cache) {
		ctx, r, key := t.Context(), cache.PrimaryPrefix("k"), cache.K("k", "")
		_, plain, err := untilCurrent(ctx, c, r)
		check(err)
		must(c.Put(ctx, key, []byte("1")))
		if _, _, err := untilCurrent(ctx, c, r, cache.WithPrevious(), cache.From(plain)); !errors.Is(err, cache.ErrTooOld) {
			t.Errorf("a cursor from before previous values were recorded: %v", err)
		}
		_, cursor, err := untilCurrent(ctx, c, r, cache.WithPrevious())
		check(err)
		spread := func(op cache.Op) { // over several groups, if there are any
			ops := []cache.Op{op}
			for n := range 8 {
				ops = append(ops, cache.PutOp(cache.K(fmt.Sprint("other", n), ""), nil))
			}
			must(c.MultiPut(ctx, ops))
		}
		spread(cache.AddOp(key, 2))
		must(c.Touch(ctx, key, cache.TTL(time.Hour)))
		spread(cache.DeleteOp(key))
		must(c.Put(ctx, key, []byte("4"), cache.ExpiresAt(time.Now().Add(-time.Second))))
		must(c.Put(ctx, key, []byte("5"), cache.TTL(time.Second)))
		time.Sleep(time.Minute)
		spread(cache.PutOp(key, []byte("6")))
		must(c.Delete(ctx, key))

		want := []string{"put 1>3", "put 3>3", "delete 3>", "put >4", "put 4>5", "expire 5>", "put >6", "delete 6>"}
		events, _, err := untilCurrent(ctx, c, r, cache.WithPrevious(), cache.From(cursor))
		var got []string
		for i, e := range events {
			got = append(got, fmt.Sprintf("%v %s>%s", e.Kind, e.Previous.Value, e.Item.Value))
			if i > 0 && events[i-1].Kind == cache.EventPut && fmt.Sprint(e.Previous) != fmt.Sprint(events[i-1].Item) {
				t.Errorf("%+v follows %+v", e, events[i-1])
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("the events are %q, want %q: %v", got, want, err)
		}
		for _, opts := range [][]cache.ReadOption{nil, {cache.WithPrevious(), cache.KeysOnly()}} {
			events, _, err := untilCurrent(ctx, c, r, append(opts, cache.From(cursor))...)
			if err != nil || events[0].Previous.Value != nil || events[0].Previous.Exists() != (opts != nil) {
				t.Errorf("with %d options, the events are %+v: %v", len(opts), events, err)
			}
		}
	})
}

func TestTablesDecodePreviousValuesOfEvictedRows(t *testing.T) {
	if testkit.Simulate(t, TestTablesDecodePreviousValuesOfEvictedRows) {
		return
	}
	c, ctx := cachetest.Open(t, cache.Options{Shards: 1, Eviction: []cache.EvictionRule{{Prefix: "person/", MaxBytes: 2000}}}), testkit.Context(t)
	people := peopleIn(c, byAge)
	fill := true
	for e, err := range people.Watch(ctx, cache.All(), cache.WithPrevious()) {
		check(err)
		if fill {
			putPeople(c, people, 0, 200)
			fill = false
		}
		if e.Kind == cache.EventExpire {
			if personKey(e.PreviousValue.Age) != e.Item.Key || e.PreviousValue.City != "Oslo" {
				t.Errorf("the eviction is %+v", e)
			}
			return
		}
	}
}

func TestWithPreviousNeedsAWatchAndAFinalizedUpgrade(t *testing.T) {
	c, ctx := openUnguarded(t, cache.LimitOptions{}), t.Context()
	for _, err := range []error{second(c.Get(ctx, personKey(1), cache.WithPrevious())), drain(c.RangeScan(ctx, cache.All(), cache.WithPrevious()))} {
		if !errors.Is(err, cache.ErrInvalid) {
			t.Errorf("a read with the option: %v", err)
		}
	}
	if _, _, err := untilCurrent(ctx, c, cache.All(), cache.WithPrevious()); !errors.Is(err, cache.ErrUnavailable) {
		t.Errorf("a watch before finalization: %v", err)
	}
}
