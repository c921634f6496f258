package cluster

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/alerting"
)

const (
	// watched is the number of members that one node watches: those that follow it in the order of their names. So each member
	// of a large cluster is watched by several, and all of a small one by all.
	watched = 16
	// watchInterval is the time between probes of a watched node, unless presenceInterval applies.
	watchInterval = 2 * tick
	// watchTimeout bounds the answer of a watched node.
	watchTimeout = 2 * tick
)

// watchLoop finds nodes that have crashed, and raises their alerts. Gossip alone takes up to ten seconds to be sure, and
// reconciliation waits for a majority.
func (c *Cluster) watchLoop(ctx context.Context) {
	var raised alerting.Raised
	defer c.updateNodeAlerts(&raised)
	for ctx.Err() == nil {
		if c.noteCrashes() {
			c.wakeReconciliation()
		}
		c.updateNodeAlerts(&raised)
		c.warnWithoutPeers()
		_ = c.wait(ctx, watchInterval, c.presence.news, nil)
	}
}

func (c *Cluster) watchedMembers() []string {
	return placement.Successors(c.Members(), c.cfg.NodeID, watched)
}

// noteCrashes reads the results of the probes, and reports whether a watched member has crashed or come back.
func (c *Cluster) noteCrashes() (changed bool) {
	suspect := c.gossipView().Suspect
	for _, node := range c.watchedMembers() {
		result := c.presence.resultOf(node)
		silentSuspect := result == probeFailed && suspect[node]
		crashed := result == probeRefused || silentSuspect
		if crashed || result == probeAnswered {
			changed = c.reconciler.failures.Watch(node, crashed) || changed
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
