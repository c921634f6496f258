package reads

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/raftnode"
)

// Config configures a Node.
type Config struct {
	Name   string // of the node
	Reader *Reader
	Engine *raftnode.Node
	Clock  *base.SteadyClock
	// GroupByID returns a group, with or without a replica.
	GroupByID func(base.GroupID) *Group
	// Finalized reports whether all nodes understand requests for leases.
	Finalized func() bool

	CallTimeout       base.CallTimeout // applies to readers without a deadline
	Tick              time.Duration    // the unit of short waits: a fifteenth of an election timeout, not raft's tick
	AttemptTimeout    time.Duration    // timeout of the first attempt of a request to raft
	MaxAttemptTimeout time.Duration
	RequestTimeout    time.Duration // total time after which a request is not retried
	MaxClockOffset    time.Duration // the largest allowed difference between the clocks of two nodes
}

// Node holds the state that the raft groups of one node share. It runs the read rounds that confirm that their replicas are current.
type Node struct {
	Config
	Tasks inflight.Tasks // goroutines of read rounds and of proposals

	background context.Context // canceled by Close; for requests that no caller waits for
	cancel     context.CancelFunc

	mu      sync.Mutex // protects what follows
	queue   []*Group   // groups whose next round is waiting to start
	runners int        // goroutines that start rounds; at most maxRounds

	peers     sync.Map    // node name -> *peerState
	congested atomic.Bool // whether the node that responded last is congested; see transport.RoundTrips
	contact   contact
}

// NewNode returns a Node without groups.
func NewNode(cfg Config) *Node {
	n := &Node{Config: cfg}
	n.contact.epoch = time.Now()
	n.background, n.cancel = context.WithCancel(context.Background())
	return n
}

// Close stops all goroutines and waits for them.
func (n *Node) Close() {
	n.cancel()
	n.Tasks.Close()
}

// Stopped reports whether Close has been called.
func (n *Node) Stopped() bool { return n.background.Err() != nil }

// Background returns a context that is canceled when the node is closed.
func (n *Node) Background() context.Context { return n.background }

// NewGroup returns a group without a replica.
func (n *Node) NewGroup(id base.GroupID) *Group { return &Group{ID: id, node: n} }

// WaitCurrent waits until this node's replicas of the shards have applied everything that was acknowledged anywhere before the call.
func (n *Node) WaitCurrent(ctx context.Context, shards []base.ShardID) error {
	if len(shards) == 1 {
		return n.Reader.Shard(shards[0]).Group().WaitCurrent(ctx)
	}
	for _, r := range n.joinRounds(n.groupsOf(shards)) {
		if err := r.wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// groupsOf returns the groups of some shards, each once.
func (n *Node) groupsOf(shards []base.ShardID) []*Group {
	groups := make([]*Group, 0, min(len(shards), 8))
	var seen map[*Group]bool // replaces the linear search once there are many groups
	for _, id := range shards {
		g := n.Reader.Shard(id).Group()
		if seen != nil && seen[g] || seen == nil && slices.Contains(groups, g) {
			continue
		}
		groups = append(groups, g)
		if seen == nil && len(groups) == 32 {
			seen = map[*Group]bool{}
			for _, g := range groups {
				seen[g] = true
			}
		}
		if seen != nil {
			seen[g] = true
		}
	}
	return groups
}

// joinRounds joins the next round of each group.
func (n *Node) joinRounds(groups []*Group) []*round {
	rounds := make([]*round, len(groups))
	var queue []*Group
	for i, g := range groups {
		r, mustStart := g.joinRound()
		if rounds[i] = r; mustStart {
			queue = append(queue, g)
		}
	}
	if len(queue) > 0 {
		n.startRounds(queue...)
	}
	return rounds
}

// WaitRecent is like WaitCurrent, but waits only for writes that were acknowledged more than within ago.
func (n *Node) WaitRecent(ctx context.Context, shards []base.ShardID, within time.Duration) error {
	var old []base.ShardID
	for _, id := range shards {
		if n.Reader.Shard(id).Staleness() > within {
			old = append(old, id)
		}
	}
	if len(old) == 0 {
		return nil
	}
	return n.WaitCurrent(ctx, old)
}

// Unavailable counts the shards whose read round does not succeed before ctx is done, and for which this node knows no leader. A shard
// with a leader may only be slow. While the node is cut off, all shards count, because a node can hear from a leader that it cannot
// send to.
func (n *Node) Unavailable(ctx context.Context) (unavailable int) {
	groups := n.groupsOf(n.Reader.AllShards)
	failed := map[*Group]bool{}
	n.contact.beginProbe()
	for i, r := range n.joinRounds(groups) {
		_ = r.wait(ctx) // an expired ctx says nothing about the group
		g := groups[i]
		leaderless := g.Replica.Load() == nil || g.Leader() == 0
		failed[g] = !r.succeeded() && leaderless && !g.servesRemotely()
	}
	if n.CutOffFor() > 0 {
		return len(n.Reader.AllShards)
	}
	for _, id := range n.Reader.AllShards {
		if failed[n.Reader.Shard(id).Group()] {
			unavailable++
		}
	}
	return unavailable
}
