package logentry

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Status says how a command ended.
type Status uint8

// The ends of a command. Their numbers are part of the format of remembered
// results.
const (
	StatusApplied   Status = iota // every write was applied
	StatusMismatch                // a condition did not hold; nothing was applied
	StatusConflict                // something read has changed; nothing was applied
	StatusReused                  // the request id belongs to another request; nothing was applied
	StatusLocked                  // a transaction holds a key; nothing was applied, see Owner
	StatusExpired                 // the transaction has ended without being applied
	StatusPending                 // the transaction may still be applied
	StatusRegrouped               // the group no longer has the shard; nothing was applied
	StatusFenced                  // the site is not the primary; nothing was applied
	StatusGuarded                 // a write would bypass the indexes of Table; nothing was applied, and it is never remembered

	lastStatus = StatusGuarded
)

// Result is what became of a command. A replayed result is that of the first
// command with the same request id.
type Result struct {
	Status   Status
	Replayed bool
	// Version is the version that the command got; 0 if it was refused.
	Version base.Version
	// Versions has one element for each write: the new version of a put, the
	// removed version of a delete, the version that a check found. With
	// StatusMismatch it has what each conditional write found.
	Versions []base.Version
	// Failed lists, with StatusMismatch, the writes whose condition failed. With StatusGuarded it has one write that was refused.
	Failed []int
	// Owner is, with StatusLocked, a transaction that holds a key of the part with the number Part.
	Owner Owner
	Part  int
	// Sums has one element for each write if any of them adds; else it is empty.
	Sums []Sum
	// Until is, if not 0, when the first item expires on which the writes of a prepared transaction rest. The
	// version of the transaction must be less.
	Until base.Version
	// Resume is, if not zero, the start of the range that an applied StepClear has left for another command.
	Resume base.Key
	// Table is, with StatusGuarded, the name of the table.
	Table string
}

// NoExpiry, as Step.Outcome.Until of a prepare or a decision, makes it a command of version 2: the result of the prepare has Until, and
// the decision judges its conditions by the version of the transaction.
const NoExpiry = base.PendingVersion

// Reset empties the result and keeps its memory.
func (r *Result) Reset() {
	*r = Result{Versions: r.Versions[:0], Failed: r.Failed[:0], Sums: r.Sums[:0]}
}

// RefuseByGuard makes the result say that the guard of a table has refused write i of so many.
func (r *Result) RefuseByGuard(table string, i, writes int) {
	r.Reset()
	r.Status = StatusGuarded
	r.Table = table
	r.Versions = append(r.Versions, make([]base.Version, writes)...)
	r.Failed = append(r.Failed, i)
}

// Refusal returns why write i, which is w, was refused.
func (r *Result) Refusal(w *base.Write, i int) error {
	have := r.Versions[i]
	switch {
	case r.Status == StatusGuarded:
		return base.GuardedError(r.Table)
	case !w.Cond.Holds(have):
		return &base.VersionError{Key: w.Key, Want: w.Cond.Want(), Have: have}
	case w.Kind == base.WriteTouch:
		return fmt.Errorf("%w: %v", base.ErrNotFound, w.Key)
	case i < len(r.Sums) && r.Sums[i].End == SumOfNoNumber:
		return fmt.Errorf("%w: the value of %v is not an integer", base.ErrDecode, w.Key)
	}
	return fmt.Errorf("%w: %v", base.ErrBounds, w.Key)
}

// Sum is what an add has left.
type Sum struct {
	End    SumEnd
	Number int64 // the sum, or with SumOutOfBounds the number as it is
}

// SumEnd says how an add ended.
type SumEnd uint8

// The ends of an add. Their numbers are part of the format of results.
const (
	SumNone        SumEnd = iota // the write adds nothing, or its condition did not hold
	SumKnown                     // the number is the sum
	SumOutOfBounds               // the sum would pass a bound
	SumOfNoNumber                // the value is no number

	lastSumEnd = SumOfNoNumber
)

// HasSums reports whether appendSums has anything to say of the result.
func (r *Result) HasSums() bool { return len(r.Sums) > 0 || r.Until != 0 }

const (
	resultsVersion = 1
	// resultsSumsVersion is that of results of which some have sums.
	resultsSumsVersion = 2
)

const (
	// statusResume marks a result with Resume.
	statusResume = 0x10
	// statusSums marks a result with sums.
	statusSums = 0x20
	// statusReplayed marks a result that is that of an earlier request.
	statusReplayed = 0x80
	// statusPartLocked is StatusLocked for another part than the first, whose number follows.
	statusPartLocked = 0x40
)

// AppendResultsHead appends the head of the results of n commands: version u8 |
// count. They follow, each with AppendResult.
func AppendResultsHead(buf []byte, n int) []byte {
	return wire.AppendUvarint(append(buf, resultsVersion), uint64(n))
}

