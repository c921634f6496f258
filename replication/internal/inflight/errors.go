package inflight

import (
	"errors"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// IsNotApplied reports whether an error guarantees that the proposed transaction had no effect.
func IsNotApplied(err error) bool {
	var e *base.Error
	return errors.As(err, &e) && e.Outcome == base.OutcomeNotApplied
}

// NotApplied is the error of a transaction that had no effect.
func NotApplied(cause error) *base.Error {
	return &base.Error{Outcome: base.OutcomeNotApplied, Err: cause}
}

// Indeterminate is the error of a transaction that may have been applied.
func Indeterminate(cause error) *base.Error {
	return &base.Error{Outcome: base.OutcomeUnknown, Err: base.OfKind(base.ErrIndeterminate, cause)}
}

// OrFenced returns the error of a proposal: err, or base.ErrStandby if a fenced shard has refused the transaction.
func OrFenced(txn *logentry.Txn, err error) error {
	if err == nil && txn.Result.Status == logentry.StatusFenced {
		return NotApplied(base.ErrStandby)
	}
	return err
}

// Refusal converts the result of a refused transaction into an error, and returns nil if it was applied. at returns the write
// with a given index.
func Refusal(res *logentry.Result, at func(int) *base.Write) error {
	switch res.Status {
	case logentry.StatusApplied:
		return nil
	case logentry.StatusMismatch:
		if len(res.Failed) == 0 {
			return NotApplied(base.ErrVersionMismatch)
		}
		i := res.Failed[0]
		return NotApplied(res.Refusal(at(i), i))
	case logentry.StatusGuarded:
		refusal := NotApplied(base.GuardedError(res.Table))
		refusal.Key = at(res.Failed[0]).Key
		return refusal
	case logentry.StatusReused:
		return NotApplied(base.ErrRequestReused)
	default:
		return NotApplied(base.ErrConflict)
	}
}

// Mismatch returns the error of a write whose condition failed on the version have.
func Mismatch(w *base.Write, have base.Version) error {
	return &base.VersionError{Key: w.Key, Want: w.Cond.Want(), Have: have}
}

// Results returns the result of each write in a batch. If the batch was refused with err, each write whose own condition failed
// gets its own error, and the other writes get an error that wraps err. The Sum of an add that was out of bounds is the
// unchanged number.
func Results(res *logentry.Result, writes []base.Write, err error) []base.Result {
	results := make([]base.Result, len(writes))
	for i := range writes {
		results[i].Key = writes[i].Key
		if err != nil {
			results[i].Err = fmt.Errorf("not applied because another operation in the batch failed: %w", err)
			continue
		}
		results[i].Version = res.Versions[i]
		if len(res.Sums) > 0 {
			results[i].Sum = res.Sums[i].Number
		}
	}
	for _, i := range res.Failed {
		results[i].Err, results[i].Culprit = res.Refusal(&writes[i], i), true
		if i < len(res.Sums) && res.Sums[i].Outcome == logentry.SumOutOfBounds {
			results[i].Sum = res.Sums[i].Number
		}
	}
	return results
}
