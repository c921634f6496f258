package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/internal/base"
)

// replacement is the evidence with which a node without replicas finds out that its cluster was restored or recreated.
type replacement struct {
	mu        sync.Mutex // a leaf lock; protects the fields below
	lastHeard time.Time  // when a member last responded
	lastOther time.Time  // when a node of another cluster last responded
}

// note records how a request to a member or a peer has ended.
func (r *replacement) note(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		r.lastHeard = time.Now()
	} else if errors.Is(err, peer.ErrOtherCluster) {
		r.lastOther = time.Now()
	}
}

// isCertain reports whether the cluster has been replaced: no member has responded for stableTime, but another cluster just has.
func (r *replacement) isCertain() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.lastHeard) >= stableTime && time.Since(r.lastOther) < noticeTimeout
}

// stopIfReplaced fences a node without replicas whose cluster has been replaced, so that its program restarts and joins the new one.
// The node cannot join in place, because the locks and versions of its callers belong to the old history.
// A node with replicas only raises an alert.
func (c *Cluster) stopIfReplaced() {
	if !c.cfg.NoReplicas || c.closing.Load() || c.host.Load().Err() != nil {
		return
	}
	for _, member := range c.watchedMembers() {
		if c.presence.resultOf(member) == probeAnswered {
			c.replacement.note(nil)
		} else if c.sightings.has(member) {
			c.replacement.note(peer.ErrOtherCluster)
		}
	}
	if c.replacement.isCertain() {
		c.fence(fmt.Errorf("%w: no member of cluster %s responds, and another cluster has taken its place, as after a restore; "+
			"restart this node to join that cluster", base.ErrRemoved, c.ID()))
	}
}

// resolvePeers returns Config.Peers, followed by one address for each node that their names currently resolve to.
func (c *Cluster) resolvePeers() (addrs []string) {
	if c.cfg.Each == nil {
		return c.cfg.Peers
	}
	ctx, cancel := context.WithTimeout(context.Background(), tick)
	defer cancel()
	for _, name := range c.cfg.Peers {
		addrs = append(addrs, c.cfg.Each(ctx, name)...)
	}
	return slices.Concat(c.cfg.Peers, addrs)
}
