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
	// turnTicks is how many ticks a voter has to win its election before the next voter takes its turn. A voter loses if others
	// have newer entries.
	turnTicks = 3
	// turnSaves is how many saves of the raft log are added to a turn on a slow disk: the candidate and a voter each finish a
	// running save, and then do another one.
	turnSaves = 4
	// refusalTimeout is how long to wait for a node to refuse connections. An exiting process closes its sockets one by one, and
	// its listener may be the last. The pause between dial attempts starts at firstRefusalPause, and doubles.
	refusalTimeout    = 100 * time.Millisecond
	firstRefusalPause = time.Millisecond
)

// LeaderExitedMessage is the message that a node logs when it starts elections without waiting for the election timeout.
const LeaderExitedMessage = "a leader's process exited; electing a new leader"

// candidacy is a voter on this node whose leader's process has exited.
type candidacy struct {
	group, replica, leader uint64
	turn                   int // position in the order in which the remaining voters start elections
	tried                  bool
}

// replaceLeaders starts elections immediately, without waiting for the election timeout. leaders maps each affected group to
// its leader's replica ID. It is called when the connection from these leaders has closed. It starts no election unless their node
// also refuses new connections, which shows that its process has exited.
func (n *Node) replaceLeaders(ctx context.Context, leaders map[uint64]uint64, elect func(group, replica uint64)) {
	select {
	case <-n.opened:
	default:
		return // no replica has started
	}
	address := ""
	for group, leader := range leaders { // all these leaders are, or were, on the same node
		if at, _, err := n.registry.Resolve(group, leader); err == nil {
			address = at
		}
	}
	n.internals.resetBreakers(func(to string) bool { return to != address }) // vote requests must reach a node that has just come back
	if address == "" || !n.refuses(ctx, address) {
		return
	}
	began, all := time.Now(), n.candidacies(leaders)
	if len(all) > 0 {
		n.cfg.Logger.Info(LeaderExitedMessage, "address", address, "groups", len(all))
	}
	for turnTime := time.Duration(0); len(all) > 0; {
		turnTime = max(turnTime, n.turnTime())
		turn := int(time.Since(began) / turnTime)
		all = slices.DeleteFunc(all, func(c *candidacy) bool { return n.campaignInTurn(c, turn, elect) })
		select {
		case <-ctx.Done():
			return
		case <-time.After(turnTime / (20 * turnTicks)): // not more often, because election requests pile up during a save
		}
	}
}

// turnTime returns how long a voter has to win its election, assuming that its disk is as fast as this node's.
func (n *Node) turnTime() time.Duration {
	save := n.timers.lastSlowSave()
	if running := n.logs.SavingFor(); running >= slowSave {
		save = max(save, min(running, maxCountedSave))
	}
	return turnTicks*n.cfg.Tick + turnSaves*save
}

// campaignInTurn makes a voter start an election if it is the voter's turn, and reports whether its candidacy is over. Raft ignores the
// request while the voter has committed entries to apply, so it is repeated until the voter no longer follows the old leader.
func (n *Node) campaignInTurn(c *candidacy, turn int, elect func(group, replica uint64)) (over bool) {
	leader, _, known, err := n.raft.GetLeaderID(c.group)
	if err != nil || known && leader != c.leader || turn > c.turn {
		return true
	}
	vote := n.logs.Vote(c.group, c.replica)
	supportsAnother := !known && vote != 0 && vote != c.replica && vote != c.leader
	if supportsAnother { // that candidate has at least this voter's entries, and may still be waiting for slow disks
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

// candidacies returns a candidacy for each voter on this node whose group is a key of leaders.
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
