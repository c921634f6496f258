package raftnode

import (
	"context"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/lni/dragonboat/v4"

	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/errno"
	"github.com/distributedcache/cache/internal/mux"
)

const (
	// turnTicks is how long a voter has to win before the next one tries. It fails if others have later
	// entries.
	turnTicks = 3
	// turnSaves is added on a slow disk: the candidate and a voter each end one save and do another.
	turnSaves = 4
	// refusalTimeout is how long a node may take to refuse connections: a process that ends closes them
	// one by one, and what it listened on may be the last. After each attempt the pause doubles.
	refusalTimeout    = 100 * time.Millisecond
	firstRefusalPause = time.Millisecond
)

// LeadersEnded is logged when a node does not wait for an election timeout.
const LeadersEnded = "a leader's process exited; electing a new leader"

// candidacy is a voter of this node whose leader is gone.
type candidacy struct {
	group, replica, leader uint64
	turn                   int // the voters that are left try one after the other
	tried                  bool
}

// replaceLeaders has the groups of some leaders elect others at once, without waiting for an election
// timeout. It is called when the connection has ended over which these leaders sent, and does nothing unless
// their node refuses connections too: then its process has ended.
func (n *Node) replaceLeaders(ctx context.Context, leaders map[uint64]uint64, elect func(group, replica uint64)) {
	select {
	case <-n.opened:
	default:
		return // no replica has started
	}
	address := ""
	for group, leader := range leaders { // all are, or were, on one node
		if at, _, err := n.registry.Resolve(group, leader); err == nil {
			address = at
		}
	}
	n.internals.resetBreakers(func(to string) bool { return to != address }) // votes have to reach a node that has just returned
	if address == "" || !n.refuses(ctx, address) {
		return
	}
	began, all := time.Now(), n.candidacies(leaders)
	if len(all) > 0 {
		n.cfg.Logger.Info(LeadersEnded, "address", address, "groups", len(all))
	}
	for turnTime := time.Duration(0); len(all) > 0; {
		turnTime = max(turnTime, n.turnTime())
		turn := int(time.Since(began) / turnTime)
		all = slices.DeleteFunc(all, func(c *candidacy) bool { return n.stand(c, turn, elect) })
		select {
		case <-ctx.Done():
			return
		case <-time.After(turnTime / (20 * turnTicks)): // the orders pile up during a save
		}
	}
}

// turnTime returns how long a voter has to win, if its disk is like that of this node.
func (n *Node) turnTime() time.Duration {
	save := n.timers.lastSlowSave()
	if running := n.logs.SavingFor(); running >= slowSave {
		save = max(save, min(running, maxCountedSave))
	}
	return turnTicks*n.cfg.Tick + turnSaves*save
}

// stand has a voter start an election in its turn, and reports whether that is over. raft ignores the order
// while the voter has committed entries to apply, so it is repeated until the voter has left its leader.
func (n *Node) stand(c *candidacy, turn int, elect func(group, replica uint64)) (over bool) {
	leader, _, known, err := n.raft.GetLeaderID(c.group)
	if err != nil || known && leader != c.leader || turn > c.turn {
		return true
	}
	vote := n.logs.Vote(c.group, c.replica)
	supportsAnother := !known && vote != 0 && vote != c.replica && vote != c.leader
	if supportsAnother { // which may still be waiting for slow disks, and has at least this voter's entries
		return true
	}
	if turn == c.turn && (known || !c.tried) {
		elect(c.group, c.replica)
		c.tried = true
	}
	return false
}

// refuses reports whether no process listens at an address.
func (n *Node) refuses(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, refusalTimeout)
	defer cancel()
	for attempt := 0; ; attempt++ {
		conn, err := n.cfg.Network.Dial(ctx, address, mux.KindMessages)
		if err == nil {
			_ = conn.Close()
		}
		if errno.Is(err, syscall.ECONNREFUSED) {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(backoff.Delay(firstRefusalPause, refusalTimeout, attempt)):
		}
	}
}

// candidacies returns the voters of this node in the groups of some leaders.
func (n *Node) candidacies(leaders map[uint64]uint64) (all []*candidacy) {
	info := n.raft.GetNodeHostInfo(dragonboat.NodeHostInfoOption{SkipLogInfo: true})
	if info == nil {
		return nil // the node is closed
	}
	for _, s := range info.ShardInfoList {
		leader, affected := leaders[s.ShardID]
		voters := slices.DeleteFunc(slices.Sorted(maps.Keys(s.Replicas)), func(id uint64) bool { return id == leader })
		if turn := slices.Index(voters, s.ReplicaID); affected && turn >= 0 {
			all = append(all, &candidacy{group: s.ShardID, replica: s.ReplicaID, leader: leader, turn: turn})
		}
	}
	return all
}
