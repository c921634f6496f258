package kvfsm

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// A watched range with Previous has the history record what each put and each removal of a key has replaced. It also serves the
// watches that do not ask for that. Adds in such a range are not shared, because shared ones commit out of order: the stored
// record would not be the one that precedes them.

// recordsPrevious reports whether a range with Previous has the key.
func (h *history) recordsPrevious(key base.Key) bool {
	return slices.ContainsFunc(h.list(), func(w WatchedRange) bool { return w.Previous && w.Range.Contains(key) })
}

// previous returns the record that a key has, even if it has expired, or nil if the history does not need it. It also returns nil
// for a damaged record, so that the key can still be overwritten and deleted.
func (m *Machine) previous(b *storage.Batch, key base.Key) *storage.Record {
	if !m.history.recordsPrevious(key) {
		return nil
	}
	record, err := b.Get(m.shard, key)
	if err != nil {
		return nil
	}
	return &record
}

// HasSharedAdds reports whether a prepared transaction shares an add in a range. Its change will have no previous record.
func (m *Machine) HasSharedAdds(r base.Range) bool {
	inRange := func(add logentry.SharedAdd) bool { return r.Contains(add.Key) }
	for _, t := range m.WriteLocks() {
		if slices.ContainsFunc(t.locks.cmd.Shared, inRange) {
			return true
		}
	}
	return false
}
