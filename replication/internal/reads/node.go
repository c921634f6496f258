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

// Config is what a Node works with.
type Config struct {
	Name   string // of the node
	Reader *Reader
	Engine *raftnode.Node
	Clock  *base.SteadyClock
	// GroupByID returns a group, with or without a replica.
	GroupByID func(base.GroupID) *Group
	// Finalized reports whether all nodes understand requests for leases.
	Finalized func() bool

	CallTimeout       base.CallTimeout // for readers without a deadline
	Tick              time.Duration    // a fifteenth of an election timeout
	AttemptTimeout    time.Duration    // of the first attempt of a request to raft
	MaxAttemptTimeout time.Duration
	RequestTimeout    time.Duration // after which a request is not repeated any more
	MaxClockOffset    time.Duration // between two nodes
}

// Node is what the raft groups of one node share. It confirms that their replicas are current.
type Node struct {
	Config
	Tasks inflight.Tasks // goroutines of read rounds and of proposals

	background context.Context // ended by Close; for requests that no caller waits for
	cancel     context.CancelFunc

	mu      sync.Mutex // protects what follows
	queue   []*Group   // whose next round is to start
	runners int        // goroutines that start rounds; at most maxRounds

	peers     sync.Map    // node name -> *peerState
	congested atomic.Bool // the node that has answered last is, see transport.RoundTrips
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

// Background ends when the node is closed.
func (n *Node) Background() context.Context { return n.background }

// NewGroup returns a group without a replica.
func (n *Node) NewGroup(id base.GroupID) *Group { return &Group{ID: id, node: n} }

// WaitCurrent returns once this node shows, of the given shards, everything that was acknowledged
// anywhere before the call.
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
	var seen map[*Group]bool // of many groups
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

// WaitRecent is WaitCurrent for what was acknowledged longer ago than within.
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

// Unavailable counts the shards that do not answer before ctx ends and have no leader that this
// node knows of: one with a leader may only be slow. All count while the node is cut off, since
// it hears from a leader also if it cannot send it anything.
func (n *Node) Unavailable(ctx context.Context) (unavailable int) {
	groups := n.groupsOf(n.Reader.AllShards)
	failed := map[*Group]bool{}
	n.contact.beginProbe()
	for i, r := range n.joinRounds(groups) {
		_ = r.wait(ctx) // the end of ctx says nothing about the group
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
