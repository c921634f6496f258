package logentry

import (
	"bytes"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// StepKind says which part of a transaction over several shards a command is.
type StepKind uint8

// The steps of a transaction. Their numbers are part of the format.
const (
	// StepNone: the command is a whole by itself.
	StepNone StepKind = iota
	// StepPrepare, on all shards but the anchor, checks the command and locks the keys that
	// it reads and writes until the transaction is resolved. The result has the least
	// version that it can get here.
	StepPrepare
	_ // was the decision of an anchor that had prepared its own part
	// StepCommit applies the prepared writes of the transaction with version At, and releases
	// its locks.
	StepCommit
	// StepAbort drops the prepared writes of the transaction and releases its locks.
	StepAbort
	// StepExpire, on the anchor, ends a transaction that is past its deadline.
	// The result is StatusApplied with its version if it was applied,
	// StatusPending if it may still be, StatusExpired if it never will.
	StepExpire
	// StepDropRecords, on an anchor, drops the commit records of the transactions in
	// DropRecords, once every participant has committed.
	StepDropRecords
	// StepLockReads is StepPrepare of a transaction that never commits, without the check: the current state of its keys and ranges
	// stays locked until StepAbort, or until a command names it as its Claim. Its writes are checks, which lock their keys exclusively.
	StepLockReads
	// StepDecide, on the anchor, checks the command as StepPrepare does, and applies
	// it if it passes, with a version of at least At. That commits the transaction, as all
	// other participants are prepared, and the anchor writes its commit record. Outcome is
	// the result that is stored for repetitions of the request, without the version and
	// the anchor's own writes.
	StepDecide
	// StepRefuse, on the anchor, ends a transaction with a failed condition, on any shard.
	// Outcome is as for StepDecide.
	StepRefuse
	// StepSeal ends the service of a raft group: it gives up its shards. At is the number of the
	// regrouping that they are for.
	StepSeal
	// StepUnseal has a group serve again after the regrouping At was given up. A StepSeal of that regrouping
	// that comes later has no effect.
	StepUnseal
	// StepTake gives Shards to a group that has none. At is the newest version that any of their
	// former groups has given out, 0 if the cluster is being founded.
	StepTake
	// StepKeep has the history of the shard keep the changes in Command.Range until At.
	StepKeep
	// StepDeleteRange removes all keys in Command.Range.
	StepDeleteRange
	// StepClear replaces StepDeleteRange once the upgrade from 0.2.0 is finalized. It also accepts a watched range of several
	// primaries, and may then stop early, see Result.Resume. If At is set and the clock is past it, the result is StatusExpired.
	StepClear
	// StepPolicy adds Command.Policy to the feed of the archiver. It needs the same format.
	StepPolicy
	// StepKeepKeys is StepKeep for only the keys of puts, see base.WriteMark. It needs a command of version 6.
	StepKeepKeys
	// StepKeepPrevious is StepKeep that also records what each change has replaced. It needs a command of version 7.
	StepKeepPrevious

	lastStep = StepKeepPrevious
)

// Regroups reports whether a step changes which shards a raft group has. Such a command is alone in
// its entry, and belongs to no shard.
func (k StepKind) Regroups() bool { return k >= StepSeal && k <= StepTake }

// hasRange reports whether a command with the step has a Range.
func (k StepKind) hasRange() bool { return k.KeepsHistory() || k.DeletesRange() }

// KeepsHistory reports whether a command with the step has the history record its Range.
func (k StepKind) KeepsHistory() bool {
	return k == StepKeep || k == StepKeepKeys || k == StepKeepPrevious
}

// DeletesRange reports whether a command with the step deletes keys of its Range.
func (k StepKind) DeletesRange() bool { return k == StepDeleteRange || k == StepClear }

// Releases reports whether a step releases locks. It writes little, and refusing it
// would help no caller.
func (k StepKind) Releases() bool { return k != StepNone && k != StepPrepare && k != StepLockReads }

const retiredStep = StepPrepare + 1

// Step makes a command part of a transaction over several shards.
type Step struct {
	Kind StepKind
	Owner
	At      base.Version   // of the transaction, for StepDecide and StepCommit
	Shards  []base.ShardID // that take part, for StepDecide
	Outcome Result         // of the transaction, for StepDecide and StepRefuse; see also NoExpiry
}

// Owner names the transaction that owns a lock.
type Owner struct {
	Txn      base.RequestID
	Anchor   base.ShardID // has its commit record
	Deadline base.Version // after which other transactions may end it
}

// Before orders owners by age: the earlier deadline is the older one. All replicas
// report the same of several owners, and both sides of a conflict know which one waits.
func (h Owner) Before(other Owner) bool {
	if h.Deadline != other.Deadline {
		return h.Deadline < other.Deadline
	}
	return bytes.Compare(h.Txn[:], other.Txn[:]) < 0
}

// appendStep appends kind u8 | owner | at u64 | count, shards uvarint | status
// u8 | outcome.
func appendStep(buf []byte, s *Step) []byte {
	buf = appendOwner(append(buf, byte(s.Kind)), s.Owner)
	buf = wire.AppendList(AppendVersion(buf, s.At), s.Shards, AppendSmall)
	return appendOutcome(append(buf, byte(s.Outcome.Status)), &s.Outcome)
}

func decodeStep(r *wire.Reader) (s Step) {
	s.Kind = StepKind(r.Byte())
	if s.Kind == StepNone || s.Kind == retiredStep || s.Kind > lastStep {
		r.Fail("unknown step %d", s.Kind)
	}
	s.Owner, s.At, s.Shards = readOwner(r), base.Version(r.Uint64()), ReadShards(r)
	s.Outcome.Status = Status(r.Byte())
	if s.Outcome.Status > lastStatus {
		r.Fail("unknown status %d", s.Outcome.Status)
	}
	readOutcome(r, &s.Outcome)
	return s
}

// appendOwner appends txn 16 bytes | anchor uvarint | deadline u64.
func appendOwner(buf []byte, h Owner) []byte {
	buf = wire.AppendUvarint(append(buf, h.Txn[:]...), uint64(h.Anchor))
	return wire.AppendUint64(buf, uint64(h.Deadline))
}

func readOwner(r *wire.Reader) (h Owner) {
	r.Fixed(h.Txn[:])
	h.Anchor = readShard(r)
	h.Deadline = base.Version(r.Uint64())
	return h
}

func readShard(r *wire.Reader) base.ShardID { return base.ShardID(r.Number(base.MaxShards - 1)) }

// ReadShards reads a list of shards.
func ReadShards(r *wire.Reader) (ids []base.ShardID) {
	for range r.Count(base.MaxShards, 1) {
		ids = append(ids, readShard(r))
	}
	return ids
}
