package kvfsm

import (
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// DigestRange is Digest for a command that removes a range.
func DigestRange(r base.Range) uint64 {
	return xxhash.Sum64(logentry.AppendKey(logentry.AppendKey(nil, r.Start), r.End))
}

// deleteRange removes all keys of a range with one entry of the store, however many there are. Their entries in the expiry
// index stay until a sweep finds them.
//
// A watched range that other shards have parts of is refused with StatusConflict. Its event would say that all keys of the range are gone,
// also those that the other shards still have, or have got since their own command. The caller deletes primary by primary then.
func (m *Machine) deleteRange(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) error {
	if found, err := m.Recall(b, cmd.Request, cmd.Digest, res); err != nil || found {
		return err
	}
	if by, blocked := m.locks.blocksRange(cmd.Range); blocked {
		res.Status, res.Owner = logentry.StatusLocked, by
		m.waiters.refused(cmd, 1, wanted{m.shard, cmd.Range, toWrite}, m.locks.byTxn[by.Txn])
		return nil
	}
	m.waiters.passed(m.shard, cmd, 1)
	watched := slices.ContainsFunc(m.history.list(), func(w WatchedRange) bool { return w.Range.Overlaps(cmd.Range) })
	if _, single := cmd.Range.SinglePrimary(); watched && !single && cmd.Request.IsZero() { // with an id the shard has all of the range
		res.Status = logentry.StatusConflict
		return nil
	}
	m.applied.Add(1)
	version := m.tick(cmd.Stamp)
	res.Version = version
	b.DeleteRange(m.shard, cmd.Range)
	m.removed.Store(uint64(version))
	m.watermark.remove(version)
	if watched {
		m.history.add(b, m.shard, &storage.Change{Kind: base.EventDeleteRange, Version: version, Key: cmd.Range.Start, End: cmd.Range.End})
	}
	if cmd.Request.IsZero() {
		return nil
	}
	return m.Remember(b, cmd.Request, cmd.Digest, version, res)
}

// blocksRange reports whether transactions have locks on keys of a range, and returns the oldest owner.
func (l *lockTable) blocksRange(r base.Range) (by logentry.Owner, blocked bool) {
	for _, t := range l.byTxn {
		if t.touches(r) && (!blocked || t.Before(by)) {
			by, blocked = t.Owner, true
		}
	}
	return by, blocked
}

// touches reports whether the transaction reads or writes keys of a range.
func (t *txnLocks) touches(r base.Range) bool {
	return slices.ContainsFunc(t.cmd.Writes, func(w base.Write) bool { return r.Contains(w.Key) }) ||
		slices.ContainsFunc(t.cmd.Reads, func(read logentry.Read) bool { return r.Contains(read.Key) }) ||
		slices.ContainsFunc(t.cmd.Ranges, func(read logentry.RangeRead) bool { return r.Overlaps(read.Range) })
}
