package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/shard"
)

func (n *Node) shardOf(key base.Key) base.ShardID {
	return shard.Of(key.Primary, n.host.NumShards())
}

// Get reads one key.
func (n *Node) Get(ctx context.Context, key base.Key, ro base.ReadOptions) (base.Item, error) {
	c := call{op: metrics.OpGet, start: n.metrics.Start(), key: key, keys: 1}
	item, err := n.get(ctx, key, ro)
	if answer := n.done(ctx, &c, err); answer != err { //nolint:errorlint // tests whether done replaced the error
		return base.Item{Key: key}, answer
	}
	return item, err
}

func (n *Node) get(ctx context.Context, key base.Key, ro base.ReadOptions) (base.Item, error) {
	if err := n.beginRead(ctx); err != nil {
		return base.Item{Key: key}, n.fail("get", key, -1, err)
	}
	if err := n.mayRead(key); err != nil {
		return base.Item{Key: key}, n.fail("get", key, -1, err)
	}
	if err := key.Validate(); err != nil {
		return base.Item{Key: key}, n.fail("get", key, -1, err)
	}
	id := n.shardOf(key)
	if ro.Mark != nil {
		if err := n.host.Mark(ctx, ro.Mark); err != nil {
			return base.Item{Key: key}, base.WithContextError(ctx, n.fail("get", key, int(id), err))
		}
		ro.Mark = nil
	}
	item, err := n.host.Get(ctx, id, key, ro)
	if refusal := n.confirmRead(ctx, n.host.Shards[id].List[:]); refusal != nil {
		item, err = base.Item{Key: key}, refusal
	}
	n.metrics.TouchKey(key, metrics.Read, len(item.Value))
	n.host.Evictor.Read(key)
	if err == nil && !item.Exists() {
		err = base.ErrNotFound
	}
	if err != nil {
		return item, base.WithContextError(ctx, n.fail("get", key, int(id), err))
	}
	return item, nil
}

// MultiGet reads several keys, each independently of the others. The item of a missing key has version 0.
func (n *Node) MultiGet(ctx context.Context, keys []base.Key, ro base.ReadOptions) (items []base.Item, err error) {
	c := call{op: metrics.OpMultiGet, start: n.metrics.Start(), keys: len(keys), read: keys}
	defer func() {
		if answer := n.done(ctx, &c, err); err == nil && answer != nil {
			items, err = nil, answer
		}
	}()
	if err := n.beginRead(ctx); err != nil {
		return nil, n.fail("multiget", base.Key{}, -1, err)
	}
	if err := n.mayRead(keys...); err != nil {
		return nil, n.fail("multiget", base.Key{}, -1, err)
	}
	if err := n.cfg.Limits.CheckKeys(keys); err != nil {
		return nil, n.fail("multiget", base.Key{}, -1, err)
	}
	if items, err = n.host.MultiGet(ctx, keys, ro); err == nil && findsMarker(items) {
		err = n.dropOutdatedMarker(ctx, keys[0], &items[1])
	}
	if err == nil {
		err = n.confirmRead(ctx, n.host.AllShards)
	}
	if err != nil {
		return nil, base.WithContextError(ctx, n.fail("multiget", base.Key{}, -1, err))
	}
	for i := range items {
		n.metrics.TouchKey(keys[i], metrics.Read, len(items[i].Value))
		n.host.Evictor.Read(keys[i])
	}
	return items, nil
}

// RangeScan yields the items of a range in order.
func (n *Node) RangeScan(ctx context.Context, r base.Range, ro base.ReadOptions) iter.Seq2[base.Item, error] {
	return n.scan(ctx, metrics.OpRangeScan, r, ro)
}

func (n *Node) scan(ctx context.Context, op metrics.Op, r base.Range, ro base.ReadOptions) iter.Seq2[base.Item, error] {
	return func(yield func(base.Item, error) bool) {
		c := call{op: op, start: n.metrics.Start()}
		var failed error
		defer func() {
			n.metrics.DoneContext(ctx, c.op, c.start, c.key, c.keys, failed)
			if failed != nil {
				_ = n.auditScan(&c, r, failed) // the caller has already received the scan's error
			}
		}()
		var guard *scanGuard
		if n.who != nil {
			guard = &scanGuard{session: n.who}
		}
		if failed = n.beginScan(ctx, op.String(), r, guard); failed == nil {
			failed = n.auditScan(&c, r, nil) // audit before yielding any item, because the loop may run until after the audit log is closed
		}
		if failed != nil {
			yield(base.Item{}, failed)
			return
		}
		n.host.Evictor.Scanned(r)
		for item, err := range n.scanVisible(ctx, r, ro) {
			if err == nil && c.keys == 0 {
				err = n.confirmRead(ctx, n.host.AllShards)
			}
			if err == nil && guard != nil {
				err = guard.stillMayScan() // the permission may expire or be revoked during a long scan
			}
			if err != nil {
				failed = base.WithContextError(ctx, n.fail(op.String(), base.Key{}, -1, err))
				yield(base.Item{}, failed)
				return
			}
			c.keys++
			if !yield(item, nil) {
				return
			}
		}
	}
}

