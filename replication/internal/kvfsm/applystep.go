package kvfsm

import (
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// applyStep runs a command that is part of a transaction over several shards.
//
// The commit point is the StepDecide that the anchor accepts while all other shards are prepared. To
// abort a transaction, that has to be made impossible first: its coordinator does so by never sending
// it, other nodes by StepExpire, which moves the clock of the anchor past the deadline, so that a late
// StepDecide is refused.
func (m *Machine) applyStep(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) error {
	switch cmd.Step.Kind {
	case logentry.StepPrepare, logentry.StepLockReads:
		return m.prepare(b, cmd, res)
	case logentry.StepDecide:
		return m.decide(b, cmd, res)
	case logentry.StepRefuse:
		return m.refuse(b, cmd, res)
	case logentry.StepCommit:
		if t := m.locks.byTxn[cmd.Step.Txn]; t != nil {
			return m.resolve(b, t, cmd.Step.At, res)
		}
	case logentry.StepAbort:
		if t := m.locks.byTxn[cmd.Step.Txn]; t != nil {
			m.release(b, t, 0)
		}
	case logentry.StepExpire:
		return m.expire(b, cmd, res)
	case logentry.StepDropRecords:
		for _, txn := range cmd.DropRecords {
			b.Unset(m.shard, storage.KindTxn, outcomeKey(txn))
		}
		m.records.remove(cmd.DropRecords)
	case logentry.StepKeep:
		m.keep(b, cmd, res)
	case logentry.StepDeleteRange:
		return m.deleteRange(b, cmd, res)
	default:
		return fmt.Errorf("%w: unknown step %d", base.ErrCorrupt, cmd.Step.Kind)
	}
	return nil
}

// late reports whether the deadline is over by the clock of the shard, which never goes back.
func (m *Machine) late(cmd *logentry.Command) bool {
	return max(m.Clock(), cmd.Stamp) > cmd.Step.Deadline
}

// tick assigns a version without a write.
func (m *Machine) tick(stamp base.Version) base.Version {
	version := m.Next(stamp)
	m.clock.Store(uint64(version))
	return version
}

// takes reports whether the shard can prepare or decide a transaction: no lock conflicts, and its checks
// pass. Otherwise the result has the reason.
func (m *Machine) takes(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) (bool, error) {
	if found, err := m.Recall(b, cmd.Request, cmd.Digest, res); err != nil || found {
		return false, err
	}
	if m.late(cmd) || m.locks.byTxn[cmd.Step.Txn] != nil {
		res.Status, res.Version = logentry.StatusExpired, max(m.Clock(), cmd.Stamp) // for a later deadline
		m.waitsAfterGivingWay(cmd)
		return false, nil
	}
	if m.locked(cmd, res) {
		if cmd.Step.Kind != logentry.StepPrepare || !m.locks.byTxn[res.Owner.Txn].isClaim() {
			return false, nil
		}
		// Claims may never pause. An Update that would wait in vain counts an attempt instead, towards a claim of its own.
		changed, err := m.checkReads(b, cmd, res)
		if changed {
			res.Owner = logentry.Owner{}
		}
		return false, err
	}
	if cmd.Step.Kind == logentry.StepLockReads {
		return true, nil
	}
	err := m.Check(b, cmd, res)
	return res.Status == logentry.StatusApplied, err
}

func (m *Machine) prepare(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) error {
	if takes, err := m.takes(b, cmd, res); err != nil || !takes {
		return err
	}
	res.Version = m.tick(cmd.Stamp)
	held := *cmd
	held.Step.At, held.Claim = res.Version, base.RequestID{}
	if err := m.settleAll(b, &held, res); err != nil {
		return err
	}
	buf := held.Append(make([]byte, 0, 256))
	own, err := logentry.DecodeCommand(buf) // the caller's memory is not ours to keep
	if err != nil {
		return err
	}
	b.Set(m.shard, storage.KindTxn, preparedKey(cmd.Step.Txn), buf)
	m.locks.add(own)
	return nil
}

// locked sets the result of a command that conflicts with the locks of a transaction.
func (m *Machine) locked(cmd *logentry.Command, res *logentry.Result) bool {
	size := sizeOf(cmd, len(cmd.Writes))
	by, blocked := m.locks.blocks(cmd)
	if blocked {
		res.Status, res.Owner = logentry.StatusLocked, by
		m.waits(cmd, size, m.locks.byTxn[by.Txn])
	} else {
		m.waiters.passed(m.shard, cmd, size)
	}
	return blocked
}

func (m *Machine) decide(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) error {
	if takes, err := m.takes(b, cmd, res); err != nil || !takes {
		return err
	}
	version := max(m.Next(cmd.Stamp), cmd.Step.At)
	if err := m.Write(b, cmd, version, res); err != nil {
		return err
	}
	d := CommitRecord{At: version, Shards: cmd.Step.Shards}
	b.Set(m.shard, storage.KindTxn, outcomeKey(cmd.Step.Txn), d.append(nil))
	m.records.add(cmd.Step.Txn)
	if cmd.Request.IsZero() {
		return nil
	}
	return m.Remember(b, cmd.Request, cmd.Digest, version, outcomeOf(cmd, res))
}

// refuse ends a transaction of which a condition did not hold, and remembers that: any
// other attempt at the request ends so from then on.
func (m *Machine) refuse(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) error {
	if found, err := m.Recall(b, cmd.Request, cmd.Digest, res); err != nil || found {
		return err
	}
	if err := m.checkConditions(b, cmd, res); err != nil {
		return err
	}
	res.Status = logentry.StatusMismatch
	if cmd.Request.IsZero() {
		return nil
	}
	return m.Remember(b, cmd.Request, cmd.Digest, m.tick(cmd.Stamp), outcomeOf(cmd, res))
}

// outcomeOf returns the result of a request: that of the anchor's part, with what the coordinator has
// collected from the other shards.
func outcomeOf(cmd *logentry.Command, part *logentry.Result) *logentry.Result {
	known := &cmd.Step.Outcome
	whole := &logentry.Result{Status: part.Status, Version: part.Version, Versions: slices.Clone(known.Versions), Failed: slices.Clone(known.Failed)}
	if len(part.Sums)+len(known.Sums) > 0 {
		whole.Sums = make([]logentry.Sum, len(whole.Versions))
		copy(whole.Sums, known.Sums)
	}
	for i, v := range whole.Versions {
		if v == base.PendingVersion {
			whole.Versions[i] = part.Version
		}
	}
	for i, at := range cmd.Positions {
		whole.Versions[at] = part.Versions[i]
		if i < len(part.Sums) {
			whole.Sums[at] = part.Sums[i]
		}
	}
	for _, i := range part.Failed {
		whole.Failed = append(whole.Failed, cmd.Positions[i])
	}
	slices.Sort(whole.Failed)
	return whole
}

func (m *Machine) expire(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) error {
	buf, found, err := b.Value(m.shard, storage.KindTxn, outcomeKey(cmd.Step.Txn))
	if err != nil {
		return err
	}
	if found {
		d, err := decodeCommitRecord(cmd.Step.Txn, buf)
		if err != nil {
			return err
		}
		res.Version = d.At
		return nil
	}
	if !m.late(cmd) {
		res.Status = logentry.StatusPending
		return nil
	}
	m.tick(cmd.Stamp)
	if t := m.locks.byTxn[cmd.Step.Txn]; t != nil {
		m.release(b, t, 0)
	}
	res.Status = logentry.StatusExpired
	return nil
}

// release deletes the prepared command of a transaction and releases its locks. at is its version, 0 if it has not committed.
func (m *Machine) release(b *storage.Batch, t *txnLocks, at base.Version) {
	t.outcome.Store(&at)
	b.Unset(m.shard, storage.KindTxn, preparedKey(t.Txn))
	m.locks.drop(t)
}

// endClaim releases the locks of a StepLockReads, see Command.Claim.
func (m *Machine) endClaim(b *storage.Batch, claim base.RequestID) {
	if t := m.locks.byTxn[claim]; t != nil && t.cmd.Step.Kind == logentry.StepLockReads {
		m.release(b, t, 0)
	}
}

// resolve applies the prepared writes of a transaction. Its version is at least the one that the prepare
// returned, so it is newer than those of the locked keys; other keys may have newer ones.
func (m *Machine) resolve(b *storage.Batch, t *txnLocks, at base.Version, res *logentry.Result) error {
	if at < t.cmd.Step.At {
		return fmt.Errorf("%w: shard %d: transaction decided at %d, prepared at %d", base.ErrCorrupt, m.shard, at, t.cmd.Step.At)
	}
	if now := m.Clock(); at > now {
		m.clock.Store(uint64(at))
	} else {
		m.watermark.lag(at, m.tick(0))
	}
	res.Version = at
	for i := range t.cmd.Writes {
		w := &t.cmd.Writes[i]
		switch w.Kind {
		case base.WritePut:
			m.put(b, w, at)
		case base.WriteDelete:
			head, err := b.Head(m.shard, w.Key)
			if err != nil {
				return err
			}
			if head.Version != 0 {
				m.remove(b, w.Key, head.Version, m.Clock())
				m.note(b, storage.Change{Kind: base.EventDelete, Version: at, Key: w.Key})
			}
		case base.WriteCheck:
		}
	}
	m.release(b, t, at)
	return nil
}
