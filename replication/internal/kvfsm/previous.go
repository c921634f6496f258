package kvfsm

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// For a watched range with Previous set, the history also stores the record that each put or removal has replaced. Such a range
// also serves watches that do not ask for previous records. Adds in the range are never shared adds, because those commit out of
// order, so the stored record would not be their true predecessor.

// recordsPrevious reports whether a range with Previous set contains the key.
func (h *history) recordsPrevious(key base.Key) bool {
	return slices.ContainsFunc(h.list(), func(w WatchedRange) bool { return w.Previous && w.Range.Contains(key) })
}

// previous returns the stored record of a key, even if it has expired, or nil if the history does not need it. It also returns nil
// for a corrupt record, so that the key can still be overwritten and deleted.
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

// HasSharedAdds reports whether a prepared transaction has a shared add in a range. That change will have no previous record.
func (m *Machine) HasSharedAdds(r base.Range) bool {
	inRange := func(add logentry.SharedAdd) bool { return r.Contains(add.Key) }
	for _, t := range m.WriteLocks() {
		if slices.ContainsFunc(t.locks.cmd.Shared, inRange) {
			return true
		}
	}
	return false
}
