package cluster

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Liveness probes for Cache.Members. They are a request of their own because older nodes reject
// gossip metadata with unknown fields, and because gossip needs several seconds to notice a crash.
// The results are advisory: no placement or replication decision uses them.
const (
	// presenceInterval is the time between probes of one member. It grows by presencePerMember
	// beyond 25 members, which bounds the probes at 100 per second and node.
	presenceInterval  = 250 * time.Millisecond
	presencePerMember = 10 * time.Millisecond
	// presenceTimeout bounds one probe. A member that lets it expire is down.
	presenceTimeout = 2500 * time.Millisecond
	// presenceFailures consecutive errors mark a member as down. A single one may be a broken connection.
	presenceFailures = 2
	// quorumTimeout is how long a node counts as serving without reaching a majority.
	quorumTimeout = 3 * time.Second
)

// presence holds the results of the probes. They begin on demand, so a cluster in which
// nobody calls Members sends none.
type presence struct {
	demand sync.Once
	wanted chan struct{} // closed by want
	probed chan struct{} // closed when every member has been probed once

	mu       sync.Mutex // a leaf lock; protects the fields below
	peers    map[string]*peerPresence
	quorumAt time.Time // when this node last reached a majority
}

type peerPresence struct {
	probeResponse // the last response
	answered      time.Time
	failures      int
	probing       bool
}

func newPresence() *presence {
	return &presence{wanted: make(chan struct{}), probed: make(chan struct{}), peers: map[string]*peerPresence{}}
}

func (p *presence) want() { p.demand.Do(func() { close(p.wanted) }) }

// Presence returns all members, ordered by id. The first call starts the probes and waits for one round.
func (c *Cluster) Presence() []base.Member {
	p := c.presence
	p.want()
	select {
	case <-p.probed:
	case <-c.stopped:
	}
	own, ids := c.ownPresence(), c.Members()
	members := []base.Member{{ID: c.cfg.NodeID, Labels: maps.Clone(own.Labels), Started: own.Started, Serving: own.Serving, Self: true}}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range ids {
		if id == c.cfg.NodeID {
			continue
		}
		m := base.Member{ID: id}
		if peer := p.peers[id]; peer != nil {
			m.Labels, m.Started, m.Serving = maps.Clone(peer.Labels), peer.Started, peer.Serving && peer.failures < presenceFailures
		}
		members = append(members, m)
	}
	setZones(members, c.catalog.State())
	slices.SortFunc(members, func(a, b base.Member) int { return strings.Compare(a.ID, b.ID) })
	return members
}

// ownPresence returns this node's response to a probe.
func (c *Cluster) ownPresence() probeResponse {
	p := c.presence
	timeout := quorumTimeout + c.presencePause() - presenceInterval
	p.mu.Lock()
	quorum := time.Since(p.quorumAt) < timeout
	p.mu.Unlock()
	select {
	case <-p.probed:
	default:
		quorum = true // only a probe that just arrived gets here, so the network works
	}
	own := probeResponse{
		Started: c.cfg.Started,
		Serving: quorum && !c.closing.Load() && !c.withdrawn() && c.host.Load().Err() == nil,
	}
	if c.cfg.Labels != nil {
		own.Labels = c.cfg.Labels()
	}
	return own
}

// handlePresence responds to a probe. This node starts probing too, to learn whether it has a majority.
func (c *Cluster) handlePresence() ([]byte, error) {
	c.presence.want()
	return c.ownPresence().Append(nil), nil
}

func (c *Cluster) presencePause() time.Duration {
	return max(presenceInterval, time.Duration(len(c.Members()))*presencePerMember)
}

// presenceLoop probes all other members, from the first demand until ctx ends.
func (c *Cluster) presenceLoop(ctx context.Context) {
	select {
	case <-c.presence.wanted:
	case <-ctx.Done():
		return
	}
	var probes sync.WaitGroup
	c.probeMembers(ctx, &probes)
	probes.Wait()
	c.noteQuorum()
	close(c.presence.probed)
	defer probes.Wait()
	for c.sleep(ctx, c.presencePause()) == nil {
		c.probeMembers(ctx, &probes)
		c.noteQuorum() // a cluster of one has no probe that would do so
	}
}

// probeMembers starts a probe for each member that has none in flight, and forgets former members.
func (c *Cluster) probeMembers(ctx context.Context, probes *sync.WaitGroup) {
	p, ids := c.presence, c.Members()
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.peers, func(id string, _ *peerPresence) bool { return !slices.Contains(ids, id) })
	for _, id := range ids {
		if id == c.cfg.NodeID {
			continue
		}
		if p.peers[id] == nil {
			p.peers[id] = &peerPresence{}
		}
		if peer := p.peers[id]; !peer.probing {
			peer.probing = true
			probes.Go(func() { c.probe(ctx, id, peer) })
		}
	}
}

func (c *Cluster) probe(ctx context.Context, id string, peer *peerPresence) {
	ctx, cancel := context.WithTimeout(ctx, presenceTimeout)
	defer cancel()
	response, err := c.call(ctx, id, methodPresence, nil)
	c.presence.mu.Lock()
	peer.record(response, err, ctx.Err() != nil)
	c.presence.mu.Unlock()
	c.noteQuorum()
}

// record notes the result of a probe.
func (p *peerPresence) record(response []byte, err error, timedOut bool) {
	p.probing = false
	switch {
	case err == nil:
		if p.probeResponse, err = decodePresence(response); err != nil {
			p.probeResponse = probeResponse{Serving: true} // a later format
		}
	case errors.Is(err, base.ErrInvalid): // an older release, which does not know the request
		p.probeResponse = probeResponse{Serving: true}
	case errors.Is(err, base.ErrOverloaded): // busy, but alive
	case timedOut:
		p.failures = presenceFailures
		return
	default:
		p.failures = min(p.failures+1, presenceFailures)
		return
	}
	p.answered, p.failures = time.Now(), 0
}

// noteQuorum advances quorumAt to the latest time at which this node reached a majority of the
// members or of the catalog's replicas. The latter covers small and even-sized clusters.
func (c *Cluster) noteQuorum() {
	sets := [][]string{c.Members(), c.replicaNodes(base.CatalogGroup)}
	p := c.presence
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, ids := range sets {
		if len(ids) == 0 {
			continue
		}
		times := make([]time.Time, len(ids))
		for i, id := range ids {
			if id == c.cfg.NodeID {
				times[i] = time.Now()
			} else if peer := p.peers[id]; peer != nil {
				times[i] = peer.answered
			}
		}
		slices.SortFunc(times, time.Time.Compare)
		if at := times[(len(ids)-1)/2]; at.After(p.quorumAt) {
			p.quorumAt = at
		}
	}
}
