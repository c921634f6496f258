package node

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
)

// A call describes one API call in progress, for the metrics and the audit log. Every call starts with begin or manage, which may
// reject it, and ends with exactly one call of done, which records its outcome.
type call struct {
	op      metrics.Op
	name    string // set for calls that the metrics do not count, such as "drain"
	start   metrics.Mark
	key     base.Key      // zero unless the call concerns exactly one key
	keys    int           // the number of keys that the call accessed
	read    []base.Key    // the keys of a MultiGet
	scan    string        // the range of a scan, for the audit log
	writes  []base.Write  // the operations of a batch
	about   string        // the node, role, token or directory of an administrative call
	grants  func() string // describes the permissions that the call grants, for the audit log; may be nil
	request base.RequestID
	results []base.Result // the results of a batch of independent operations
	trail   *trail        // the audit state of a transaction; nil without an audit log
	begun   *bool         // whether a drain has started, which then continues even if the call fails; nil for other calls
	version base.Version  // the version written; 0 if nothing was written or each write has its own version
}

// done records the end of a call in the metrics and the audit log. It must run before the call returns. The result is the error for
// the caller: err, or the audit log's error if a strict audit log could not record the call.
func (n *Node) done(ctx context.Context, c *call, err error) error {
	if c.name == "" {
		n.metrics.DoneContext(ctx, c.op, c.start, c.key, c.keys, err)
	}
	if n.audit == nil {
		return err
	}
	return n.auditCall(c, err)
}

// Admit rejects an administrative call if ctx is nil or the node is closed. Such a rejection appears neither in the metrics nor in
// the audit log. A fenced node is admitted, because it can still serve some administrative calls.
func (n *Node) Admit(ctx context.Context, op string) error {
	err := error(nil)
	switch {
	case ctx == nil:
		err = checkContext(ctx)
	case n.life.closedToCalls.Load():
		err = n.life.refusal()
	default:
		return nil
	}
	return n.fail(op, base.Key{}, -1, err)
}

// manage runs fn as an administrative call: it checks the caller's permission, and records the call in the event log and the audit
// log. ready returns an error if the node cannot serve the call. shard is the shard to name in errors, or -1.
func (n *Node) manage(ctx context.Context, c call, shard int, ready func(context.Context) error, fn func() error) error {
	op := c.title()
	if err := n.Admit(ctx, op); err != nil {
		return err
	}
	c.start = n.metrics.Start()
	err := n.mayManage(op)
	if err == nil {
		err = ready(ctx)
	}
	if err == nil {
		err = fn()
	}
	if err != nil {
		err = base.WithContextError(ctx, n.fail(op, base.Key{}, shard, err))
	}
	n.noteCall(&c, err)
	return n.done(ctx, &c, err)
}

// inspect runs fn as a read-only administrative call and returns its result. Such calls also work on a fenced node.
func inspect[T any](ctx context.Context, n *Node, name string, fn func() (T, error)) (T, error) {
	var answer T
	err := n.manage(ctx, call{name: name}, -1, checkContext, func() (err error) {
		answer, err = fn()
		return err
	})
	if err != nil {
		var none T
		return none, err
	}
	return answer, nil
}

// Refuse fails an administrative call whose arguments are invalid. It returns a permission error if the caller may not make the call
// at all, and otherwise an error that wraps cause.
func (n *Node) Refuse(ctx context.Context, op string, cause error) error {
	return n.manage(ctx, call{name: op}, -1, checkContext, func() error { return cause })
}
