package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/mux"
)

// A member without peers that loses its disk bootstraps a second cluster, because it cannot know of the first. This file has
// three defenses: the member is warned in advance, the others raise an alert, and they tell it to stop. See also firststart.go.

// alertOtherCluster is raised, with a member's id, while a node of another cluster responds at that member's address.
const alertOtherCluster = "other_cluster:"

// newClusterAge is how long after its bootstrap a one-node cluster can be stopped by another cluster that lists the node.
// That is long enough for the other machines to return from a power failure. An older cluster is presumably in use, and must
// keep running if somebody starts the machines of a retired cluster.
const newClusterAge = time.Hour

// warnWithoutPeers logs, once per start, that this member would not find its cluster again with an empty disk.
func (c *Cluster) warnWithoutPeers() {
	if len(c.cfg.Peers) > 0 || len(c.Members()) < 2 {
		return
	}
	c.sightings.warned.Do(func() {
		c.cfg.Logger.Warn("this node has no Peers (--seeds), so it would start a second cluster if it lost its disk; list the other members at its next start",
			"members", c.Members())
	})
}

// sightings records the members at whose addresses another cluster responds.
type sightings struct {
	warned sync.Once // see warnWithoutPeers

	mu       sync.Mutex // a leaf lock; protects the field below
	byMember map[string]sighting
}

// sighting is the state of one member's address at which another cluster responds.
type sighting struct {
	seen time.Time // when a probe last found the other cluster
	told time.Time // when this node last told the node at that address to stop
}

// note records whether a probe found another cluster at a member's address. It reports whether it is time to call tellListed.
func (s *sightings) note(member string, found bool) (tell bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !found {
		delete(s.byMember, member)
		return false
	}
	if s.byMember == nil {
		s.byMember = map[string]sighting{}
	}
	latest := s.byMember[member]
	latest.seen = time.Now()
	if tell = time.Since(latest.told) >= attemptTimeout; tell {
		latest.told = latest.seen
	}
	s.byMember[member] = latest
	return tell
}

// retell makes the next call of note for a member return true, so that a failed tellListed is retried at once.
func (s *sightings) retell(member string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if latest, found := s.byMember[member]; found {
		latest.told = time.Time{}
		s.byMember[member] = latest
	}
}

// has reports whether a recent probe of a member has found another cluster.
func (s *sightings) has(member string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.byMember[member].seen) < stableTime
}

// checkOtherCluster records whether a probe of a member reached another cluster, and if so tells the node there to stop.
func (c *Cluster) checkOtherCluster(ctx context.Context, member string, probeErr error) {
	if errors.Is(probeErr, mux.ErrOtherNode) { // the wrong node reveals its cluster only to a request without a node ID
		probeErr = c.probeAddress(ctx, member)
	}
	if c.sightings.note(member, errors.Is(probeErr, peer.ErrOtherCluster)) {
		if err := c.tellListed(ctx, member); err != nil {
			c.cfg.Logger.Debug("cannot tell a node of another cluster that it is a member of this one", "member", member, "error", err)
			c.sightings.retell(member) // retry soon, since that node may be about to accept writes
		}
	}
}

// probeAddress sends a request to whichever node is at a member's address.
func (c *Cluster) probeAddress(ctx context.Context, member string) error {
	target, err := c.router.address(member)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	_, addr := mux.SplitTarget(target)
	_, err = c.pool.Call(ctx, addr, methodCatalog, wire.AppendUint64(nil, math.MaxUint64))
	return err
}

// tellListed tells the node at a member's address that this cluster lists it. It sends one notice based on the cached catalog,
// and a second one after confirming the membership with a quorum read.
func (c *Cluster) tellListed(ctx context.Context, member string) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	_ = c.sendListing(ctx, c.catalog.State(), member, methodListedLocally) // releases up to 0.6.0 reject this method
	state, err := c.readCatalog(ctx)
	if err != nil {
		return err
	}
	return c.sendListing(ctx, state, member, methodListed)
}

// sendListing sends a member's entry to whichever node is at its address.
func (c *Cluster) sendListing(ctx context.Context, state *catalog.State, member string, method uint8) error {
	listed, found := state.Node(member)
	if !found || !listed.Member() {
		return nil
	}
	// A node of another cluster accepts only connections that name no cluster.
	config := c.peerConfig()
	config.Network = &peer.ClusterNetwork{Network: c.cfg.Network, Logger: c.cfg.Logger}
	pool := peer.NewPool(config)
	defer pool.Close()
	request := joinRequest{Cluster: c.membership.Cluster, Node: founder{ID: listed.ID, Directory: listed.Directory, Addr: listed.Addr}}
	_, err := pool.Call(ctx, listed.Addr, method, request.Append(nil))
	return err
}

// handleListed serves methodListed. It permanently stops this node if the node has just bootstrapped a one-node cluster from an
// empty directory, although another cluster lists it as a member. A node with restored, recovered or standalone data keeps
// running, because an operator chose that data.
func (c *Cluster) handleListed(request []byte) ([]byte, error) {
	listing, err := decodeJoin(request)
	if err != nil {
		return nil, err
	}
	fromNothing := c.founder && c.cfg.Lineage == ""
	isNew := fromNothing && c.cfg.Clock().Sub(time.UnixMicro(c.membership.Founded)) < newClusterAge
	alone := len(c.membership.Founders) == 1 && len(c.Members()) <= 1
	listedElsewhere := listing.Node.ID == c.cfg.NodeID && listing.Cluster != c.membership.Cluster
	if !isNew || !alone || !listedElsewhere || c.host.Load().Err() != nil {
		return nil, nil
	}
	c.membershipMu.Lock()
	c.membership.ListedBy = listing.Cluster // persisted, or a restart would make the node serve again
	err = c.saveLocked()
	c.membershipMu.Unlock()
	c.fence(errListed(c.cfg.NodeID, listing.Cluster))
	return nil, err
}

// errListed is why a node that handleListed has stopped does not serve or start.
func errListed(node, cluster string) error {
	return fmt.Errorf("%w: node %q is still a member of cluster %s, but has started a second cluster on an empty data directory. "+
		"If its volume is not mounted, mount it. Otherwise move this directory away, and start the node with the other members as Peers (--seeds). "+
		"To read what was written here, use cache.Recover (--recover)", base.ErrInUse, node, cluster)
}
