package node

import (
	"context"
	"iter"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// Scans, counts and watches skip the keys that would reveal others which their session may not read. See access.Grant.Hides.

// HiddenIn implements replication.FilteringGuard. It uses the latest permission check, so the scan must have passed one.
// s may be nil.
func (s *session) HiddenIn(r base.Range) func(base.Key) bool {
	if s == nil {
		return nil
	}
	switch grant := s.last.Load().grant; {
	case grant == nil: // revoked since the check; the next one ends the call
		return access.IsDerived
	case grant.HidesAny(r):
		return grant.Hides
	}
	return nil
}

// HiddenIn implements replication.FilteringGuard.
func (t *trail) HiddenIn(r base.Range) func(base.Key) bool { return t.node.who.HiddenIn(r) }

// scanVisible is Host.Scan without the keys that are hidden from the caller.
func (n *Node) scanVisible(ctx context.Context, r base.Range, ro base.ReadOptions) iter.Seq2[base.Item, error] {
	hidden := n.who.HiddenIn(r)
	if hidden == nil {
		return n.host.Scan(ctx, r, ro)
	}
	return func(yield func(base.Item, error) bool) {
		all := ro
		all.Limit = 0
		shown := 0
		for item, err := range n.host.Scan(ctx, r, all) {
			if err == nil && hidden(item.Key) {
				continue
			}
			shown++
			if !yield(item, err) || shown == ro.Limit {
				return
			}
		}
	}
}

// countVisible is Host.Count without the keys that are hidden from the caller.
func (n *Node) countVisible(ctx context.Context, r base.Range, ro base.ReadOptions) (count int64, _ error) {
	if n.who.HiddenIn(r) == nil {
		return n.host.Count(ctx, r, ro)
	}
	ro.KeysOnly = true
	for _, err := range n.scanVisible(ctx, r, ro) {
		if err != nil {
			return 0, err
		}
		count++
	}
	return count, nil
}

// watchVisible is Host.Watch without the changes that are hidden from the caller.
func (n *Node) watchVisible(ctx context.Context, request replication.WatchRequest) iter.Seq2[base.Event, error] {
	if n.who == nil || !access.OverlapsDerived(request.Range) {
		return n.host.Watch(ctx, request)
	}
	return func(yield func(base.Event, error) bool) {
		filter := eventFilter{yield: yield, limit: request.Limit}
		all := request
		all.Limit = 0
		for e, err := range n.host.Watch(ctx, all) {
			if err == nil && n.who.last.Load().policy != n.rules.KnownPolicy() {
				_, _ = n.who.grant() // updates last; the guard of the watch reports a failure
			}
			if !filter.pass(e, err, n.who.HiddenIn(request.Range)) {
				return
			}
		}
	}
}

// eventFilter removes events from a watch, and keeps Event.More and the limit correct.
type eventFilter struct {
	yield func(base.Event, error) bool
	limit int
	shown int
	held  base.Event // if held.More, it waits until it is known whether its transaction has another visible event
}

// pass handles one event and reports whether the watch continues. hidden may be nil.
func (f *eventFilter) pass(e base.Event, err error, hidden func(base.Key) bool) bool {
	if err != nil {
		at, _ := base.DecodeWatchCursor(e.Cursor()) // zero if there is none
		if f.held.More || hidden != nil && (hidden(at.At.Key) || hidden(at.Scanned)) {
			e = base.Event{} // the cursor would skip the held event, or reveal a key
		}
		return f.yield(e, err)
	}
	skip := hidden != nil && hidden(e.Item.Key) && withinPrimary(e)
	if skip && e.More {
		return true
	}
	if held := f.held; held.More {
		f.held = base.Event{}
		held.More = !skip
		if !f.show(held) {
			return false
		}
	}
	if hidden != nil && e.More {
		f.held = e
		return true
	}
	return skip || f.show(e)
}

// withinPrimary is false for the deletion of several primaries, which may remove visible keys too.
func withinPrimary(e base.Event) bool {
	_, single := base.Range{Start: e.Item.Key, End: e.End}.SinglePrimary()
	return e.Kind != base.EventDeleteRange || single
}

func (f *eventFilter) show(e base.Event) bool {
	if e.Kind != base.EventCurrent && e.Kind != base.EventReset {
		f.shown++
	}
	return f.yield(e, nil) && (f.limit == 0 || f.shown < f.limit)
}
