package transport

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// LateTime is how long other nodes are preferred to a node that responded late.
	LateTime = 5 * time.Second
	// DistanceUnit is the precision with which round trips are compared, so that the nodes of one site count as equally near.
	DistanceUnit = 2 * time.Millisecond
	// otherZoneTime is how long a leader in another zone is assumed to stay there.
	otherZoneTime = 10 * time.Second
)

// ZoneRouter is a Router that also knows the zones of nodes.
type ZoneRouter interface {
	// Zone returns the zone of a node; "" if it has none.
	Zone(node string) string
}

// quorumRoute caches the leader and voters that the quorum gets of a group ask. It may safely be outdated, because the leader
// verifies the term and the witnesses.
type quorumRoute struct {
	group   base.GroupID
	known   atomic.Pointer[Leadership] // nil while unknown, and gets then go to a replica
	retryAt atomic.Int64               // earliest time of the next lookup, in Unix nanoseconds
}

// forget discards an outdated leadership, so that the gets of the group go to a replica until the next lookup.
func (r *quorumRoute) forget(outdated *Leadership) {
	if r.known.CompareAndSwap(outdated, nil) {
		r.retryAt.Store(time.Now().Add(minBackoff).UnixNano())
	}
}

func (s *quorumGets) route(group base.GroupID) *quorumRoute {
	r, found := s.routes.Load(group)
	if !found {
		r, _ = s.routes.LoadOrStore(group, &quorumRoute{group: group})
	}
	return r.(*quorumRoute)
}

// lookUpSoon starts a lookup unless one was made recently. No get waits for it.
func (s *quorumGets) lookUpSoon(r *quorumRoute) {
	now, retryAt := time.Now(), r.retryAt.Load()
	if now.UnixNano() >= retryAt && r.retryAt.CompareAndSwap(retryAt, now.Add(minBackoff).UnixNano()) && s.Enabled() {
		s.Spawn(func() { s.lookUp(r) })
	}
}

// lookUp asks a replica which node leads the group, and then asks that node for its term and voters.
func (s *quorumGets) lookUp(r *quorumRoute) {
	ctx, cancel := context.WithTimeout(s.Background, minBackoff)
	defer cancel()
	node := s.router.Reader(r.group)
	l := s.findLeader(ctx, node, r.group)
	if l.Leader.Node != node {
		l = s.findLeader(ctx, l.Leader.Node, r.group)
	}
	switch {
	case len(l.Voters) == 0: // a new leader may not know its voters yet, but the request makes it look them up
	case s.avoidsZone(&l):
		r.retryAt.Store(time.Now().Add(otherZoneTime).UnixNano())
	default:
		r.known.Store(&l)
	}
}

// findLeader returns the zero Leadership if the node does not respond.
func (s *quorumGets) findLeader(ctx context.Context, node string, group base.GroupID) Leadership {
	if node == "" {
		return Leadership{}
	}
	buf, err := s.router.AskNode(ctx, node, (&Request{Kind: FindLeader, Group: group}).Append(nil))
	if err != nil {
		return Leadership{}
	}
	l, err := DecodeLeadership(buf)
	if err != nil {
		return Leadership{}
	}
	return l
}

// avoidsZone reports whether quorum gets should be avoided because the leader is in another zone while this node's zone has a
// voter. Reading from that voter keeps the values within the zone.
func (s *quorumGets) avoidsZone(l *Leadership) bool {
	zones, ok := s.router.(ZoneRouter)
	if !ok {
		return false
	}
	own := zones.Zone(s.Self)
	isNear := func(m Member) bool { return zones.Zone(m.Node) == own }
	return own != "" && !isNear(l.Leader) && slices.ContainsFunc(l.Voters, isNear)
}

// witnesses chooses voters that form a majority together with the leader. It prefers voters that were not late recently, then the
// nearest, then this node, and then nodes that get a request anyway.
func (s *quorumGets) witnesses(l *Leadership, isAsked func(node string) bool) []Member {
	type candidate struct {
		Member
		lateAt   int64
		distance time.Duration
		requests int
	}
	candidates := make([]candidate, 0, 4)
	recent := time.Now().Add(-LateTime).UnixNano()
	for _, v := range l.Voters {
		if v.Replica == l.Leader.Replica {
			continue
		}
		node := s.gets.queues(v.Node)
		c := candidate{Member: v, lateAt: max(node.lateAt.Load(), recent), distance: node.quorumTrips.Fastest() / DistanceUnit, requests: 2}
		if v.Node == s.Self {
			c.requests = 0
		} else if isAsked(v.Node) {
			c.requests = 1
		}
		candidates = append(candidates, c)
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.lateAt, b.lateAt), cmp.Compare(a.distance, b.distance), cmp.Compare(a.requests, b.requests))
	})
	chosen := make([]Member, min(len(l.Voters)/2, len(candidates)))
	for i := range chosen {
		chosen[i] = candidates[i].Member
	}
	return chosen
}
