package logentry

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Status is the outcome of a command.
type Status uint8

// The outcomes of a command. Their numbers are part of the format of remembered results.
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

// Result is the result of a command. If Replayed is set, the command was a retry, and this is the stored result of the first command
// with the same request ID.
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
	// Owner is, with StatusLocked, a transaction that holds a lock on one of the keys. Part is the index of the part with that key.
	Owner Owner
	Part  int
	// Sums has one element for each write if any of them adds; else it is empty.
	Sums []Sum
	// Until, if not 0, is the earliest expiry time of the items on which the writes of a prepared transaction depend. The transaction
	// must commit at a lower version.
	Until base.Version
	// Resume, if not zero, is the key at which an applied StepClear stopped. Another command has to delete the rest of the range.
	Resume base.Key
	// Table is, with StatusGuarded, the name of the table.
	Table string
}

// NoExpiry is a value for Step.Outcome.Until that sets no limit, but opts a prepare or a decision into the handling of expiry, which
// needs version 2. The result of such a prepare has Until, and such a decision evaluates its conditions at the transaction's version.
const NoExpiry = base.PendingVersion

// Reset empties the result and keeps its memory.
func (r *Result) Reset() {
	*r = Result{Versions: r.Versions[:0], Failed: r.Failed[:0], Sums: r.Sums[:0]}
}

// RefuseByGuard sets the result to say that the guard of a table has refused write i. writes is the total number of writes.
func (r *Result) RefuseByGuard(table string, i, writes int) {
	r.Reset()
	r.Status = StatusGuarded
	r.Table = table
	r.Versions = append(r.Versions, make([]base.Version, writes)...)
	r.Failed = append(r.Failed, i)
}

// Refusal returns the error that explains why w, the write with index i, was refused.
func (r *Result) Refusal(w *base.Write, i int) error {
	have := r.Versions[i]
	switch {
	case r.Status == StatusGuarded:
		return base.GuardedError(r.Table)
	case !w.Cond.Holds(have):
		return &base.VersionError{Key: w.Key, Want: w.Cond.Want(), Have: have}
	case w.Kind == base.WriteTouch:
		return fmt.Errorf("%w: %v", base.ErrNotFound, w.Key)
	case i < len(r.Sums) && r.Sums[i].Outcome == SumNotInteger:
		return fmt.Errorf("%w: the value of %v is not an integer", base.ErrDecode, w.Key)
	}
	return fmt.Errorf("%w: %v", base.ErrBounds, w.Key)
}

// Sum is the result of an add.
type Sum struct {
	Outcome SumOutcome
	Number  int64 // the sum, or with SumOutOfBounds the unchanged stored number
}

// SumOutcome is the outcome of an add.
type SumOutcome uint8

// The outcomes of an add. Their numbers are part of the format of results.
const (
	SumNone        SumOutcome = iota // the write is not an add, or its condition did not hold
	SumKnown                         // Number is the sum
	SumOutOfBounds                   // the sum would exceed a bound
	SumNotInteger                    // the stored value is not an integer

	lastSumEnd = SumNotInteger
)

// HasSums reports whether the encoding of the result needs the section of appendSums.
func (r *Result) HasSums() bool { return len(r.Sums) > 0 || r.Until != 0 }

const (
	resultsVersion = 1
	// resultsSumsVersion is the version of a list of results in which at least one has sums.
	resultsSumsVersion = 2
)

const (
	// statusResume marks a result with Resume.
	statusResume = 0x10
	// statusSums marks a result with sums.
	statusSums = 0x20
	// statusReplayed marks a result that is Replayed.
	statusReplayed = 0x80
	// statusPartLocked marks a StatusLocked whose Part is not 0, and is therefore encoded.
	statusPartLocked = 0x40
)

// AppendResultsHead appends the head of the results of n commands: version u8 | count. The results follow, each appended with
// AppendResult.
func AppendResultsHead(buf []byte, n int) []byte {
	return wire.AppendUvarint(append(buf, resultsVersion), uint64(n))
}

// AppendResult appends status u8 | version u64 | versions | failed. With StatusLocked, the owner follows, and then Part unless it is 0.
// With StatusGuarded, the table follows. Then come Resume, if it is set, and the sums. If there are sums, the caller must also call
// MarkSums.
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

// MarkSums changes the head of encoded results to the version that allows sums.
func MarkSums(results []byte) { results[0] = resultsSumsVersion }

// DecodeResults decodes the results of an entry into the elements of into, and reuses their memory. into must have exactly one
// element for each result. The error wraps base.ErrCorrupt.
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

// appendSums appends until u64 | count, sums: outcome u8, number u64.
func appendSums(buf []byte, res *Result) []byte {
	return wire.AppendList(AppendVersion(buf, res.Until), res.Sums, func(buf []byte, s Sum) []byte {
		return wire.AppendUint64(append(buf, byte(s.Outcome)), uint64(s.Number))
	})
}

// readSums is the inverse of appendSums. It reuses the memory of res, whose Versions must already be set.
func readSums(r *wire.Reader, res *Result) {
	res.Until, res.Sums = base.Version(r.Uint64()), res.Sums[:0]
	for range r.Count(base.HardMaxBatchOps, 9) {
		s := Sum{Outcome: SumOutcome(r.Byte()), Number: int64(r.Uint64())}
		if s.Outcome > lastSumEnd {
			r.Fail("unknown outcome %d of an add", s.Outcome)
		}
		res.Sums = append(res.Sums, s)
	}
	if n := len(res.Sums); n != 0 && n != len(res.Versions) {
		r.Fail("%d sums of %d writes", n, len(res.Versions))
	}
}
