package cluster

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/mux"
)

// Presence probes check which nodes are alive, for Cache.Members and for the alerts of watch.go. They are separate from gossip,
// because older nodes reject gossip metadata with unknown fields, and because gossip needs several seconds to notice a crash.
const (
	// presenceInterval is the time between probes of one member. It grows by presencePerMember
	// beyond 25 members, which bounds the probes at 100 per second and node.
	presenceInterval  = 250 * time.Millisecond
	presencePerMember = 10 * time.Millisecond
	// presenceTimeout bounds one probe. A single timeout marks a member as down.
	presenceTimeout = 2500 * time.Millisecond
	// presenceFailures consecutive errors mark a member as down. A single one may be a broken connection.
	presenceFailures = 2
	// quorumTimeout is how long a node counts as serving without reaching a majority.
	quorumTimeout = 3 * time.Second
	// An incoming probe proves that its sender is running. The proof lasts for heardBriefly, by when the next probe is due.
	// It lasts for heardTimeout if this node's own probes of the sender were already failing when it arrived.
	heardBriefly, heardTimeout = watchInterval * 3 / 2, 5 * time.Second
)

// presence holds the results of the probes. Until some node calls Cache.Members, only the watched members (see watchedMembers)
// are probed, less often and without asking for their labels.
type presence struct {
	demand sync.Once
	wanted chan struct{} // closed once all nodes are to be probed; see want
	probed chan struct{} // closed when every member has been probed once
	news   chan struct{} // signals that a probeResult has changed

	mu       sync.Mutex // a leaf lock; protects the fields below
	peers    map[string]*peerPresence
	heard    map[string]time.Time // when the last probe from each member arrived
	quorumAt time.Time            // when this node last reached a majority
}

// peerPresence is the probe state of one other node.
type peerPresence struct {
	probeResponse // the last response
	answered      time.Time
	failures      int
	probing       bool
	result        probeResult
	cause         base.LinkCause // why the last probe failed; "" if it succeeded
	failingSince  time.Time      // when the probes began to fail
	lostPackets   time.Time      // when a probe last failed with base.LinkLargePackets
	absent        time.Time      // when the member last showed no sign of life, or was starting
}

// probeResult is how the last probe of a member ended.
type probeResult uint8

const (
	notProbed probeResult = iota
	probeAnswered
	probeFailed
	// probeRefused means that the port was closed while gossip listed the node as alive. A node that stops says so in gossip first.
	probeRefused
)

func newPresence() *presence {
	return &presence{
		wanted: make(chan struct{}), probed: make(chan struct{}), news: make(chan struct{}, 1), peers: map[string]*peerPresence{},
		heard: map[string]time.Time{},
	}
}

// want switches from probing the watched members to probing all participants.
func (p *presence) want() { p.demand.Do(func() { close(p.wanted) }) }

// Presence returns all participants, ordered by id. The first call extends the probes to all of them, and waits for one round.
func (c *Cluster) Presence() []base.Member {
	p := c.presence
	p.want()
	select {
	case <-p.probed:
	case <-c.stopped:
	}
	own, ids := c.ownPresence(), c.Participants()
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
	state := c.catalog.State()
	setZones(members, state)
	for i := range members {
		n, _ := state.Node(members[i].ID)
		members[i].NoReplicas = n.Kind == catalog.NoReplicas
		if members[i].Self { // the catalog may have forgotten this node
			members[i].NoReplicas = c.cfg.NoReplicas
		}
	}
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
		quorum = true // no round has finished yet, but the incoming probe shows that the network works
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

// presencePause returns the time between two rounds of probes of all participants.
func (c *Cluster) presencePause() time.Duration {
	return max(presenceInterval, time.Duration(len(c.Participants()))*presencePerMember)
}

// presenceLoop probes the watched members, and switches to probing all participants once presence.want has been called.
func (c *Cluster) presenceLoop(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	for !c.presence.isWanted() {
		c.probeMembers(ctx, &probes, c.watchedMembers(), c.probeLiveness)
		if c.wait(ctx, watchInterval, c.presence.wanted, nil) != nil {
			return
		}
	}
	probes.Wait()
	c.probeMembers(ctx, &probes, c.Participants(), c.probePresence)
	probes.Wait()
	c.noteQuorum()
	close(c.presence.probed)
	for c.sleep(ctx, c.presencePause()) == nil {
		c.probeMembers(ctx, &probes, c.Participants(), c.probePresence)
		c.noteQuorum() // a one-node cluster has no probes that would call it
	}
}

func (p *presence) isWanted() bool {
	select {
	case <-p.wanted:
		return true
	default:
		return false
	}
}

// probeFunc asks a member for a sign of life. An error means that there was none.
type probeFunc func(ctx context.Context, id string, peer *peerPresence) error

// probeMembers starts a probe of each node in ids that has none in flight. It drops the state of all nodes that are not in ids.
func (c *Cluster) probeMembers(ctx context.Context, probes *sync.WaitGroup, ids []string, probe probeFunc) {
	p, alive := c.presence, c.gossipView().Alive
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.peers, func(id string, _ *peerPresence) bool { return !slices.Contains(ids, id) })
	maps.DeleteFunc(p.heard, func(_ string, at time.Time) bool { return time.Since(at) > stableTime })
	for _, id := range ids {
		if id == c.cfg.NodeID {
			continue
		}
		if p.peers[id] == nil {
			p.peers[id] = &peerPresence{}
		}
		if peer := p.peers[id]; !peer.probing {
			peer.probing = true
			probes.Go(func() {
				err := probe(ctx, id, peer)
				p.finish(id, peer, err, alive[id])
				c.checkOtherCluster(ctx, id, err)
			})
		}
	}
}