// auditScan is auditCall for the start of a scan of r, or for its failure.
func (n *Node) auditScan(c *call, r base.Range, err error) error {
	if n.audit == nil || !n.audits(c, err) {
		return err
	}
	c.scan = n.audit.Range(r)
	return n.auditCall(c, err)
}

func (n *Node) beginScan(ctx context.Context, op string, r base.Range, guard *scanGuard) error {
	err := n.beginRead(ctx)
	if err == nil {
		err = r.Validate()
	}
	if err == nil && guard != nil {
		err = guard.MayScan(r) // a cursor can only narrow the range
	}
	if err != nil {
		return n.fail(op, base.Key{}, -1, err)
	}
	return nil
}

// Write applies one write. It returns the new version, or, for a delete, the version that was removed.
func (n *Node) Write(ctx context.Context, w base.Write, id base.RequestID) (base.Version, error) {
	_, version, err := n.Add(ctx, w, id)
	return version, err
}

// Add is like Write, but also returns the sum of a base.WriteAdd. With base.ErrBounds, sum is the unchanged current value.
func (n *Node) Add(ctx context.Context, w base.Write, id base.RequestID) (sum int64, version base.Version, err error) {
	op := opOf(w.Kind)
	c := call{op: op, start: n.metrics.Start(), key: w.Key, keys: 1, request: id}
	sum, version, err = n.write(ctx, op.String(), &w, id)
	c.version = version
	return sum, version, n.done(ctx, &c, err)
}

// opOf returns the operation under which the metrics count a single write.
func opOf(kind base.WriteKind) metrics.Op {
	switch kind {
	case base.WriteDelete:
		return metrics.OpDelete
	case base.WriteAdd:
		return metrics.OpAdd
	case base.WriteTouch:
		return metrics.OpTouch
	default:
		return metrics.OpPut
	}
}

func (n *Node) write(ctx context.Context, op string, w *base.Write, id base.RequestID) (sum int64, version base.Version, err error) {
	if err := n.beginData(ctx); err != nil {
		return 0, 0, n.failWrite(op, w.Key, -1, id, err)
	}
	if n.who != nil {
		if err := n.mayApply([]base.Write{*w}); err != nil {
			return 0, 0, n.failWrite(op, w.Key, -1, id, err)
		}
	}
	if err := w.Validate(n.cfg.Limits); err != nil {
		return 0, 0, n.failWrite(op, w.Key, -1, id, err)
	}
	n.metrics.TouchKey(w.Key, metrics.Written, len(w.Value))
	sum, version, err = n.host.Add(ctx, w, id)
	if err = n.confirmData(ctx, err); err != nil {
		return sum, 0, n.holdBack(ctx, n.failWrite(op, w.Key, int(n.shardOf(w.Key)), id, err))
	}
	return sum, version, nil
}

// MultiWrite applies a batch atomically, or each operation independently if to.Independent is set. The results are nil if the batch
// failed before its conditions were evaluated.
func (n *Node) MultiWrite(ctx context.Context, ws []base.Write, to base.TxOptions) (results []base.Result, err error) {
	c := call{op: metrics.OpMultiPut, start: n.metrics.Start(), keys: len(ws), writes: ws, request: to.RequestID}
	defer func() {
		if to.Independent {
			c.results = results
		}
		err = n.done(ctx, &c, err)
	}()
	if err := n.beginData(ctx); err != nil {
		return nil, n.failWrite("multiput", base.Key{}, -1, to.RequestID, err)
	}
	if to.Independent {
		return n.writeEach(ctx, ws, to)
	}
	if err := n.mayApply(ws); err != nil {
		return nil, n.failWrite("multiput", base.Key{}, -1, to.RequestID, err)
	}
	if err := n.cfg.Limits.CheckWrites(ws); err != nil {
		return nil, n.failWrite("multiput", base.Key{}, -1, to.RequestID, err)
	}
	for i := range ws {
		n.metrics.TouchKey(ws[i].Key, metrics.Written, len(ws[i].Value))
	}
	id := to.RequestID
	if !slices.ContainsFunc(ws, func(w base.Write) bool { return w.Kind != base.WriteCheck }) && n.onlyReads() {
		id = base.RequestID{}
	}
	if results, err = n.host.MultiWrite(ctx, ws, id); err != nil {
		n.failEach(ctx, results)
		return results, n.holdBack(ctx, n.failWrite("multiput", base.Key{}, -1, to.RequestID, err))
	}
	if err := n.site.ConfirmData(ctx); err != nil {
		return nil, n.failWrite("multiput", base.Key{}, -1, to.RequestID, err)
	}
	return results, nil
}

