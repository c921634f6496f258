package kvfsm

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// applyStep applies a command that has a Step, such as one phase of a two-phase commit.
//
// The commit point is the StepDecide that the anchor accepts while all other shards are prepared. Before a transaction can be
// aborted, that decision must be made impossible. The coordinator does so by never sending it. Other nodes send StepExpire,
// which moves the anchor's clock past the deadline, so that a late StepDecide is refused.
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
			return m.commitPrepared(b, t, cmd, res)
		}
	case logentry.StepAbort:
		if t := m.locks.byTxn[cmd.Step.Txn]; t != nil {
			m.release(b, t, Decision{})
		}
	case logentry.StepExpire:
		return m.expire(b, cmd, res)
	case logentry.StepDropRecords:
		m.dropRecords(b, cmd)
	case logentry.StepKeep, logentry.StepKeepPrevious:
		m.keep(b, cmd, res)
	case logentry.StepKeepKeys:
		m.keepKeys(b, cmd, res)
	case logentry.StepDeleteRange, logentry.StepClear:
		return m.deleteRange(b, cmd, res)
	case logentry.StepPolicy:
		res.Version = m.tick(cmd.Stamp)
		m.addFeedRecord(b, res.Version, FeedRecord{Kind: FeedPolicy, Policy: cmd.Policy})
	default:
		return fmt.Errorf("%w: unknown step %d", base.ErrCorrupt, cmd.Step.Kind)
	}
	return nil
}

// pastDeadline reports whether the command's deadline has passed, by its timestamp or by the shard's clock, which never goes back.
func (m *Machine) pastDeadline(cmd *logentry.Command) bool {
	return max(m.Clock(), cmd.Stamp) > cmd.Step.Deadline
}

// tick advances the clock and returns the new version, without writing anything.
func (m *Machine) tick(stamp base.Version) base.Version {
	version := m.Next(stamp)
	m.clock.Store(uint64(version))
	return version
}

