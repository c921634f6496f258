package transport

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// maxQuorumGets is the maximum number of quorum gets in one batch.
	maxQuorumGets = 512
	// MaxQuorumBytes bounds the values in a response to QuorumGet. The remaining keys are skipped.
	MaxQuorumBytes = maxSharedGets * maxSharedValue
	// A witness counts as late after its fastest round trip plus a margin. The margin is lateFactor times the average duration of a
	// get, and at least minLateness.
	minLateness = 10 * time.Millisecond
	lateFactor  = 4
)

// QuorumConfig holds what quorum gets need from the local node, whose name is Self.
type QuorumConfig struct {
	Self string
	// Enabled reports whether all nodes understand the requests.
	Enabled func() bool
	// Spawn starts a goroutine that the node waits for when it closes, and reports false if the node is already closing.
	// Background is canceled when the node closes.
	Spawn      func(func()) bool
	Background context.Context
	// TrustLeaders skips the requests to witnesses, which breaks linearizability. It lets a test show that the checker notices.
	TrustLeaders bool
}

// quorumGets serves linearizable gets in one round trip. A batch collects the waiting gets of all groups. It asks each group's
// leader for the values. At the same time it asks enough other voters for a quorum, the witnesses, to confirm that they have not
// voted in a later term. Each node gets one request for all groups.
type quorumGets struct {
	QuorumConfig
	router Router
	gets   *sharedGets
	queue  getQueue
	routes sync.Map // base.GroupID -> *quorumRoute
}

// groupGets is the part of a batch for one group. It completes independently of the other parts, so a slow node delays only the
// groups that depend on it.
type groupGets struct {
	route      *quorumRoute
	leadership *Leadership
	keys       []base.Key
	done       chan struct{} // closed when reply is final

	// Until done is closed, only the goroutine that sends the batch may use the following fields.
	reply   QuorumReply // from the leader
	missing int         // number of replies still awaited
}

// end completes the part with success or failure, and wakes its callers. Later calls do nothing.
func (g *groupGets) end(ok bool) {
	if g.missing > 0 {
		g.missing = 0
		g.reply.OK = ok
		close(g.done)
	}
}

// quorumRequest is the part of a batch for one node.
type quorumRequest struct {
	node    string
	groups  []*groupGets // one for each query
	queries []QuorumQuery
	replies []QuorumReply // nil after a failure
	ended   bool          // count has processed its replies
}

// WithQuorumGets returns a Client whose QuorumGet is enabled.
func (c Client) WithQuorumGets(cfg QuorumConfig) Client {
	c.quorums = &quorumGets{QuorumConfig: cfg, router: c.router, gets: c.gets}
	return c
}

// QuorumGetsWait reports whether a batch of quorum gets is waiting or in flight.
func (c Client) QuorumGetsWait() bool { return c.quorums != nil && c.quorums.queue.busy.Load() }

// QuorumGet performs a linearizable get in one round trip. If it cannot confirm the result, it reports false, and the caller must
// read from a replica instead.
func (c Client) QuorumGet(ctx context.Context, shard base.ShardID, key base.Key) (_ base.Item, ok bool) {
	s := c.quorums
	if s == nil {
		return base.Item{}, false
	}
	route := s.route(c.groupOf(shard))
	leadership := route.known.Load()
	if leadership == nil {
		s.lookUpSoon(route)
		return base.Item{}, false
	}
	var g *groupGets
	var at int
	b, first := s.queue.join(maxQuorumGets, func(b *getBatch) {
		g = b.groupOf(route, leadership)
		at = len(g.keys)
		g.keys = append(g.keys, key)
	})
	if b == nil {
		return base.Item{}, false
	}
	if first && !s.Spawn(func() { s.send(b) }) {
		s.send(b) // fails at once, since the node is closed
	}
	select {
	case <-g.done:
	case <-ctx.Done():
		return base.Item{}, false
	}
	if !g.reply.OK || slices.Contains(g.reply.Skipped, uint64(at)) {
		return base.Item{}, false
	}
	it := g.reply.Items[at]
	it.Key = key
	return it, true
}

// groupOf returns the part for a group, and adds it if necessary. REQUIRES: getQueue.mu is held.
func (b *getBatch) groupOf(route *quorumRoute, leadership *Leadership) *groupGets {
	for _, g := range b.groups {
		if g.route == route {
			return g
		}
	}
	g := &groupGets{route: route, leadership: leadership, keys: make([]base.Key, 0, 8), done: make(chan struct{})}
	b.groups = append(b.groups, g)
	return g
}

