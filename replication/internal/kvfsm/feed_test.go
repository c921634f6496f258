package kvfsm

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

func feedSamples() map[string]FeedRecord {
	result := &logentry.Remembered{Sequence: 3, Digest: 4, At: 9, Result: logentry.Result{Version: 7, Versions: []base.Version{7}}}
	return map[string]FeedRecord{
		"request":          {Kind: FeedRequest, Shard: 200, Request: base.RequestID{1, 2}, Result: result},
		"forget":           {Kind: FeedForget, Shard: 1, ForgetTo: 5},
		"forget_generated": {Kind: FeedForgetGenerated, Shard: 1, ForgetTo: 5},
		"clear":            {Kind: FeedClear, Shard: 2, Range: base.PrimaryPrefix("page/")},
		"policy":           {Kind: FeedPolicy, Policy: []byte("roles")},
	}
}

func TestFeedRecordGolden(t *testing.T) {
	for name, record := range feedSamples() {
		c := record.Change(7)
		testkit.Golden(t, "feed_"+name, append(logentry.AppendKey(nil, c.Key), c.Record.Value...))
		if got, err := DecodeFeedRecord(&c, 256); err != nil || !reflect.DeepEqual(got, record) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
		if !base.Feed().Contains(c.Key) || base.WithoutFeedRecords(base.All()).Contains(c.Key) {
			t.Errorf("%s has the key %v", name, c.Key)
		}
	}
	for _, record := range []FeedRecord{{Kind: FeedForgetGenerated + 1}, {Kind: FeedForget, Shard: 256}} {
		c := record.Change(7)
		if _, err := DecodeFeedRecord(&c, 256); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("%+v: %v", record, err)
		}
	}
}

func FuzzFeedRecord(f *testing.F) {
	for _, record := range feedSamples() {
		c := record.Change(7)
		f.Add(c.Key.Secondary, c.Record.Value)
	}
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		record, err := DecodeFeedRecord(&storage.Change{Key: base.Key{Secondary: key}, Record: storage.Record{Value: value}}, 256)
		if err != nil {
			return
		}
		c := record.Change(7)
		if again, err := DecodeFeedRecord(&c, 256); err != nil || !reflect.DeepEqual(again, record) {
			t.Errorf("%+v became %+v: %v", record, again, err)
		}
	})
}

// changesAfter returns the history after a version, split into events and records of the feed.
func (b *bench) changesAfter(after base.Version) (events, records []storage.Change) {
	b.t.Helper()
	list, _, err := b.store.Changes(nil, storage.ChangeRequest{Shard: 1, After: base.Position{Version: after}, To: 1 << 50})
	if err != nil {
		b.t.Fatal(err)
	}
	for _, c := range list {
		if base.IsFeedRecord(c.Kind, c.Key) {
			records = append(records, c)
		} else {
			events = append(events, c)
		}
	}
	return events, records
}

// TestFeedHasARequestAtItsCommitVersion uses a prepare that holds nothing but the request ID.
func TestFeedHasARequestAtItsCommitVersion(t *testing.T) {
	b := newBench(t)
	b.do(logentry.StatusApplied, keepCmd(90, 1000, base.Feed()))
	prepare := prepareCmd(100, 1)
	prepare.Hot = true
	prepare.Request = base.RequestID{7}
	b.do(logentry.StatusApplied, prepare)
	b.do(logentry.StatusApplied, cmd(150, put("other", "")))
	if got := b.m.Resolved(); got != 99 {
		t.Errorf("resolved up to %d while a request ID is prepared at 100", got)
	}
	commit := logentry.Commit(prepare.Step.Owner, 120, &logentry.Verdict{Outcome: logentry.Result{Version: 120}})
	b.do(logentry.StatusApplied, &commit)
	if _, records := b.changesAfter(0); len(records) != 1 || records[0].Version != 120 {
		t.Errorf("the feed has %+v, want one record at version 120", records)
	}
}

func TestFeedAndWatchesDoNotServeEachOther(t *testing.T) {
	for _, pair := range [][2]base.Range{{base.Feed(), base.Primary("a")}, {base.All(), base.Feed()}} {
		b := newBench(t)
		b.do(logentry.StatusApplied, keepCmd(100, 1000, pair[0]))
		b.do(logentry.StatusApplied, keepCmd(200, 1000, pair[1]))
		b.reopen()
		if since, _, _ := b.m.KeptSince(pair[1]); since != 200 {
			t.Errorf("%v is kept since %d, want 200", pair[1], since)
		}
	}
}

// TestClearReportsExactlyTheWatchedKeys deletes small and large primaries under overlapping watches.
func TestClearReportsExactlyTheWatchedKeys(t *testing.T) {
	b, rng := newBench(t), testkit.Rand(t)
	key := func(p, s int) base.Key { return base.K(fmt.Sprintf("p%03d", p), fmt.Sprintf("%03d", s)) }
	deleted := base.Range{Start: key(2, 5), End: key(198, 5)}
	watched := []base.Range{{Start: key(0, 0), End: key(90, 9)}, {Start: key(50, 3), End: key(120, 280)}, {Start: key(140, 1)}, base.OneKey(key(130, 0))}
	unreported := map[base.Key]bool{}
	var writes []base.Write
	for p := range 200 {
		for s := range []int{1, 1, 20, 20, maxListedKeys, maxListedKeys + 40}[rng.IntN(6)] {
			writes = append(writes, base.Write{Key: key(p, s)})
			for _, r := range watched {
				if r.Contains(key(p, s)) && deleted.Contains(key(p, s)) {
					unreported[key(p, s)] = true
				}
			}
		}
	}
	b.apply(cmd(100, writes...))
	for _, r := range append(watched, base.Feed()) {
		b.apply(keepCmd(100, 1000, r))
	}
	commands := 0
	for rest := deleted; !rest.Start.IsZero(); {
		if _, single := rest.SinglePrimary(); !single { // else the feed reads the event
			commands++
		}
		rest.Start = b.apply(&logentry.Command{Step: logentry.Step{Kind: logentry.StepClear}, Range: rest})[0].Resume
		if rest.Start.Secondary != "" {
			t.Fatalf("a command ends inside a primary, at %v", rest.Start)
		}
	}
	events, records := b.changesAfter(0)
	for _, c := range events {
		before := len(unreported)
		if r := (base.Range{Start: c.Key, End: c.End}); c.Kind == base.EventDelete {
			delete(unreported, c.Key)
		} else if _, single := r.SinglePrimary(); single && deleted.Covers(r) {
			maps.DeleteFunc(unreported, func(k base.Key, _ bool) bool { return r.Contains(k) })
		}
		if len(unreported) == before {
			t.Fatalf("a wrong or needless event: %+v", c)
		}
	}
	if len(unreported) > 0 || commands < 2 || len(records) != commands {
		t.Errorf("%d keys have no event; %d commands left %d records", len(unreported), commands, len(records))
	}
	for _, w := range writes {
		if head, err := b.space().Head(w.Key); err != nil || head.Exists() == deleted.Contains(w.Key) {
			t.Fatalf("%v: %+v, %v", w.Key, head, err)
		}
	}
}