// canAccept reports whether the shard can prepare or decide a transaction: no lock conflicts with it, and its checks pass.
// Otherwise res has the reason.
func (m *Machine) canAccept(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) (bool, error) {
	if found, err := m.Recall(b, cmd.Request, cmd.Digest, res); err != nil || found {
		return false, err
	}
	if m.pastDeadline(cmd) || m.locks.byTxn[cmd.Step.Txn] != nil {
		res.Status, res.Version = logentry.StatusExpired, max(m.Clock(), cmd.Stamp) // lets the coordinator choose a later deadline
		m.recordWaiterAfterGivingWay(cmd)
		return false, nil
	}
	if m.locked(cmd, res) {
		if cmd.Step.Kind != logentry.StepPrepare || !m.locks.byTxn[res.Owner.Txn].isClaim() {
			return false, nil
		}
		// The key may be claimed without interruption. An Update whose reads have already changed would wait for nothing, so it
		// gets a conflict instead. That counts as an attempt, and brings it closer to a claim of its own.
		changed, err := m.checkReads(b, cmd, res)
		if changed {
			res.Owner, res.Version = logentry.Owner{}, 0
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
	cmd, err := m.narrowSharedAdds(b, cmd)
	if err != nil {
		return err
	}
	if takes, err := m.canAccept(b, cmd, res); err != nil || !takes {
		return err
	}
	res.Version = m.tick(cmd.Stamp)
	if cmd.Hot && cmd.Step.At > res.Version {
		res.Version = m.tick(cmd.Step.At)
	}
	if cmd.Probe {
		return nil
	}
	m.reportShared(cmd, res)
	held := *cmd
	held.Step.At, held.Claim = res.Version, base.RequestID{}
	if err := m.settleAll(b, &held, res); err != nil {
		return err
	}
	buf := held.Append(make([]byte, 0, 256))
	own, err := logentry.DecodeCommand(buf) // a deep copy, because cmd aliases the caller's memory
	if err != nil {
		return err
	}
	b.Set(m.shard, storage.KindTxn, preparedKey(cmd.Step.Txn), buf)
	m.locks.add(own)
	return nil
}

// locked reports whether the locks of a transaction conflict with a command, and if so sets res. It also updates the waiters.
func (m *Machine) locked(cmd *logentry.Command, res *logentry.Result) bool {
	size := sizeOf(cmd, len(cmd.Writes))
	by, blocked := m.locks.blocks(cmd)
	if blocked {
		m.locks.byTxn[by.Txn].refuse(res)
		m.recordWaiter(cmd, size, m.locks.byTxn[by.Txn])
	} else {
		m.waiters.passed(m.shard, cmd, size)
	}
	return blocked
}

func (m *Machine) decide(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) error {
	if _, err := m.canAccept(b, cmd, res); err != nil || res.Replayed || res.Status > logentry.StatusMismatch {
		return err
	}
	if len(cmd.Shared) > 0 {
		m.sumShared(cmd, res)
	}
	if res.Status != logentry.StatusApplied {
		return nil
	}
	version := max(m.Next(cmd.Stamp), cmd.Step.At)
	if err := m.Write(b, cmd, version, res); err != nil {
		return err
	}
	d := CommitRecord{Txn: cmd.Step.Txn, At: version, Shards: cmd.Step.Shards, Verdict: cmd.Verdict(res)}
	b.Set(m.shard, storage.KindTxn, outcomeKey(cmd.Step.Txn), d.append(nil))
	m.records.add(&d)
	switch {
	case cmd.Request.IsZero():
		return nil
	case d.Verdict != nil:
		return m.Remember(b, cmd.Request, cmd.Digest, cmd.Home, version, &d.Verdict.Outcome)
	}
	return m.Remember(b, cmd.Request, cmd.Digest, cmd.Home, version, cmd.Outcome(res))
}

// refuse ends a transaction whose condition has failed. It remembers the failure under the request ID, so that every other
// attempt at the request gets the same result.
func (m *Machine) refuse(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) error {
	if found, err := m.recall(b, cmd.Request, cmd.Digest, cmd.Step.Txn, res); err != nil || found {
		return err
	}
	if err := m.checkConditions(b, cmd, res); err != nil {
		return err
	}
	res.Status = logentry.StatusMismatch
	if cmd.Request.IsZero() {
		return nil
	}
	return m.Remember(b, cmd.Request, cmd.Digest, cmd.Home, m.tick(cmd.Stamp), cmd.Outcome(res))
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
	if !m.pastDeadline(cmd) {
		res.Status = logentry.StatusPending
		return nil
	}
	m.tick(cmd.Stamp)
	if t := m.locks.byTxn[cmd.Step.Txn]; t != nil {
		m.release(b, t, Decision{})
	}
	res.Status = logentry.StatusExpired
	return nil
}

// release deletes the prepared command of a transaction and releases its locks.
func (m *Machine) release(b *storage.Batch, t *txnLocks, d Decision) {
	t.outcome.Store(&d)
	b.Unset(m.shard, storage.KindTxn, preparedKey(t.Txn))
	m.locks.drop(t)
}

// endClaim releases the locks of a StepLockReads, see Command.Claim.
func (m *Machine) endClaim(b *storage.Batch, claim base.RequestID) {
	if t := m.locks.byTxn[claim]; t != nil && t.cmd.Step.Kind == logentry.StepLockReads {
		m.release(b, t, Decision{})
	}
}

// commitPrepared commits the prepared writes of a transaction. The commit version is at least the version that the prepare
// returned, so it is higher than the versions of the locked keys. Other keys may have higher versions.
func (m *Machine) commitPrepared(b *storage.Batch, t *txnLocks, commit *logentry.Command, res *logentry.Result) error {
	at := commit.Step.At
	if at < t.cmd.Step.At {
		return fmt.Errorf("%w: shard %d: transaction decided at %d, prepared at %d", base.ErrCorrupt, m.shard, at, t.cmd.Step.At)
	}
	if now := m.Clock(); at > now {
		m.clock.Store(uint64(at))
	} else {
		m.watermark.recordLateCommit(at, m.tick(0))
	}
	res.Version = at
	m.applyGuards(b, t.cmd)
	if err := m.applySite(b, t.cmd); err != nil {
		return err
	}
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
				m.recordChange(b, storage.Change{Kind: base.EventDelete, Version: at, Key: w.Key, Previous: m.previous(b, w.Key)})
				m.remove(b, w.Key, head.Version, m.Clock())
				m.noteDeletion(w)
			} else if t.cmd.Transient {
				m.notePutKey(b, w.Key, at)
			}
		case base.WriteAdd: // a shared add; any other add became a put when it was prepared
			if err := m.commitShared(b, w, commit); err != nil {
				return err
			}
		case base.WriteCheck:
		}
	}
	if holdsRequest(t.cmd) {
		if err := m.commitRequest(b, t.cmd, commit); err != nil {
			return err
		}
	}
	m.release(b, t, Decision{At: at, Verdict: commit.CommitVerdict()})
	return nil
}