// send waits for the batch's turn, sends its requests, and completes all its parts.
func (s *quorumGets) send(b *getBatch) {
	s.queue.awaitTurn(s.Background, b)
	defer s.queue.finish()
	ctx, cancel := context.WithTimeout(s.Background, s.gets.timeout())
	defer cancel()
	requests, lateness := s.plan(b.groups)
	responses := make(chan *quorumRequest, len(requests))
	began := time.Now()
	for _, q := range requests {
		if !s.Spawn(func() { responses <- s.ask(ctx, q) }) {
			responses <- q
		}
	}
	timer := time.NewTimer(lateness)
	defer timer.Stop()
	for received, late := 0, false; received < len(requests); {
		select {
		case <-timer.C:
			late = true
		case q := <-responses:
			s.deliverReplies(q)
			if received++; received == len(requests)/2+1 && q.replies != nil { // measure the median response, which one slow node does not affect
				s.gets.observeLatency(time.Since(began))
				s.queue.trips.Observe(began, time.Now())
			}
		}
		if late {
			s.giveUpOnWitnesses(requests)
		}
	}
}

// plan returns the requests for some groups, and the time after which their witnesses are late.
func (s *quorumGets) plan(groups []*groupGets) (requests []*quorumRequest, lateness time.Duration) {
	find := func(node string) int {
		return slices.IndexFunc(requests, func(q *quorumRequest) bool { return q.node == node })
	}
	add := func(to Member, g *groupGets, query QuorumQuery) {
		query.Group, query.Replica, query.Term = g.route.group, to.Replica, g.leadership.Term
		q := requests[find(to.Node)]
		q.groups, q.queries = append(q.groups, g), append(q.queries, query)
		g.missing++
	}
	include := func(node string) {
		if find(node) < 0 {
			requests = append(requests, &quorumRequest{node: node})
		}
	}
	for _, g := range groups {
		include(g.leadership.Leader.Node)
	}
	var distance time.Duration
	for _, g := range groups {
		read := QuorumQuery{Keys: g.keys}
		for _, w := range s.witnesses(g.leadership, func(node string) bool { return find(node) >= 0 }) {
			read.Witnesses = append(read.Witnesses, w.Replica)
			distance = max(distance, s.gets.queues(w.Node).quorumTrips.Fastest())
			if !s.TrustLeaders {
				include(w.Node)
				add(w, g, QuorumQuery{})
			}
		}
		add(g.leadership.Leader, g, read)
	}
	return requests, distance + max(minLateness, lateFactor*time.Duration(s.gets.averageLatency.Load()))
}

// ask sends a request, and returns it with the replies.
func (s *quorumGets) ask(ctx context.Context, q *quorumRequest) *quorumRequest {
	began := time.Now()
	buf, err := s.router.AskNode(ctx, q.node, AppendQuorumQueries((&Request{Kind: QuorumGet}).Append(make([]byte, 0, 512)), q.queries))
	if err == nil {
		q.replies, err = decodeRepliesTo(q.queries, buf)
	}
	if err == nil {
		s.gets.queues(q.node).quorumTrips.Observe(began, time.Now())
	}
	return q
}

// decodeRepliesTo decodes a response. It checks that there is one reply for each query, and that each successful reply has one
// item for each key.
func decodeRepliesTo(queries []QuorumQuery, buf []byte) ([]QuorumReply, error) {
	replies, err := DecodeQuorumReplies(buf)
	if err != nil {
		return nil, err
	}
	if !slices.EqualFunc(queries, replies, func(q QuorumQuery, a QuorumReply) bool { return !a.OK || len(a.Items) == len(q.Keys) }) {
		return nil, fmt.Errorf("%w: the replies do not match the queries", base.ErrUnavailable)
	}
	return replies, nil
}

// deliverReplies passes the replies of one node to their groups, and completes the groups that have failed or have all their
// replies.
func (s *quorumGets) deliverReplies(q *quorumRequest) {
	q.ended = true
	firstFailure := q.replies == nil && !s.markLate(q.node)
	for i, g := range q.groups {
		isLeader := len(q.queries[i].Keys) > 0
		switch {
		case g.missing == 0:
		case firstFailure && !isLeader:
			g.end(false) // the next batch asks another witness
		case q.replies == nil || !q.replies[i].OK:
			g.route.forget(g.leadership)
			g.end(false)
		default:
			if isLeader {
				g.reply = q.replies[i]
				s.backOffIfLarge(g.reply.Items)
			}
			if g.missing == 1 {
				g.end(true)
			} else {
				g.missing--
			}
		}
	}
}

// backOffIfLarge suspends quorum gets for a while if the values are large. Gets then go to a replica, which may be local and so
// avoids sending the values over the network.
func (s *quorumGets) backOffIfLarge(items []base.Item) {
	if valueBytes(items) > maxSharedValue*len(items) {
		s.queue.backOff(0)
	}
}

// giveUpOnWitnesses fails the groups that have their leader's reply but still wait for a witness. Their gets fall back to a
// replica, which can ask other voters.
func (s *quorumGets) giveUpOnWitnesses(requests []*quorumRequest) {
	for _, q := range requests {
		for _, g := range q.groups {
			if !q.ended && g.missing > 0 && g.reply.OK {
				s.markLate(q.node)
				g.end(false)
			}
		}
	}
}

// markLate records that a node was late or failed, so that other witnesses are preferred. It reports whether the node was
// already marked within the last LateTime.
func (s *quorumGets) markLate(node string) (already bool) {
	now := time.Now().UnixNano()
	return now-s.gets.queues(node).lateAt.Swap(now) < int64(LateTime)
}
