package reads

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/replication/internal/transport"
)

const (
	// checkTimeoutDivisor divides AttemptTimeout to give the time that other nodes have to answer a check. That is longer than a busy
	// node needs, and short compared with an election.
	checkTimeoutDivisor = 4
	// maxRequestsPerNode is how many requests to one node may run at a time.
	maxRequestsPerNode = 8
)

// check is one batched leadership check for several groups, with at most two requests to each node. Groups are added, then run is
// called once. It first asks only as many voters as a quorum needs, and the remaining ones only if those do not answer soon.
type check struct {
	node      *Node
	queries   map[target][]query
	fallback  map[target][]query
	reachable map[string]bool // cached results of isReachable
	done      chan struct{}   // closed when every group has its result

	mu   sync.Mutex // protects open and the counters of each groupCheck
	open int        // number of groups without a result
}

// target is where a request goes. Queries to voters are answered at once, so they do not share a
// request with queries to a leader, which may wait.
type target struct {
	node     string
	toLeader bool
}

type query struct {
	message transport.ReadIndexQuery
	group   *groupCheck
	agreed  bool // protected by check.mu
}

// groupCheck is the part of a check that concerns one group.
type groupCheck struct {
	needed      int // how many more nodes have to agree
	outstanding int // queries without an answer
	finished    bool
	index       uint64
	request     *leaseRequest // may be nil
	// done is called once. ok reports whether enough nodes have agreed, and index is the entry that the local replica has to apply.
	done func(ok bool, index uint64)
}

// peerState records how another node has responded to recent checks.
type peerState struct {
	running atomic.Int32 // requests in flight
	lateAt  atomic.Int64 // when it last responded so late that other voters were asked, in Unix nanoseconds
	retryAt atomic.Int64 // when to try it again after a failure, in Unix nanoseconds; 0 if the last request was answered
	trips   transport.RoundTrips
}

// recentlyLateAt returns lateAt, or 0 if that is too long ago to count.
func (p *peerState) recentlyLateAt(now time.Time) int64 {
	if at := p.lateAt.Load(); now.UnixNano()-at < int64(transport.LateTime) {
		return at
	}
	return 0
}

// sortVoters sorts the voters that respond in time to the front, and orders those by round-trip time.
func (n *Node) sortVoters(voters []transport.Member) {
	now := time.Now()
	slices.SortStableFunc(voters, func(a, b transport.Member) int {
		p, q := n.peer(a.Node), n.peer(b.Node)
		return cmp.Or(
			cmp.Compare(p.recentlyLateAt(now), q.recentlyLateAt(now)),
			cmp.Compare(p.trips.Fastest()/transport.DistanceUnit, q.trips.Fastest()/transport.DistanceUnit),
			cmp.Compare(p.lateAt.Load(), q.lateAt.Load()),
		)
	})
}

func (n *Node) newCheck() *check {
	return &check{node: n, queries: map[target][]query{}, reachable: map[string]bool{}, done: make(chan struct{})}
}

func (n *Node) peer(node string) *peerState {
	p, found := n.peers.Load(node)
	if !found {
		p, _ = n.peers.LoadOrStore(node, &peerState{})
	}
	return p.(*peerState)
}

// isReachable reports whether a node is worth asking: it answered the last request, and not too many requests to it are running.
// After a failure, the node is tried once in each AttemptTimeout.
func (c *check) isReachable(node string) bool {
	reachable, known := c.reachable[node]
	if !known {
		p, now := c.node.peer(node), time.Now()
		retryAt := p.retryAt.Load()
		reachable = node != "" && p.running.Load() < maxRequestsPerNode &&
			(retryAt == 0 || now.UnixNano() >= retryAt && p.retryAt.CompareAndSwap(retryAt, now.Add(c.node.AttemptTimeout).UnixNano()))
		c.reachable[node] = reachable
	}
	return reachable
}

func (c *check) add(to target, q query) { c.queries[to] = append(c.queries[to], q) }

