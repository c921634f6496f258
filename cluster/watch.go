package cluster

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/cluster/internal/placement"
)

const (
	// maxWatched is the number of members that each node probes, namely those that follow it in ID order. In a large cluster, several
	// nodes thus watch each member. In a small one, every node watches all others.
	maxWatched = 16
	// watchInterval is the time between probes of a watched node, unless presenceInterval applies.
	watchInterval = 2 * tick
	// watchTimeout bounds a probe of a watched node.
	watchTimeout = 2 * tick
)

// watchLoop detects crashed nodes and raises their alerts. Gossip alone takes up to ten seconds to be sure, and the reconciler
// needs a quorum. The loop also probes the shards, so that an idle node knows whether it could serve reads.
func (c *Cluster) watchLoop(ctx context.Context) {
	var raised silenceAlerts
	for ctx.Err() == nil {
		c.host.Load().ProbeShards()
		if c.noteCrashes() {
			c.wakeReconciliation()
		}
		c.updateNodeAlerts(&raised)
		c.warnWithoutPeers()
		c.stopIfReplaced()
		_ = c.wait(ctx, watchInterval, c.presence.news, nil)
	}
}

// watchedMembers returns the members that this node is responsible for probing.
func (c *Cluster) watchedMembers() []string {
	return placement.Successors(c.Members(), c.cfg.NodeID, maxWatched)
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

// Down returns the members that are down, ordered by name, and the number of all members. It leaves out those whose silence may
// be the fault of this node.
func (c *Cluster) Down() (down []string, members int) {
	verdicts, _ := c.judgeMembers()
	for node, verdict := range verdicts {
		if verdict == memberDown || verdict == memberWithdrawn {
			down = append(down, node)
		}
	}
	slices.Sort(down)
	return down, len(c.Members())
}

// isDown reports whether a node has crashed, or has been away for longer than a restart takes.
func (c *Cluster) isDown(node string) bool {
	return c.reconciler.failures.Crashed(node) || c.reconciler.failures.DownFor(node, stableTime)
}