// finish notes how a probe has ended. wasAlive is what gossip said before the probe.
func (p *presence) finish(id string, peer *peerPresence, err error, wasAlive bool) {
	result, cause := probeFailed, mux.CauseOf(err)
	if err == nil {
		result = probeAnswered
	} else if wasAlive && cause == base.LinkRefused {
		result = probeRefused
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer.result != result {
		select {
		case p.news <- struct{}{}:
		default:
		}
	}
	if peer.cause == "" {
		peer.failingSince = time.Now()
	}
	if cause == base.LinkLargePackets {
		peer.lostPackets = time.Now()
	}
	peer.probing, peer.result, peer.cause = false, result, cause
	if !p.runs(id, peer) {
		peer.absent = time.Now()
	}
}

// probeRequest is the payload of a probe: a version and the ID of its sender. Older releases ignore it.
func (c *Cluster) probeRequest() []byte { return append([]byte{probeRequestVersion}, c.cfg.NodeID...) }

const probeRequestVersion = 1

// noteProbe records the sender of a probe, if it names a member.
func (c *Cluster) noteProbe(request []byte) {
	if len(request) < 2 || request[0] != probeRequestVersion {
		return
	}
	n, found := c.catalog.State().Node(string(request[1:]))
	if !found {
		return
	}
	p := c.presence
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heard[n.ID] = time.Now()
}

// heardFrom returns when the last probe from a member arrived; zero if none has.
func (p *presence) heardFrom(id string) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.heard[id]
}

// signsOf reports whether probes in either direction show that a member is running, and whether its port refused the last probe.
func (p *presence) signsOf(id string) (runs, refused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	if peer == nil {
		return time.Since(p.heard[id]) < heardBriefly, false
	}
	return p.runs(id, peer), peer.cause == base.LinkRefused
}

// runs reports whether probes in either direction show that a member is running. The caller holds p.mu.
func (p *presence) runs(id string, peer *peerPresence) bool {
	heard, limit := p.heard[id], heardBriefly
	if heard.After(peer.failingSince) {
		limit = heardTimeout
	}
	return peer.result == probeAnswered || time.Since(heard) < limit
}

// isReturning reports whether a member was absent so recently that gossip may not know of its return yet.
func (p *presence) isReturning(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	return peer != nil && time.Since(peer.absent) < stableTime
}

// losingPackets returns the members whose probes have lately failed because large packets were lost.
func (p *presence) losingPackets() (ids []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, peer := range p.peers {
		if time.Since(peer.lostPackets) < stableTime { // remembered, since other probes time out before they learn the cause
			ids = append(ids, id)
		}
	}
	return ids
}

// resultOf returns how the last probe of a member ended.
func (p *presence) resultOf(id string) probeResult {
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer := p.peers[id]; peer != nil {
		return peer.result
	}
	return notProbed
}

// probeLiveness probes a member with methodIdentify. Unlike methodPresence, that does not make the member probe all other nodes.
func (c *Cluster) probeLiveness(ctx context.Context, id string, peer *peerPresence) error {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	_, err := c.call(ctx, id, methodIdentify, c.probeRequest())
	if err != nil {
		return err
	}
	c.tellAhead(ctx, id)
	if c.isDown(id) && c.isStarting(ctx, id) {
		c.presence.mu.Lock()
		peer.absent = time.Now()
		c.presence.mu.Unlock()
	}
	return nil
}

// isStarting reports whether a member that responds to methodIdentify still refuses other requests.
func (c *Cluster) isStarting(ctx context.Context, id string) bool {
	_, err := c.call(ctx, id, methodEvictionOptions, nil)
	return errors.Is(err, base.ErrUnavailable)
}

// probePresence is the probeFunc that also asks for the node's labels, and for whether it is serving.
func (c *Cluster) probePresence(ctx context.Context, id string, peer *peerPresence) error {
	ctx, cancel := context.WithTimeout(ctx, presenceTimeout)
	defer cancel()
	response, err := c.call(ctx, id, methodPresence, c.probeRequest())
	c.presence.mu.Lock()
	peer.record(response, err, ctx.Err() != nil)
	answered := peer.failures == 0
	c.presence.mu.Unlock()
	c.noteQuorum()
	if !answered {
		return err
	}
	c.tellAhead(ctx, id)
	return nil
}

// record notes the response to a presence probe.
func (p *peerPresence) record(response []byte, err error, timedOut bool) {
	switch {
	case err == nil:
		if p.probeResponse, err = decodePresence(response); err != nil {
			p.probeResponse = probeResponse{Serving: true} // the node is alive, but uses a newer encoding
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

// noteQuorum advances quorumAt to the latest time at which this node reached either a majority of the members, or a majority
// of the catalog's replicas. The second rule covers small clusters, and those with an even number of members.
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
