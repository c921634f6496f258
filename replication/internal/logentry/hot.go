package logentry

import (
	"slices"
	"strconv"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// MaxHotWrites bounds the writes of a transaction with Hot commands, because each of its commits carries the results of all writes.
const MaxHotWrites = 64

// SharedAdd is an add that takes a shared lock on its own shard, and whose sum the anchor computes. Transactions with the same
// anchor can hold that lock together, because the anchor's log puts them in order.
//
// A prepare uses only Key. The meaning of Number and Version depends on the step:
//
//   - In a decision, Number is the value that the prepare found. It includes every add with a version up to Version.
//   - In a commit, Number is the sum. Version is the version of the add from which the anchor took the previous value, or 0 if
//     the anchor used the value that the prepare found.
type SharedAdd struct {
	Key      base.Key
	Add      base.Addition
	Position int // index among the writes of the whole transaction
	Number   int64
	Version  base.Version
}

// Put returns the write that stores the sum of a committed add. prepared is the add as its shard has prepared it, which has the
// expiry of the key.
func (a *SharedAdd) Put(prepared *base.Write) base.Write {
	return base.Write{Key: a.Key, Value: strconv.AppendInt(nil, a.Number, 10), ExpiresAt: prepared.ExpiresAt}
}

// FindShared returns the add to a key; nil if there is none.
func FindShared(adds []SharedAdd, key base.Key) *SharedAdd {
	for i := range adds {
		if adds[i].Key == key {
			return &adds[i]
		}
	}
	return nil
}

// Shares reports whether the command has a shared add to a key.
func (c *Command) Shares(key base.Key) bool { return FindShared(c.Shared, key) != nil }

// SharedLock reports whether the result is StatusLocked because of a transaction with shared adds. Version is then the version of that
// transaction's prepare.
func (r *Result) SharedLock() bool { return r.Status == StatusLocked && r.Version != 0 }

// Verdict is what participants need from the anchor, besides the version, to commit a transaction with hot keys. It is immutable.
type Verdict struct {
	Outcome Result      // of the whole transaction, for the shard that stores its request id
	Shared  []SharedAdd // with their sums
}

// Verdict returns the verdict of a decision that was applied; nil unless the command is Hot. In res, the results of the shared adds
// follow those of the anchor's writes.
func (c *Command) Verdict(res *Result) *Verdict {
	if !c.Hot {
		return nil
	}
	v := &Verdict{Outcome: *c.Outcome(res), Shared: slices.Clone(c.Shared)}
	for i := range v.Shared {
		add, sum := &v.Shared[i], res.Sums[len(c.Writes)+i]
		add.Number, add.Version = sum.Number, res.Versions[len(c.Writes)+i]
		v.Outcome.Sums[add.Position] = sum
	}
	return v
}

// Outcome returns the result of a whole transaction. It merges part, the result on the anchor, with the results that the coordinator
// has collected from the other shards.
func (c *Command) Outcome(part *Result) *Result {
	known := &c.Step.Outcome
	total := &Result{Status: part.Status, Version: part.Version, Versions: slices.Clone(known.Versions), Failed: slices.Clone(known.Failed)}
	if len(part.Sums)+len(known.Sums) > 0 {
		total.Sums = make([]Sum, len(total.Versions))
		copy(total.Sums, known.Sums)
	}
	for i, v := range total.Versions {
		if v == base.PendingVersion {
			total.Versions[i] = part.Version
		}
	}
	for i, at := range c.Positions {
		total.Versions[at] = part.Versions[i]
		if i < len(part.Sums) {
			total.Sums[at] = part.Sums[i]
		}
	}
	for _, i := range part.Failed {
		total.Failed = append(total.Failed, c.Positions[i])
	}
	slices.Sort(total.Failed)
	return total
}

// Commit returns the command that commits a prepared transaction at a version. v is nil unless the transaction has hot keys.
func Commit(by Owner, at base.Version, v *Verdict) Command {
	cmd := Command{Step: Step{Kind: StepCommit, Owner: by, At: at}}
	if v != nil {
		cmd.Hot, cmd.Step.Outcome, cmd.Shared = true, v.Outcome, v.Shared
	}
	return cmd
}

// CommitVerdict returns the verdict that a commit carries; nil if it has none.
func (c *Command) CommitVerdict() *Verdict {
	if !c.Hot {
		return nil
	}
	return &Verdict{Outcome: c.Step.Outcome, Shared: c.Shared}
}

// Append appends outcome | sums | shared adds, see appendOutcome, appendSums and appendShared.
func (v *Verdict) Append(buf []byte) []byte {
	return appendShared(appendSums(appendOutcome(buf, &v.Outcome), &v.Outcome), v.Shared)
}

// ReadVerdict is the inverse of Verdict.Append.
func ReadVerdict(r *wire.Reader) *Verdict {
	v := new(Verdict)
	readOutcome(r, &v.Outcome)
	readSums(r, &v.Outcome)
	v.Shared = readShared(r)
	return v
}

// appendShared appends count, adds: key | delta, min, max u64 | position uvarint | number u64 | version u64.
func appendShared(buf []byte, adds []SharedAdd) []byte {
	return wire.AppendList(buf, adds, func(buf []byte, a SharedAdd) []byte {
		buf = AppendKey(buf, a.Key)
		for _, n := range [...]int64{a.Add.Delta, a.Add.Min, a.Add.Max} {
			buf = wire.AppendUint64(buf, uint64(n))
		}
		return AppendVersion(wire.AppendUint64(AppendSmall(buf, a.Position), uint64(a.Number)), a.Version)
	})
}

func readShared(r *wire.Reader) []SharedAdd {
	const leastBytes = 2 + 3*8 + 1 + 2*8
	return wire.ReadList(r, MaxHotWrites, leastBytes, func(r *wire.Reader) SharedAdd {
		return SharedAdd{
			Key:      DecodeKey(r),
			Add:      base.Addition{Delta: int64(r.Uint64()), Min: int64(r.Uint64()), Max: int64(r.Uint64())},
			Position: int(r.Number(MaxHotWrites - 1)), Number: int64(r.Uint64()), Version: base.Version(r.Uint64()),
		}
	})
}

// checkHot refuses a command of version 4 that a state machine could not apply.
func (c *Command) checkHot(r *wire.Reader) {
	switch c.Step.Kind {
	case StepPrepare, StepCommit:
	case StepDecide:
		if slices.ContainsFunc(c.Shared, func(a SharedAdd) bool { return a.Position >= len(c.Step.Outcome.Versions) }) {
			r.Fail("a shared add without a position")
		}
	default:
		r.Fail("step %d in version %d", c.Step.Kind, hotVersion)
	}
}
