package reads

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// probeAfter is the time without a confirmed round after which Probe starts one.
	probeAfter = 2 * time.Second
	// cutOffAfter is the time without a confirmed round from which the node counts as unable to serve. It outlasts elections,
	// and the delays of an overloaded node.
	cutOffAfter = 10 * time.Second
)

// contact records whether the node gets answers from the groups that hold data. Any round counts, however late it ends.
// The times are durations since epoch, so that they follow the monotonic clock.
type contact struct {
	epoch     time.Time
	confirmed atomic.Int64 // when a round last succeeded
	probed    atomic.Int64 // when the first probe since then began; not later than confirmed if there was none
}

func (c *contact) now() int64 { return int64(time.Since(c.epoch)) }

func (c *contact) confirm() { c.confirmed.Store(c.now()) }

// beginProbe reports whether this is the first probe since the last confirmation.
func (c *contact) beginProbe() (first bool) {
	probed := c.probed.Load()
	return probed <= c.confirmed.Load() && c.probed.CompareAndSwap(probed, c.now())
}

// silence returns for how long probes have gone unconfirmed. Time in which the node asked nothing is no evidence, so at most
// the usual pause before the first probe counts.
func (c *contact) silence() time.Duration {
	probed, confirmed := c.probed.Load(), c.confirmed.Load()
	if probed <= confirmed {
		return 0
	}
	return time.Duration(c.now() - max(confirmed, probed-int64(probeAfter)))
}

// Probe starts a round if none has succeeded lately: for one group, and for all if that was not enough. It does not wait.
// Rounds bypass admission control. A node that calls Probe every second keeps CutOffFor current, also while it is idle.
func (n *Node) Probe() {
	if time.Duration(n.contact.now()-n.contact.confirmed.Load()) < probeAfter {
		return
	}
	groups := n.groupsOf(n.Reader.AllShards)
	if n.contact.beginProbe() {
		local := slices.IndexFunc(groups, func(g *Group) bool { return g.Readable() != nil })
		groups = groups[max(local, 0):][:1]
	}
	n.joinRounds(groups)
}

// CutOffFor returns for how long the node's probes have confirmed no group, or 0 if that is too short to count.
func (n *Node) CutOffFor() time.Duration {
	if silence := n.contact.silence(); silence >= cutOffAfter {
		return silence
	}
	return 0
}

// noteRound takes in a round that has succeeded: with a replica of this node, or through another node if by is nil. The catalog
// serves no caller.
func (g *Group) noteRound(by *GroupReplica) {
	if g.ID == base.CatalogGroup {
		return
	}
	g.node.contact.confirm()
	if by == nil {
		g.confirmedRemotely.Store(g.node.contact.now())
	}
}

// servesRemotely reports whether another node has lately confirmed a round. The group is then available, although this node hears
// from no leader and the answers may be slow.
func (g *Group) servesRemotely() bool {
	at := g.confirmedRemotely.Load()
	return at != 0 && time.Duration(g.node.contact.now()-at) < cutOffAfter/2
}
