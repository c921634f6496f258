package reads

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// probeAfter is the time without a successful read round after which Probe starts one.
	probeAfter = 2 * time.Second
	// cutOffAfter is the time without a successful read round after which the node counts as unable to serve. It is longer than an
	// election, and than the delays of an overloaded node.
	cutOffAfter = 10 * time.Second
)

// contact records whether the node gets responses from the groups that hold data. Every successful read round counts, however long
// it took. The times are durations since epoch, so that they follow the monotonic clock.
type contact struct {
	epoch     time.Time
	confirmed atomic.Int64 // when a round last succeeded
	probed    atomic.Int64 // when the first probe after that round began; at most confirmed if there was no such probe
}

func (c *contact) now() int64 { return int64(time.Since(c.epoch)) }

func (c *contact) confirm() { c.confirmed.Store(c.now()) }

// beginProbe records the start of a probe, and reports whether it is the first since the last successful round.
func (c *contact) beginProbe() (first bool) {
	probed := c.probed.Load()
	return probed <= c.confirmed.Load() && c.probed.CompareAndSwap(probed, c.now())
}

// silence returns how long probes have gone without a successful round. Time in which the node sent no probe is no evidence of a
// partition, so at most probeAfter of the time before the first probe counts.
func (c *contact) silence() time.Duration {
	probed, confirmed := c.probed.Load(), c.confirmed.Load()
	if probed <= confirmed {
		return 0
	}
	return time.Duration(c.now() - max(confirmed, probed-int64(probeAfter)))
}

// Probe starts a read round if none has succeeded lately: first for one group, and on later calls for all groups. It does not wait.
// Rounds bypass admission control. Calling Probe every second keeps CutOffFor up to date, even while the node is idle.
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

// CutOffFor returns how long the node has been cut off from all groups, judging by its probes. It returns 0 below cutOffAfter.
func (n *Node) CutOffFor() time.Duration {
	if silence := n.contact.silence(); silence >= cutOffAfter {
		return silence
	}
	return 0
}

// noteRound records a successful round. by is the local replica that was confirmed, or nil if another node confirmed the group.
// Rounds of the catalog do not count, because the catalog holds no data of callers.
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
