package sololog

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// maxWatches bounds the range watches, because the apply loop compares each write with all of them. Further transactions that have
// scanned ranges wait for a free slot.
const maxWatches = 256

// watches let a transaction verify the ranges that it has scanned on its caller's goroutine, however long that takes. The apply loop
// then only has to know whether a write has touched them since the verification began. These range watches are unrelated to Cache.Watch.
type watches struct {
	slots chan struct{}
	open  atomic.Int64 // len(mu.all), so that the lock can be skipped while there are no watches
	mu    struct {
		sync.Mutex
		all map[*logentry.Txn]*watch
	}
}

// watch has the ranges that one transaction has scanned, by shard: disjoint and in order.
type watch struct {
	ranges  map[base.ShardID][]base.Range
	changed bool // protected by watches.mu
}

func newWatches() *watches {
	w := &watches{slots: make(chan struct{}, maxWatches)}
	w.mu.all = make(map[*logentry.Txn]*watch)
	return w
}

// begin watches the ranges that the transaction has scanned, until end is called. Every write is either noticed by the watch, or
// already visible in the store when begin returns.
func (w *watches) begin(ctx context.Context, txn *logentry.Txn) error {
	select {
	case w.slots <- struct{}{}:
	case <-ctx.Done():
		return base.ContextEndedError(ctx)
	}
	one := &watch{ranges: make(map[base.ShardID][]base.Range)}
	for i := range txn.Parts {
		part := &txn.Parts[i]
		ranges := make([]base.Range, len(part.Command.Ranges))
		for j := range ranges {
			ranges[j] = part.Command.Ranges[j].Range
		}
		if len(ranges) > 0 {
			one.ranges[part.Shard] = union(ranges)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.all[txn] = one
	w.open.Add(1)
	return nil
}

// end removes the watch of a transaction. It returns the watch, or nil if there is none, and whether the watch has noticed a change.
// The apply loop calls it when it applies the transaction, and Propose calls it if the transaction will not be applied.
func (w *watches) end(txn *logentry.Txn) (one *watch, changed bool) {
	if w.open.Load() == 0 {
		return nil, false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if one = w.mu.all[txn]; one == nil {
		return nil, false
	}
	delete(w.mu.all, txn)
	w.open.Add(-1)
	<-w.slots
	return one, one.changed
}

// union sorts ranges and merges those that overlap.
func union(ranges []base.Range) []base.Range {
	slices.SortFunc(ranges, func(a, b base.Range) int { return a.Start.Compare(b.Start) })
	all := ranges[:1]
	for _, r := range ranges[1:] {
		last := &all[len(all)-1]
		switch {
		case last.End.IsZero():
			return all
		case r.Start.Compare(last.End) > 0:
			all = append(all, r)
		case r.End.IsZero() || r.End.Compare(last.End) > 0:
			last.End = r.End
		}
	}
	return all
}

// has reports whether a key is in a watched range.
func (w *watch) has(shard base.ShardID, key base.Key) bool {
	ranges := w.ranges[shard]
	after, _ := slices.BinarySearchFunc(ranges, key, func(r base.Range, key base.Key) int {
		if r.Start.Compare(key) <= 0 {
			return -1
		}
		return 1
	})
	return after > 0 && ranges[after-1].Contains(key)
}

// touches reports whether an applied transaction has changed a watched range. Of a sweep, only evictions count, because the other keys
// that it deletes had already expired.
func (w *watch) touches(txn *logentry.Txn) bool {
	if txn.Result.Status != logentry.StatusApplied || txn.Result.Replayed {
		return false
	}
	for i := range txn.Parts {
		part := &txn.Parts[i]
		if removed := part.Command.Range; part.Command.Step.Kind.DeletesRange() && slices.ContainsFunc(w.ranges[part.Shard], removed.Overlaps) {
			return true
		}
		for _, e := range part.Command.Sweep.Expired {
			if e.At == 0 && w.has(part.Shard, e.Key) {
				return true
			}
		}
		found := part.Result.Versions
		if len(txn.Parts) == 1 {
			found = txn.Result.Versions
		}
		for j := range part.Command.Writes {
			one := &part.Command.Writes[j]
			deletes := one.Kind == base.WriteDelete && (found[j] != 0 || part.Command.Transient)
			if (one.Stores() || deletes) && w.has(part.Shard, one.Key) {
				return true
			}
		}
	}
	return false
}

// note marks the watches that any of the transactions touches. Their writes are visible in the store.
func (w *watches) note(txns func(func(*logentry.Txn) bool)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, one := range w.mu.all {
		if one.changed {
			continue
		}
		for txn := range txns {
			if one.touches(txn) {
				one.changed = true
				break
			}
		}
	}
}