// AppendResult appends status u8 | version u64 | versions | failed, and with
// StatusLocked the owner and the number of the part, if it is not 0. StatusGuarded has the table. Resume follows if it is set. Sums come last;
// the head then has to say so, see MarkSums.
func AppendResult(buf []byte, res *Result) []byte {
	status := byte(res.Status)
	if res.HasSums() {
		status |= statusSums
	}
	if res.Replayed {
		status |= statusReplayed
	}
	if res.Part > 0 {
		status |= statusPartLocked
	}
	if !res.Resume.IsZero() {
		status |= statusResume
	}
	buf = appendOutcome(append(buf, status), res)
	if res.Status == StatusLocked {
		buf = appendOwner(buf, res.Owner)
	}
	if res.Status == StatusGuarded {
		buf = wire.AppendString(buf, res.Table)
	}
	if res.Part > 0 {
		buf = wire.AppendUvarint(buf, uint64(res.Part))
	}
	if !res.Resume.IsZero() {
		buf = AppendKey(buf, res.Resume)
	}
	if res.HasSums() {
		buf = appendSums(buf, res)
	}
	return buf
}

// MarkSums has the head of results say that some have sums.
func MarkSums(results []byte) { results[0] = resultsSumsVersion }

// DecodeResults reads the results of an entry into the given ones, whose memory
// it reuses. There must be as many. The error wraps base.ErrCorrupt.
func DecodeResults(buf []byte, into []*Result) error {
	r := wire.NewReader(buf)
	version := r.Byte()
	if r.Err() == nil && version != resultsVersion && version != resultsSumsVersion {
		return fmt.Errorf("%w: results of version %d, supported up to %d", base.ErrCorrupt, version, resultsSumsVersion)
	}
	if n := r.Uvarint(); r.Err() == nil && n != uint64(len(into)) {
		r.Fail("%d results of %d commands", n, len(into))
	}
	for _, res := range into {
		status := r.Byte()
		partLocked, sums := status&statusPartLocked != 0, status&statusSums != 0
		res.Status, res.Replayed = Status(status&^(statusReplayed|statusPartLocked|statusSums|statusResume)), status&statusReplayed != 0
		if res.Status > lastStatus || partLocked && res.Status != StatusLocked || sums && version != resultsSumsVersion {
			r.Fail("unknown status %d", status)
		}
		readOutcome(r, res)
		res.Owner = Owner{}
		if res.Status == StatusLocked {
			res.Owner = readOwner(r)
		}
		res.Table = ""
		if res.Status == StatusGuarded {
			res.Table = r.String(base.MaxTableNameBytes)
		}
		res.Part = 0
		if partLocked {
			res.Part = int(readShard(r))
		}
		res.Resume = base.Key{}
		if status&statusResume != 0 {
			res.Resume = DecodeKey(r)
			if res.Resume.IsZero() {
				r.Fail("no key to resume at")
			}
		}
		res.Sums, res.Until = res.Sums[:0], 0
		if sums {
			readSums(r, res)
		}
	}
	if err := r.Close(); err != nil {
		return fmt.Errorf("%w: results of a log entry: %w", base.ErrCorrupt, err)
	}
	return nil
}

// appendOutcome appends version u64 | count, versions u64 | count, failed uvarint.
func appendOutcome(buf []byte, res *Result) []byte {
	buf = wire.AppendList(AppendVersion(buf, res.Version), res.Versions, AppendVersion)
	return wire.AppendList(buf, res.Failed, AppendSmall)
}

// readOutcome is the inverse of appendOutcome. It reuses the memory of res.
func readOutcome(r *wire.Reader, res *Result) {
	res.Version = base.Version(r.Uint64())
	res.Versions = res.Versions[:0]
	for range r.Count(base.HardMaxBatchOps, 8) {
		res.Versions = append(res.Versions, base.Version(r.Uint64()))
	}
	res.Failed = readPositions(r, res.Failed, len(res.Versions))
}

// appendSums appends until u64 | count, sums: end u8, number u64.
func appendSums(buf []byte, res *Result) []byte {
	return wire.AppendList(AppendVersion(buf, res.Until), res.Sums, func(buf []byte, s Sum) []byte {
		return wire.AppendUint64(append(buf, byte(s.End)), uint64(s.Number))
	})
}

// readSums is the inverse of appendSums. It reuses the memory of res, which has its versions.
func readSums(r *wire.Reader, res *Result) {
	res.Until, res.Sums = base.Version(r.Uint64()), res.Sums[:0]
	for range r.Count(base.HardMaxBatchOps, 9) {
		s := Sum{End: SumEnd(r.Byte()), Number: int64(r.Uint64())}
		if s.End > lastSumEnd {
			r.Fail("unknown end %d of an add", s.End)
		}
		res.Sums = append(res.Sums, s)
	}
	if n := len(res.Sums); n != 0 && n != len(res.Versions) {
		r.Fail("%d sums of %d writes", n, len(res.Versions))
	}
}
