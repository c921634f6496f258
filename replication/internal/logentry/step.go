package logentry

import (
	"bytes"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// StepKind is the special operation that a command performs: a step of a transaction over several shards, a step of a regrouping, a
// range deletion, or a change of what the history records.
type StepKind uint8

// The kinds of steps. Their numbers are part of the format.
const (
	// StepNone marks an ordinary command, which is complete by itself.
	StepNone StepKind = iota
	// StepPrepare, on all shards but the anchor, checks the command and locks the keys that it reads and writes until the
	// transaction is resolved. The result has the lowest version that the transaction can get on this shard.
	StepPrepare
	_ // reserved; see retiredStep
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
	// StepLockReads locks keys and ranges like StepPrepare, but checks nothing and never commits. They stay locked until StepAbort,
	// or until a command gives this transaction as its Claim. Its writes are checks, which lock their keys exclusively.
	StepLockReads
	// StepDecide, on the anchor, checks the command as StepPrepare does, and applies it if it passes, with a version of at least At.
	// That commits the transaction, since all other participants are prepared, and the anchor writes its commit record. Outcome is the
	// result to store for retries of the request, except for the version and the results of the anchor's own writes.
	StepDecide
	// StepRefuse, on the anchor, ends a transaction whose condition has failed on any of its shards. Outcome is as for StepDecide.
	StepRefuse
	// StepSeal makes a raft group stop serving and give up its shards. At is the number of the regrouping that takes them.
	StepSeal
	// StepUnseal makes a group serve again after the regrouping with the number At was abandoned. A later StepSeal of the same
	// regrouping has no effect.
	StepUnseal
	// StepTake assigns Shards to a group that has none. At is the highest version that any of their former groups has assigned, or 0
	// while the cluster is being bootstrapped.
	StepTake
	// StepKeep makes the shard record the changes in Command.Range in its history, until the time At.
	StepKeep
	// StepDeleteRange removes all keys in Command.Range.
	StepDeleteRange
	// StepClear replaces StepDeleteRange from cluster format 5 on. It also accepts a watched range of several primaries, and may then
	// stop early; see Result.Resume. If At is set and the clock is past it, the result is StatusExpired.
	StepClear
	// StepPolicy adds Command.Policy to the feed of the archiver. It needs cluster format 5.
	StepPolicy
	// StepKeepKeys is like StepKeep, but records only the keys of puts; see base.WriteMark. It needs a command of version 6.
	StepKeepKeys
	// StepKeepPrevious is like StepKeep, but also records the item that each change replaces. It needs a command of version 7.
	StepKeepPrevious

	lastStep = StepKeepPrevious
)

// Regroups reports whether a step changes which shards a raft group has. Such a command is alone in
// its entry, and belongs to no shard.
func (k StepKind) Regroups() bool { return k >= StepSeal && k <= StepTake }

// hasRange reports whether a command with the step has a Range.
func (k StepKind) hasRange() bool { return k.KeepsHistory() || k.DeletesRange() }

// KeepsHistory reports whether a command with the step makes the shard record the changes in its Range.
func (k StepKind) KeepsHistory() bool {
	return k == StepKeep || k == StepKeepKeys || k == StepKeepPrevious
}

// DeletesRange reports whether a command with the step deletes keys of its Range.
func (k StepKind) DeletesRange() bool { return k == StepDeleteRange || k == StepClear }

// Releases reports whether k is any step but the two that take locks, StepPrepare and StepLockReads. Such a step may release locks and
// writes little, so refusing it, as on a full disk, would help no caller.
func (k StepKind) Releases() bool { return k != StepNone && k != StepPrepare && k != StepLockReads }

// retiredStep is a number that decoders refuse and that must not be reused. It stood for the decision of an anchor that had prepared
// its own part.
const retiredStep = StepPrepare + 1

// Step is the special operation of a command, with its arguments. StepKind describes how each kind uses them.
type Step struct {
	Kind StepKind
	Owner
	At      base.Version   // the transaction's version, for StepDecide and StepCommit
	Shards  []base.ShardID // the participants, for StepDecide
	Outcome Result         // the transaction's result, for StepDecide and StepRefuse; see also NoExpiry
}

// Owner identifies the transaction that owns a lock.
type Owner struct {
	Txn      base.RequestID
	Anchor   base.ShardID // the shard that stores its commit record
	Deadline base.Version // the time after which other transactions may abort it
}

// Before orders owners by age: the one with the earlier deadline is older. With this order, all replicas report the same one of
// several owners, and both sides of a conflict know which of them waits.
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
