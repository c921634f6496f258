package node

import (
	"context"
	"errors"

	"github.com/distributedcache/cache/internal/base"
)

// fail converts an error from a lower layer to the error for the caller: a *base.Error with the operation, its key and its shard (-1
// unless there is exactly one). It keeps an outcome that the lower layer has set. An error without an outcome means that nothing was
// applied, unless it is ErrIndeterminate. The result matches only one sentinel, however many causes were joined.
func (n *Node) fail(op string, key base.Key, shard int, cause error) *base.Error {
	e := &base.Error{Outcome: base.OutcomeNotApplied, Err: cause}
	if below, ok := cause.(*base.Error); ok { //nolint:errorlint // a wrapped *base.Error describes another operation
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

// failOutside is like fail, for operations that run without an open node.
func failOutside(op string, cause error) error {
	outcome := base.OutcomeNotApplied
	if below, ok := cause.(*base.Error); ok && below.Outcome == base.OutcomeUnknown { //nolint:errorlint // a wrapped *base.Error describes another operation
		outcome, cause = below.Outcome, below.Err
	}
	return &base.Error{Op: op, Shard: -1, Outcome: outcome, Err: base.OneKind(cause)}
}

// failWrite is like fail, for a write with the request ID id. If id is zero, the error keeps any ID that a lower layer generated.
func (n *Node) failWrite(op string, key base.Key, shard int, id base.RequestID, cause error) error {
	e := n.fail(op, key, shard, cause)
	if !id.IsZero() {
		e.RequestID = id
	}
	return e
}

// outcomeUnknown reports whether err leaves it unknown whether the call was applied.
func outcomeUnknown(err error) bool {
	e, ok := errors.AsType[*base.Error](err)
	return ok && e.Outcome == base.OutcomeUnknown
}

// TxError adds the operation and key of a call inside a transaction to its error, unless the error already names an operation. It
// returns nil if err is nil.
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
	return base.WithContextError(ctx, &named)
}
