package node

import (
	"context"
	"errors"

	"github.com/distributedcache/cache/internal/base"
)

// fail turns an error from below into the error for the caller: a *base.Error that
// names the operation, its key and its shard (-1 if there is not just one).
// The outcome that the layers below have named is kept; an error without an outcome, other than ErrIndeterminate,
// comes from before anything was applied. The error matches one sentinel, however many causes were joined.
func (n *Node) fail(op string, key base.Key, shard int, cause error) *base.Error {
	e := &base.Error{Outcome: base.OutcomeNotApplied, Err: cause}
	if below, ok := cause.(*base.Error); ok { //nolint:errorlint // one wrapped deeper speaks of something else
		*e = *below
	}
	if e.Op == "" || e.Op == "storage" {
		e.Op = op
	}
	if e.Key.IsZero() {
		e.Key = key
	}
	e.Key = base.Redact(e.Key)
	e.Shard, e.Err = shard, base.OneKind(e.Err)
	if e.Outcome == base.OutcomeNotApplied && errors.Is(e.Err, base.ErrIndeterminate) {
		e.Outcome = base.OutcomeUnknown
	}
	return e
}

// failOutside is fail for work without an open node.
func failOutside(op string, cause error) error {
	outcome := base.OutcomeNotApplied
	if below, ok := cause.(*base.Error); ok && below.Outcome == base.OutcomeUnknown { //nolint:errorlint // one wrapped deeper speaks of something else
		outcome, cause = below.Outcome, below.Err
	}
	return &base.Error{Op: op, Shard: -1, Outcome: outcome, Err: base.OneKind(cause)}
}

// failWrite is fail for a write that may carry a request id. If it does not, the layers below may
// have made one.
func (n *Node) failWrite(op string, key base.Key, shard int, id base.RequestID, cause error) error {
	e := n.fail(op, key, shard, cause)
	if !id.IsZero() {
		e.RequestID = id
	}
	return e
}

// outcomeUnknown reports whether a call that ended with err may have been applied, or not.
func outcomeUnknown(err error) bool {
	e, ok := errors.AsType[*base.Error](err)
	return ok && e.Outcome == base.OutcomeUnknown
}

// TxError says in an error of a transaction which of its calls has failed; nil stays nil.
func TxError(ctx context.Context, op string, key base.Key, err error) error {
	if err == nil {
		return nil
	}
	named := base.Error{Outcome: base.OutcomeNotApplied, Err: err}
	if detail, ok := errors.AsType[*base.Error](err); ok && detail.Op != "" {
		return err
	} else if ok {
		named = *detail
	}
	named.Op, named.Shard = op, -1
	if !key.IsZero() {
		named.Key = key
	}
	return base.WithEnd(ctx, &named)
}
