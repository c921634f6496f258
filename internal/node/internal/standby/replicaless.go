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

// pausedAfter is the time without a look after which a node without replicas assumes that it was paused. It is longer than idleTick
// and a look that times out.
const pausedAfter = 4 * time.Second

// replicalessGate makes a node without replicas obey the site, whatever its options are. Such a node has no local record that would
// show a change, and usually no archive in which to look for a successor. So it polls the state, and relies on the members for the rest.
// The methods of a nil gate do nothing.
type replicalessGate struct {
	site    *Site
	turn    chan struct{} // holds an element during a look
	looked  atomic.Pointer[time.Time]
	vouched atomic.Bool // a member has looked for a successor since this node last failed to read the state, and none has found one
	rival   atomic.Bool // a member has found one
}

func newReplicalessGate(s *Site) *replicalessGate {
	if !s.cfg.NoReplicas {
		return nil
	}
	g := &replicalessGate{site: s, turn: make(chan struct{}, 1)}
	g.looked.Store(new(time.Time))
	return g
}

// wasPaused reports whether the node may have missed a change. The monotonic clock stops while the machine is suspended.
func (g *replicalessGate) wasPaused() bool {
	looked := *g.looked.Load()
	return max(time.Since(looked), time.Duration(time.Now().UnixNano()-looked.UnixNano())) > pausedAfter
}

// isOpen reports whether the node knows enough to serve.
func (g *replicalessGate) isOpen() bool {
	return g.vouched.Load() && g.site.known.Load().confirmed && !g.wasPaused()
}

// look reads the state. It asks the members too, unless it has been in touch with the site all the time.
func (g *replicalessGate) look(ctx context.Context) {
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return
	}
	g.lookAlone(ctx)
}

// lookAlone is look. REQUIRES: the caller has the turn.
func (g *replicalessGate) lookAlone(ctx context.Context) {
	inTouch := g.isOpen()
	if err := g.site.Refresh(ctx); err != nil || !inTouch {
		reports, _ := g.site.exchangeLeases(ctx, readTimeout/2)
		if ctx.Err() != nil {
			return
		}
		rival := slices.ContainsFunc(reports, func(r LeaseReport) bool { return r.Rival })
		g.rival.Store(rival)
		g.vouched.Store(!rival && slices.ContainsFunc(reports, func(r LeaseReport) bool { return r.Checked }))
	}
	g.looked.Store(new(time.Now()))
}

// await returns once the node knows the state of the site, and that no member has found a successor.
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
		case g.turn <- struct{}{}:
			g.lookAlone(ctx)
			<-g.turn
		default: // another caller is looking
		}
		if !g.isOpen() && !backoff.Sleep(ctx, tick/10) {
			return fmt.Errorf("this node has no replicas, and cannot reach the nodes that have them: %w", base.GivenUp(ctx))
		}
	}
	return nil
}

// Look makes a node without replicas read the state now. Other nodes learn of a change from their replicas.
func (s *Site) Look(ctx context.Context) {
	if s.gate != nil {
		s.gate.look(ctx)
	}
}