// writeEach applies each operation independently. Its error concerns the whole batch. The outcome of each operation is in its result.
func (n *Node) writeEach(ctx context.Context, ws []base.Write, to base.TxOptions) ([]base.Result, error) {
	err := n.mayApply(ws)
	if err == nil {
		err = n.checkEach(ws, to)
	}
	if err != nil {
		return nil, n.failWrite("multiput", base.Key{}, -1, to.RequestID, err)
	}
	results := n.host.IndependentWrites(ctx, ws)
	n.confirmEach(ctx, results)
	n.failEach(ctx, results)
	for i := range results {
		n.metrics.TouchKey(ws[i].Key, metrics.Written, len(ws[i].Value))
	}
	return results, nil
}

// failEach applies fail to the error of each operation of a batch.
func (n *Node) failEach(ctx context.Context, results []base.Result) {
	for i := range results {
		if r := &results[i]; r.Err != nil {
			r.Err = base.WithContextError(ctx, n.fail("multiput", r.Key, int(n.shardOf(r.Key)), r.Err))
		}
	}
}

func (n *Node) checkEach(ws []base.Write, to base.TxOptions) error {
	if !to.RequestID.IsZero() {
		return fmt.Errorf("%w: Independent cannot be combined with a request id", base.ErrInvalid)
	}
	if len(ws) == 0 {
		return fmt.Errorf("%w: the batch is empty", base.ErrInvalid)
	}
	bytes, seen := 0, make(map[base.Key]bool, len(ws))
	for i := range ws {
		if err := ws[i].Validate(n.cfg.Limits); err != nil {
			return fmt.Errorf("operation %d: %w", i, err)
		}
		if seen[ws[i].Key] {
			return fmt.Errorf("%w: operation %d: key %v appears twice in a batch of independent operations", base.ErrInvalid, i, ws[i].Key)
		}
		seen[ws[i].Key] = true
		bytes += ws[i].Bytes()
	}
	return n.cfg.Limits.CheckBatch(len(ws), bytes)
}

// View runs fn on one consistent snapshot.
func (n *Node) View(ctx context.Context, fn func(*Tx) error, to base.TxOptions) error {
	_, err := n.transact(ctx, metrics.OpView, access.MayRead, fn, to)
	return err
}

// Update runs fn, and applies its writes if nothing that it read has changed. Otherwise it runs fn again.
func (n *Node) Update(ctx context.Context, fn func(*Tx) error, to base.TxOptions) (base.Version, error) {
	return n.transact(ctx, metrics.OpUpdate, access.MayRead|access.MayWrite, fn, to)
}

// transact implements View and Update, as selected by op. The caller must have one of the permissions in need on some key.
func (n *Node) transact(ctx context.Context, op metrics.Op, need access.Access, fn func(*Tx) error, to base.TxOptions) (version base.Version, err error) {
	c := call{op: op, start: n.metrics.Start(), request: to.RequestID, trail: n.newTrail(op)}
	counted := error(nil)
	defer func() {
		c.version = version
		if answer := n.done(ctx, &c, cmp.Or(counted, err)); err == nil {
			err = answer
		}
	}()
	if op == metrics.OpView {
		err = n.beginRead(ctx)
	} else {
		err = n.beginData(ctx)
	}
	if err == nil {
		err = n.mayEnter(need)
	}
	if err != nil {
		return 0, n.failWrite(op.String(), base.Key{}, -1, to.RequestID, err)
	}
	split := n.site.LastSplit()
	counted = errNotReturned
	var last txRun
	switch run := n.wrapTxFunc(c.trail, &last, fn); {
	case op != metrics.OpView:
		if version, err = n.update(ctx, &c, to, run); version != 0 {
			err = n.confirmData(ctx, err)
		}
	case to.Pinned:
		err = n.host.PinnedView(ctx, n.cfg.Limits, run)
	default:
		err = n.host.View(ctx, n.cfg.Limits, to.MaxAttempts, run)
	}
	counted, c.keys = nil, last.keys
	if _, own := err.(*callerError); own || err == nil && version == 0 && to.RequestID.IsZero() { // nothing was committed, so the reads still need confirming
		err = cmp.Or(n.confirmRead(ctx, n.host.AllShards), n.site.ConfirmNoSplit(split), err)
	}
	if own, ok := err.(*callerError); ok {
		counted = fmt.Errorf("%w: %w", metrics.ErrAborted, own.error)
		return 0, own.error
	}
	if err != nil {
		err = n.failWrite(op.String(), base.Key{}, -1, to.RequestID, err)
	}
	n.noteDeletion(last.deleted, versionBefore(version), err)
	if err != nil {
		return 0, n.holdBack(ctx, err)
	}
	return version, nil
}

