package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/base"
)

// rolloutGate keeps a transient node unready while replicas move, so that a Kubernetes rollout does not stop the next pod too soon.
type rolloutGate struct {
	open    atomic.Bool  // the check has passed, which holds until the process exits
	checked atomic.Int64 // when the members were last asked, in Unix nanoseconds
}

// CheckCopies returns an error that wraps base.ErrUnavailable until every group has as many healthy voters as the live nodes
// can supply. After its first success it always returns nil. It applies only to transient nodes with replicas.
func (c *Cluster) CheckCopies(ctx context.Context) error {
	if c.cfg.kind() != catalog.Transient || c.rollout.open.Load() {
		return nil
	}
	return c.rollout.check(ctx, c)
}

func (g *rolloutGate) check(ctx context.Context, c *Cluster) error {
	next := time.Unix(0, g.checked.Load()).Add(tick) // rate limit: each check makes every leader confirm with a quorum
	if c.sleep(ctx, time.Until(next)) != nil {
		return fmt.Errorf("%w: replicas may still be moving", base.ErrUnavailable)
	}
	g.checked.Store(time.Now().UnixNano())
	o := placement.Observation{View: *c.gossipView()}
	// Nodes that are down are not asked, as the caller's deadline may be short.
	o.Answers = c.askStatus(ctx, slices.DeleteFunc(c.Members(), o.View.Down)...)
	state, err := c.readCatalog(ctx)
	if err != nil {
		return fmt.Errorf("%w: cannot read the cluster catalog: %w", base.ErrUnavailable, err)
	}
	o.State = state
	if !c.isListed(state) || !o.Answered(c.cfg.NodeID) || c.leaveInterrupted.Load() {
		return fmt.Errorf("%w: this node has not joined yet", base.ErrUnavailable)
	}
	if groups := o.GroupsLackingVoters(); groups > 0 {
		return fmt.Errorf("%w: %d Raft groups are still being copied from nodes that are leaving or down", base.ErrUnavailable, groups)
	}
	g.open.Store(true)
	return nil
}
