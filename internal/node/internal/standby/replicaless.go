package standby

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// pausedAfter is how long a node without replicas may go without polling the site's state before it assumes that its process was
// paused. It is longer than idleTick plus a poll that times out.
const pausedAfter = 4 * time.Second

// replicalessGate blocks calls on a node without replicas until the node knows the site's role, whatever its own options are.
// Such a node has no local replica that would show a change, and usually no archive in which to check for a successor. So it
// polls the state, and relies on the members for that check. Nodes with replicas have a nil gate, on which await does nothing.
type replicalessGate struct {
	site           *Site
	polling        chan struct{}             // a lock that is held during a poll
	polledAt       atomic.Pointer[time.Time] // when the last poll finished
	membersChecked atomic.Bool               // since this node last failed to read the state, a member has checked for a successor, and none has found one
	rival          atomic.Bool               // a member has found a successor
}

func newReplicalessGate(s *Site) *replicalessGate {
	if !s.cfg.NoReplicas {
		return nil
	}
	g := &replicalessGate{site: s, polling: make(chan struct{}, 1)}
	g.polledAt.Store(new(time.Time))
	return g
}

// wasPaused reports whether the last poll is so old that the node may have missed a change. It uses the wall clock too, because
// the monotonic clock stops while the machine is suspended.
func (g *replicalessGate) wasPaused() bool {
	looked := *g.polledAt.Load()
	return max(time.Since(looked), time.Duration(time.Now().UnixNano()-looked.UnixNano())) > pausedAfter
}

// isOpen reports whether the node knows enough to serve.
func (g *replicalessGate) isOpen() bool {
	return g.membersChecked.Load() && g.site.known.Load().confirmed && !g.wasPaused()
}

// poll reads the site's state. If that fails, or the gate was not open, it also asks the members whether they have found a
// successor.
func (g *replicalessGate) poll(ctx context.Context) {
	select {
	case g.polling <- struct{}{}:
		defer func() { <-g.polling }()
	case <-ctx.Done():
		return
	}
	g.pollLocked(ctx)
}

// pollLocked does the work of a poll. REQUIRES: the caller holds g.polling.
func (g *replicalessGate) pollLocked(ctx context.Context) {
	inTouch := g.isOpen()
	if err := g.site.Refresh(ctx); err != nil || !inTouch {
		reports, _ := g.site.exchangeLeases(ctx, readTimeout/2)
		if ctx.Err() != nil {
			return
		}
		rival := slices.ContainsFunc(reports, func(r LeaseReport) bool { return r.Rival })
		g.rival.Store(rival)
		g.membersChecked.Store(!rival && slices.ContainsFunc(reports, func(r LeaseReport) bool { return r.Checked }))
	}
	g.polledAt.Store(new(time.Now()))
}

// await waits until the node knows the state of the site, and knows that no member has found a successor.
func (g *replicalessGate) await(ctx context.Context) error {
	if g == nil || g.isOpen() {
		return nil
	}
	ctx, cancel := g.site.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	for !g.isOpen() {
		if g.rival.Load() {
			return fmt.Errorf("%w: another site was promoted in its place; use that site", base.ErrStandby)
		}
		select {
		case g.polling <- struct{}{}:
			g.pollLocked(ctx)
			<-g.polling
		default: // another caller is polling
		}
		if !g.isOpen() && !backoff.Sleep(ctx, tick/10) {
			return fmt.Errorf("this node has no replicas, and cannot reach the nodes that have them: %w", base.ContextEndedError(ctx))
		}
	}
	return nil
}

// PollState makes a node without replicas read the site's state immediately. It does nothing on other nodes, which learn of a change
// from their replicas.
func (s *Site) PollState(ctx context.Context) {
	if s.gate != nil {
		s.gate.poll(ctx)
	}
}