func (n *Node) update(ctx context.Context, c *call, to base.TxOptions, run func(*Tx) error) (base.Version, error) {
	to.OnlyWrites = !to.RequestID.IsZero() && n.onlyReads()
	if c.trail == nil {
		return n.host.Update(ctx, n.cfg.Limits, to, run)
	}
	repeated, tell := false, to.Repeated
	to.Repeated = &repeated
	version, err := n.host.Update(ctx, n.cfg.Limits, to, run)
	if tell != nil {
		*tell = repeated
	}
	if repeated {
		c.trail.wrote = nil // a retry of an applied request writes nothing; the original call recorded the keys
	}
	return version, err
}

// errNotReturned is the error that the metrics and the audit log record for a transaction whose function panics.
var errNotReturned = fmt.Errorf("%w: it did not return", metrics.ErrAborted)

// callerError marks an error that the caller's transaction function returned. The caller gets the error unwrapped, but only if the
// host ends the transaction with it: the function may have failed on inconsistent reads, and a later run may succeed.
type callerError struct{ error }

// txRun describes one run of a transaction's function.
type txRun struct {
	deleted deletedRanges
	keys    int // for the statistics
}

// wrapTxFunc wraps the caller's function fn. The wrapper installs the transaction's guard, which checks permissions and, unless t
// is nil, records accesses for the audit log. It wraps the errors of fn in callerError, and describes the latest run in last.
func (n *Node) wrapTxFunc(t *trail, last *txRun, fn func(*Tx) error) func(*Tx) error {
	return func(tx *Tx) error {
		var guard replication.Guard
		if n.who != nil {
			guard = &scanGuard{session: n.who}
		}
		if t != nil {
			guard = t.beginRun(guard)
		}
		tx.Guard(guard)
		tx.Attachment = n.tables.keeper
		if err := fn(tx); err != nil {
			return &callerError{err}
		}
		last.deleted.first, last.deleted.count = tx.DeletedRanges()
		last.keys = tx.Keys()
		if n.who != nil {
			if err := tx.CheckWrites(n.who); err != nil {
				return err
			}
		}
		if t != nil {
			t.wrote = tx.AppendWritten(t.wrote[:0]) // omits writes whose conditions did not hold
		}
		return nil
	}
}

// Outcome reports whether the write with this request ID was applied.
func (n *Node) Outcome(ctx context.Context, id base.RequestID) (outcome base.Outcome, version base.Version, err error) {
	c := call{op: metrics.OpOutcome, start: n.metrics.Start(), request: id}
	defer func() {
		err = n.done(ctx, &c, err)
		if e, failed := errors.AsType[*base.Error](err); failed && !id.IsZero() { // the failure may also come from a strict audit log
			outcome, version, e.Outcome = base.OutcomeUnknown, 0, base.OutcomeUnknown // the outcome refers to the write in question, not to this call
		}
	}()
	err = n.beginData(ctx)
	if err == nil {
		err = n.mayEnter(access.MayWrite)
	}
	if err == nil && id.IsZero() {
		err = fmt.Errorf("%w: the request id is zero", base.ErrInvalid)
	}
	if err == nil {
		outcome, version, err = n.host.Outcome(ctx, id)
		err = n.confirmData(ctx, err)
	}
	if err != nil {
		e := base.WithContextError(ctx, n.fail("outcome", base.Key{}, -1, err))
		e.RequestID = id
		return base.OutcomeUnknown, 0, e
	}
	return outcome, version, nil
}
