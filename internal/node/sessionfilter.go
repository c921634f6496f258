package node

import (
	"context"
	"iter"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// Scans, counts and watches skip base.HiddenKeys. They also skip keys that would reveal other keys that the session may not read
// (see access.Grant.Hides). The node that receives the call does the filtering, so it works whichever release the other nodes run.

// HiddenIn implements replication.FilteringGuard. It uses the latest permission check, so the scan must have passed one.
// s may be nil.
func (s *session) HiddenIn(r base.Range) func(base.Key) bool {
	if s == nil {
		return nil
	}
	switch grant := s.last.Load().grant; {
	case grant == nil: // the token was revoked since the last check; the next check fails the call
		return access.Derived.Has
	case grant.HidesAny(r):
		return grant.Hides
	}
	return nil
}

// HiddenIn implements replication.FilteringGuard.
func (t *trail) HiddenIn(r base.Range) func(base.Key) bool { return t.node.who.HiddenIn(r) }

// scanVisible is Host.Scan without the keys that are hidden from the caller.
func (n *Node) scanVisible(ctx context.Context, r base.Range, ro base.ReadOptions) iter.Seq2[base.Item, error] {
	hidden := base.EitherKey(base.HiddenKeys.SkippedIn(r), n.who.HiddenIn(r))
	if hidden == nil {
		return n.host.Scan(ctx, r, ro)
	}
	ended := func() error {
		if ctx.Err() != nil {
			return base.ContextEndedError(ctx)
		}
		return n.store.Usable()
	}
	return base.SkipItems(ro.Limit, hidden, ended, func(limit int) iter.Seq2[base.Item, error] {
		limited := ro
		limited.Limit = limit
		return base.SeekPastTables(r, ro.Reverse, func(part base.Range) iter.Seq2[base.Item, error] {
			return n.host.Scan(ctx, part, limited)
		})
	})
}

// countVisible is Host.Count without the keys that are hidden from the caller.
func (n *Node) countVisible(ctx context.Context, r base.Range, ro base.ReadOptions) (count int64, _ error) {
	if n.who.HiddenIn(r) == nil {
		return n.host.CountWithout(ctx, base.HiddenKeys, r, ro)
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
	skipped := base.HiddenKeys.SkippedIn(request.Range)
	restricted := n.who != nil && access.Derived.Overlaps(request.Range)
	if skipped == nil && !restricted {
		return n.host.Watch(ctx, request)
	}
	return func(yield func(base.Event, error) bool) {
		filter := base.EventFilter{Yield: yield, Limit: request.Limit, Skip: skipped}
		if skipped != nil {
			filter.SkipEvent = base.DeletesTableKeys
		}
		all := request
		all.Limit = 0
		for e, err := range n.host.Watch(ctx, all) {
			if err == nil && restricted && n.who.last.Load().policy != n.rules.KnownPolicy() {
				_, _ = n.who.grant() // refreshes n.who.last; the watch's own permission check reports any error
			}
			if !filter.Pass(e, err, n.who.HiddenIn(request.Range)) {
				return
			}
		}
	}
}
