package node

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/replication"
)

// The operation names of the start and the end of a watch, in errors and in the audit log.
const (
	opWatch    = "watch"
	opWatchEnd = "watchend"
)

// Watch yields the changes in a range.
func (n *Node) Watch(ctx context.Context, r base.Range, ro base.ReadOptions) iter.Seq2[base.Event, error] {
	return func(yield func(base.Event, error) bool) {
		var guard *scanGuard
		if n.who != nil {
			guard = &scanGuard{session: n.who}
		}
		begun := call{name: opWatch}
		err := n.beginScan(ctx, opWatch, r, guard)
		if n.audit != nil && n.audits(&begun, err) {
			begun.scan = n.audit.Range(r)
		}
		if err = n.done(ctx, &begun, err); err != nil {
			yield(base.Event{}, n.fail(opWatch, base.Key{}, -1, err))
			return
		}
		end, events := call{name: opWatchEnd, scan: begun.scan}, 0
		defer func() {
			end.about = fmt.Sprintf("%d events", events)
			_ = n.done(ctx, &end, err) // the caller has already received the events, so an audit failure changes nothing
		}()
		for e, failed := range n.watchOnPrimary(ctx, replication.WatchRequest{
			Range: r, Cursor: ro.Cursor, Snapshot: ro.Snapshot, Previous: ro.Previous, KeysOnly: ro.KeysOnly, Limit: ro.Limit,
		}) {
			if err = failed; err == nil && guard != nil {
				err = guard.stillMayWatch(e.Kind == base.EventCurrent)
			}
			if err != nil {
				if failed == nil { // the caller may not see this event; an event that comes with a failure holds at most a cursor
					e = base.Event{}
				}
				err = n.holdBack(ctx, n.fail(opWatch, base.Key{}, -1, err))
				yield(e, err)
				return
			}
			events++
			if !yield(e, nil) {
				return
			}
		}
	}
}

// stillMayWatch returns an error if the caller has lost the permission for its watch. The full check runs at each EventCurrent (current is
// true), so that a watch of unchanging keys also ends, and at least once a second, for a reader that is still catching up.
func (c *scanGuard) stillMayWatch(current bool) error {
	if current || time.Since(c.checked) >= time.Second {
		c.checked = time.Now()
		return c.check(c.scan)
	}
	return c.stillMayScan()
}

// DeleteRange removes all keys of a range.
func (n *Node) DeleteRange(ctx context.Context, r base.Range, id base.RequestID) error {
	const op = "deleterange"
	c := call{op: metrics.OpDelete, start: n.metrics.Start(), request: id}
	err := n.beginData(ctx)
	if err == nil {
		err = r.Validate()
	}
	if err == nil && n.who != nil {
		err = n.who.mayAll(access.MayWrite, r)
	}
	if err == nil && base.TableKeys.NamedBy(r) {
		err = n.who.MayOperate()
	}
	var restoreTo base.Version
	if err == nil {
		restoreTo, err = n.deleteRange(ctx, r, id)
		err = n.confirmData(ctx, err)
	}
	if err != nil {
		err = n.holdBack(ctx, n.failWrite(op, base.Key{}, -1, id, err))
	}
	n.noteDeletion(deletedRanges{r, 1}, restoreTo, err)
	if n.audit != nil && n.audits(&c, err) {
		c.scan = n.audit.Range(r)
	}
	return n.done(ctx, &c, err)
}

// alertWatch is raised when a watch lags so far that it is about to miss changes.
const alertWatch = "watch_behind"

// checkWatches raises the alert if the slowest watch is about to miss changes.
func (n *Node) checkWatches() {
	behind := n.host.WatchStats().Behind
	if behind < n.cfg.History.Retention/4*3 || n.cfg.History.Retention == 0 {
		n.metrics.Clear(alertWatch)
		return
	}
	n.metrics.Raise(alertWatch, fmt.Sprintf("a watch is %v behind; changes are retained for %v", behind.Round(time.Second), n.cfg.History.Retention))
}