// addLeader adds queries that ask the voters of a group whether this node's replica r still leads in a term. done gets the highest
// commit index that the leader has sent, since followers may already serve reads up to that index. addLeader returns false, and never
// calls done, if the leadership is in doubt or too few voters can be asked.
func (c *check) addLeader(g *Group, r *GroupReplica, term uint64, request *leaseRequest, done func(ok bool, index uint64)) bool {
	host := g.node.Engine
	voters := g.Voters(r, term)
	if !isVoter(voters, r.ID) || !host.NoLaterVote(g.ID, r.ID, term) {
		return false
	}
	if len(voters) < leaseVoters {
		request.cancel()
	}
	s := &groupCheck{needed: majority(voters) - 1, index: host.SentCommit(g.ID), request: request, done: done}
	if s.needed == 0 {
		done(true, s.index)
		return true
	}
	var others []transport.Member
	for _, v := range voters {
		if v.Replica != r.ID && c.isReachable(v.Node) {
			others = append(others, v)
		}
	}
	if len(others) < s.needed {
		return false
	}
	c.node.sortVoters(others)
	s.outstanding = len(others)
	c.open++
	for i, v := range others {
		message := transport.ReadIndexQuery{Group: g.ID, Replica: v.Replica, Term: term, Lease: request.pending()}
		to, q := target{node: v.Node}, query{message: message, group: s}
		if i < s.needed {
			c.add(to, q)
			continue
		}
		if c.fallback == nil {
			c.fallback = map[target][]query{}
		}
		c.fallback[to] = append(c.fallback[to], q)
	}
	return true
}

// addFollower adds a query that asks the leader of a group which entry this node's replica r has to apply. It returns false, and
// never calls done, if the leader cannot be asked.
func (c *check) addFollower(g *Group, r *GroupReplica, leader, term uint64, request *leaseRequest, done func(ok bool, index uint64)) bool {
	to := target{node: g.NodeOf(leader), toLeader: true}
	voted, known := g.node.Engine.LastTerm(g.ID, r.ID)
	if !known || !c.isReachable(to.node) {
		return false
	}
	if voted != term {
		request.cancel()
	}
	c.open++
	message := transport.ReadIndexQuery{Group: g.ID, Replica: r.ID, Term: voted, Follower: true, Lease: request.pending()}
	c.add(to, query{message: message, group: &groupCheck{needed: 1, outstanding: 1, request: request, done: done}})
	return true
}

// run sends the queries, and returns when every group has its result. It does not wait for slow nodes: after a quarter of a tick
// it also asks the remaining voters, and returns while the results are still pending. Every group has its result after twice the
// timeout at the latest.
func (c *check) run(ctx context.Context, timeout time.Duration) {
	if c.open == 0 {
		return
	}
	c.ask(ctx, timeout, c.queries)
	select {
	case <-c.done:
		return
	case <-time.After(c.node.Tick / 4):
	}
	if len(c.fallback) == 0 {
		return
	}
	c.markLate()
	c.ask(ctx, timeout, c.fallback)
}

// markLate records which of the nodes that were asked first have not agreed yet.
func (c *check) markLate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for to, queries := range c.queries {
		if slices.ContainsFunc(queries, func(q query) bool { return !q.agreed }) {
			c.node.peer(to.node).lateAt.Store(time.Now().UnixNano())
		}
	}
}

// ask sends queries to nodes.
func (c *check) ask(ctx context.Context, timeout time.Duration, queries map[target][]query) {
	for to, q := range queries {
		if !c.node.Tasks.Spawn(func() { c.sendTo(ctx, timeout, to.node, q) }) {
			c.handleReplies(q, nil)
		}
	}
}

func (c *check) sendTo(ctx context.Context, timeout time.Duration, node string, queries []query) {
	messages := make([]transport.ReadIndexQuery, len(queries))
	for i := range queries {
		messages[i] = queries[i].message
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	peer := c.node.peer(node)
	peer.running.Add(1)
	began := time.Now()
	replies, err := c.node.Reader.Remote.ReadIndex(ctx, node, messages)
	peer.running.Add(-1)
	if err == nil {
		peer.trips.Observe(began, time.Now())
		c.node.congested.Store(peer.trips.Congestion() > 0)
	}
	retryAt := int64(0)
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		retryAt = time.Now().Add(c.node.AttemptTimeout).UnixNano()
	}
	peer.retryAt.Store(retryAt)
	c.handleReplies(queries, replies)
}

// handleReplies counts the replies of one node. A missing reply is a refusal.
func (c *check) handleReplies(queries []query, replies []transport.ReadIndexReply) {
	for i, q := range queries {
		var reply transport.ReadIndexReply
		if i < len(replies) {
			reply = replies[i]
		}
		if s := q.group; c.countReply(&queries[i], reply) {
			s.done(s.needed == 0, max(s.index, reply.Index))
		}
	}
}

