// Package archivequery reads archives without a node: the history of a range, and the transactions that a failover has discarded.
package archivequery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/shard"
	"github.com/distributedcache/cache/storage"
)

const (
	// maxReplayBytes bounds the items that a history keeps in memory. It allows for over a million small ones.
	maxReplayBytes = 256 << 20
	// replayItemOverhead is the approximate memory, in bytes, that an item takes in addition to its secondary and value.
	replayItemOverhead = 100
)

// errStopIteration stops a replay after yield has returned false.
var errStopIteration = errors.New("the caller has left the loop")

// HistoryQuery selects the history of a range within one primary.
type HistoryQuery struct {
	Range  base.Range
	From   base.Version // the start of the period; 0 is the earliest restorable version
	Target archiver.Target
	Keys   cryptfs.Provider
}

// History yields the items that existed at q.From, then an EventCurrent, then the later changes, until yield returns false.
// previous is the item that a change has replaced or removed, or zero.
func History(ctx context.Context, store base.ObjectStore, q HistoryQuery, yield func(e base.Event, previous base.Item) bool) error {
	restore, err := archiver.NewRestore(ctx, store, q.Target, q.Keys)
	if err != nil {
		return err
	}
	from, err := restore.Rewind(ctx, q.From)
	if err != nil {
		return err
	}
	r := rangeReplay{keys: q.Range, from: from, free: maxReplayBytes, items: map[string]storage.Record{}}
	r.yield = func(e base.Event, previous base.Item) error {
		if ctx.Err() != nil {
			return base.ContextEndedError(ctx)
		}
		if !yield(e, previous) {
			return errStopIteration
		}
		return nil
	}
	if err := r.run(ctx, restore); !errors.Is(err, errStopIteration) {
		return err
	}
	return nil
}

// rangeReplay restores one range in memory, and reports its changes after a version.
//
// The base backup may already contain some changes of the log, but none after the version from. So items is exact from that
// version on.
type rangeReplay struct {
	keys  base.Range
	from  base.Version
	yield func(e base.Event, previous base.Item) error

	items   map[string]storage.Record // by secondary
	free    int                       // what remains of maxReplayBytes
	started bool                      // the items that existed at version from have been reported

	// An event is held back until the next one shows whether its transaction continues.
	held         base.Event
	heldPrevious base.Item
}

func (r *rangeReplay) run(ctx context.Context, restore *archiver.Restore) error {
	shards := restore.Manifest.Shards
	own := shard.Of(r.keys.Start.Primary, shards)
	if err := restore.Records(ctx, own, r.store); err != nil {
		return err
	}
	for list, err := range restore.Changes(ctx) {
		if err != nil {
			return err
		}
		for i := range list {
			change, err := replication.ChangeOfItems(&list[i], own, shards)
			if err == nil && change != nil && change.Touches(r.keys) {
				err = r.apply(change)
			}
			if err != nil {
				return err
			}
		}
		if err := r.report(base.Event{}, base.Item{}); err != nil { // a segment has whole transactions
			return err
		}
	}
	return r.start()
}

// start reports the items that existed at version r.from. Only the first call has an effect.
func (r *rangeReplay) start() error {
	if r.started {
		return nil
	}
	r.started = true
	for _, secondary := range slices.Sorted(maps.Keys(r.items)) {
		key, record := r.key(secondary), r.items[secondary]
		if record.Expired(uint64(r.from)) {
			r.take(key)
			continue
		}
		if err := r.yield(base.Event{Kind: base.EventPut, Item: itemOfRecord(key, record)}, base.Item{}); err != nil {
			return err
		}
	}
	return r.yield(base.Event{Kind: base.EventCurrent, Item: base.Item{Version: r.from}}, base.Item{})
}

func (r *rangeReplay) apply(c *storage.Change) error {
	if c.Version > r.from {
		if err := r.start(); err != nil {
			return err
		}
	}
	switch c.Kind {
	case base.EventPut:
		return r.put(c)
	case base.EventDeleteRange:
		return r.removeRange(c)
	default:
		return r.remove(c.Key, c)
	}
}

func (r *rangeReplay) put(c *storage.Change) error {
	old := r.take(c.Key)
	if err := r.store(c.Key, c.Record); err != nil {
		return err
	}
	var previous base.Item
	if old.Exists() && !old.Expired(uint64(c.Version)) {
		previous = itemOfRecord(c.Key, old)
	}
	return r.report(base.Event{Kind: base.EventPut, Item: itemOfRecord(c.Key, c.Record)}, previous)
}

func (r *rangeReplay) removeRange(c *storage.Change) error {
	deleted := base.Range{Start: c.Key, End: c.End}
	var secondaries []string
	for secondary := range r.items {
		if deleted.Contains(r.key(secondary)) {
			secondaries = append(secondaries, secondary)
		}
	}
	slices.Sort(secondaries)
	for _, secondary := range secondaries {
		if err := r.remove(r.key(secondary), c); err != nil {
			return err
		}
	}
	return nil
}

// remove deletes a key and reports the removal. It reports nothing for a missing key, because the log can have a range deletion
// twice: as a feed record, and as events for watches.
func (r *rangeReplay) remove(key base.Key, cause *storage.Change) error {
	old := r.take(key)
	if !old.Exists() {
		return nil
	}
	e := base.Event{Kind: cause.Kind, Item: base.Item{Key: key, Version: cause.Version}}
	if old.Expired(uint64(cause.Version)) {
		e.Kind = base.EventExpire
	}
	if e.Kind == base.EventDeleteRange {
		e.End = base.OneKey(key).End
	}
	return r.report(e, itemOfRecord(key, old))
}

// report yields the held event, and holds the next one, which may be zero.
func (r *rangeReplay) report(next base.Event, nextPrevious base.Item) error {
	if !r.started {
		return nil
	}
	e, previous := r.held, r.heldPrevious
	r.held, r.heldPrevious = next, nextPrevious
	if e.Kind == 0 {
		return nil
	}
	e.More = e.Item.Version == next.Item.Version
	return r.yield(e, previous)
}

// store adds a copy of a record, if its key is in the range. The key must not be in r.items yet.
func (r *rangeReplay) store(key base.Key, record storage.Record) error {
	if !r.keys.Contains(key) {
		return nil
	}
	r.free -= replayItemBytes(key, record)
	if r.free < 0 {
		return fmt.Errorf("%w: the items in %v take more than %d MiB; select fewer keys", base.ErrTooLarge, r.keys, maxReplayBytes>>20)
	}
	record.Value = append([]byte{}, record.Value...)
	r.items[strings.Clone(key.Secondary)] = record
	return nil
}

// take removes the record of a key, if any, and returns it.
func (r *rangeReplay) take(key base.Key) storage.Record {
	record, found := r.items[key.Secondary]
	if found {
		r.free += replayItemBytes(key, record)
		delete(r.items, key.Secondary)
	}
	return record
}

func (r *rangeReplay) key(secondary string) base.Key { return base.K(r.keys.Start.Primary, secondary) }

func replayItemBytes(key base.Key, record storage.Record) int {
	return len(key.Secondary) + len(record.Value) + replayItemOverhead
}

// itemOfRecord returns the item of a record, with its own copy of the value.
func itemOfRecord(key base.Key, record storage.Record) base.Item {
	record.Value = append([]byte{}, record.Value...)
	return record.Item(key)
}
