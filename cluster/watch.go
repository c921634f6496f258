package cluster

import (
	"context"
	"math"
	"slices"
	"sync"
	"syscall"

	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/alerting"
	"github.com/distributedcache/cache/internal/errno"
	"github.com/distributedcache/cache/internal/wire"
)

const (
	// watched is the number of members that one node watches: those that follow it in the order of their names. So each member
	// of a large cluster is watched by several, and all of a small one by all.
	watched = 16
	// watchTimeout bounds the answer of a watched node.
	watchTimeout = 2 * tick
)

// watchLoop finds nodes that have crashed, and raises their alerts. Gossip alone takes up to ten seconds to be sure, and
// reconciliation waits for a majority.
func (c *Cluster) watchLoop(ctx context.Context) {
	var raised alerting.Raised
	defer c.updateNodeAlerts(&raised)
	for ctx.Err() == nil {
		if c.watchMembers(ctx) {
			c.wakeReconciliation()
		}
		c.updateNodeAlerts(&raised)
		_ = c.sleep(ctx, 2*tick)
	}
}

// watchMembers asks the watched members for a sign of life, and reports whether one has crashed or come back.
func (c *Cluster) watchMembers(ctx context.Context) (changed bool) {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	view, nodes := c.gossipView(), placement.Successors(placement.MemberIDs(c.catalog.State()), c.cfg.NodeID, watched)
	errs := make([]error, len(nodes))
	var asked sync.WaitGroup
	for i, node := range nodes {
		asked.Go(func() {
			if _, errs[i] = c.call(ctx, node, methodCatalog, wire.AppendUint64(nil, math.MaxUint64)); errs[i] == nil {
				c.tellAhead(ctx, node)
			}
		})
	}
	asked.Wait()
	for i, node := range nodes {
		// A node that stops says so in gossip, which forgets it at once; a restart is no crash.
		missed := view.Alive[node] && errno.Is(errs[i], syscall.ECONNREFUSED) || view.Suspect[node] && errs[i] != nil
		if errs[i] == nil || missed {
			changed = c.reconciler.failures.Watch(node, missed) || changed
		}
	}
	return changed
}

// Down returns the members that do not answer, ordered by name, and the number of all members.
func (c *Cluster) Down() (down []string, members int) {
	all := placement.MemberIDs(c.catalog.State())
	for _, node := range all {
		if c.isDown(node) {
			down = append(down, node)
		}
	}
	slices.Sort(down)
	return down, len(all)
}

// isDown reports whether a node has crashed, or has been away for longer than a restart takes.
func (c *Cluster) isDown(node string) bool {
	return c.reconciler.failures.Crashed(node) || c.reconciler.failures.DownFor(node, stableTime)
}