// countReply counts one reply, and reports whether it decides the result of the group.
func (c *check) countReply(q *query, reply transport.ReadIndexReply) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	q.agreed = reply.OK
	s := q.group
	if s.finished {
		return false
	}
	s.outstanding--
	if reply.OK {
		s.needed--
		if !reply.Lease {
			s.request.cancel()
		}
	}
	s.finished = s.needed == 0 || s.outstanding < s.needed
	if s.finished {
		if c.open--; c.open == 0 {
			close(c.done)
		}
	}
	return s.finished
}

// HandleQueries answers the ReadIndexQueries of another node. Queries to a voter are answered at once. A follower's query to its
// leader may need a check among the voters, and waits until the leader has itself applied the entry that it returns.
func (n *Node) HandleQueries(ctx context.Context, request []byte) ([]byte, error) {
	queries, err := transport.DecodeReadIndexQueries(request)
	if err != nil {
		return nil, err
	}
	if err := n.Engine.Failed(); err != nil {
		return nil, err
	}
	replies := make([]transport.ReadIndexReply, len(queries))
	check := n.newCheck()
	var waiting sync.WaitGroup
	for i, q := range queries {
		if !q.Follower {
			replies[i].OK = n.Engine.NoLaterVote(q.Group, q.Replica, q.Term)
			replies[i].Lease = replies[i].OK && q.Lease && n.promiseLease(q)
			continue
		}
		n.Engine.SendCommits(q.Group, q.Replica) // the follower will wait until it has applied the entry
		g := n.GroupByID(q.Group)
		waiting.Add(1)
		g.checkForFollower(check, q, func(r *GroupReplica, index uint64) {
			reply := func() {
				defer waiting.Done()
				if r != nil && g.waitApplied(r, index, n.Tick/2) {
					// The index is read after the grant, so that it covers any snapshot that the follower has acknowledged.
					granted := q.Lease && g.grantLease(r, q)
					replies[i] = transport.ReadIndexReply{OK: true, Index: r.Group.Index(), Lease: granted}
				}
			}
			if r == nil || g.AppliedIndex(r) >= index || !n.Tasks.Spawn(reply) {
				reply()
			}
		})
	}
	check.run(ctx, n.AttemptTimeout/checkTimeoutDivisor/2)
	waiting.Wait()
	return transport.AppendReadIndexReplies(nil, replies), nil
}

// ConfirmLeader reports whether this node leads the group and has applied everything that was acknowledged before the call. It
// waits for no disk, and returns false if anything is in doubt. A leader whose disk hangs is not confirmed.
func (g *Group) ConfirmLeader(ctx context.Context) bool {
	n, r := g.node, g.Replica.Load()
	if r == nil || !g.isHealthyLeader() {
		return false
	}
	type result struct {
		ok    bool
		index uint64
	}
	done, c := make(chan result, 1), n.newCheck()
	if !c.addLeader(g, r, g.Term(), nil, func(ok bool, index uint64) { done <- result{ok, index} }) {
		g.learnTerm(r) // for later calls
		return false
	}
	c.run(n.background, n.AttemptTimeout/checkTimeoutDivisor)
	select {
	case checked := <-done:
		return checked.ok && g.waitApplied(r, checked.index, n.Tick/2)
	case <-ctx.Done():
		return false
	}
}

// checkForFollower confirms, for a follower's query, that this node leads the group. done gets the local replica and the entry that
// the replica has to apply, or a nil replica if the leadership is in doubt.
func (g *Group) checkForFollower(c *check, q transport.ReadIndexQuery, done func(r *GroupReplica, index uint64)) {
	host := g.node.Engine
	r := g.Replica.Load()
	leader, term := host.Leader(g.ID)
	if r == nil || leader != r.ID {
		done(nil, 0)
		return
	}
	voters := g.Voters(r, term)
	if voters == nil {
		g.learnTerm(r) // for later queries
		done(nil, 0)
		return
	}
	// The query says in which term the follower last voted. The follower and this node may already be a majority.
	if q.Term <= term && isVoter(voters, q.Replica) && isVoter(voters, r.ID) && majority(voters) <= 2 && host.NoLaterVote(g.ID, r.ID, term) {
		done(r, host.SentCommit(g.ID))
		return
	}
	added := c.addLeader(g, r, term, nil, func(ok bool, index uint64) {
		if ok {
			done(r, index)
		} else {
			done(nil, 0)
		}
	})
	if !added {
		done(nil, 0)
	}
}
