package raftnode

import (
	"sync"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/statemachine"
)

// This file is the flow control of a group. DESIGN.md of package replication gives the reasons.
const (
	// noRateLimit is a size at which dragonboat's rate limiter never trips. Once tripped, it refuses all proposals for eleven
	// election timeouts. Zero would disable the limiter too, but dragonboat would then log a warning for each rate limit report from
	// a node of release 0.2.0.
	noRateLimit = 1 << 62
	// maxLeaderBacklog bounds the bytes that a leader has logged but not applied, and the size of one entry.
	maxLeaderBacklog = 64 << 20
	// maxUnappliedBytes bounds the committed bytes that a follower has not applied. It drops further entries.
	maxUnappliedBytes = 96 << 20
	// targetBacklog is the backlog above which a follower slows its leader down. It is twice what a node has in flight.
	// A follower that gets down to caughtUpBacklog is no longer behind.
	targetBacklog   = 8 << 20
	caughtUpBacklog = targetBacklog / 4
	// burstTime is how long a follower may be behind without slowing its leader down, so that one large batch delays nothing.
	burstTime = 250 * time.Millisecond
	// maxAckGap is the longest time without an acknowledgement. Writes thus continue while a follower's store stalls.
	maxAckGap = time.Second
	// applyStepBytes is how much of a backlog is applied at once. dragonboat hands over up to 64 MiB, and flow control
	// would see no progress for seconds.
	applyStepBytes = 1 << 20
)

// ackGate decides which acknowledgements a follower sends. One that is withheld needs no timer or queue, because the leader
// asks again after each heartbeat. The zero value is ready, and it is safe for concurrent use.
type ackGate struct {
	mu          sync.Mutex
	behindSince time.Time // zero if the follower is not behind
	lastSent    time.Time
}

// withholds reports whether to drop an acknowledgement, given the committed bytes that are not applied yet.
func (g *ackGate) withholds(now time.Time, backlog uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case backlog <= caughtUpBacklog:
		g.behindSince = time.Time{}
	case backlog <= targetBacklog:
	case g.behindSince.IsZero():
		g.behindSince = now
	case now.Sub(g.behindSince) >= burstTime && now.Sub(g.lastSent) < maxAckGap:
		return true
	}
	g.lastSent = now
	return false
}

// withholdsAck implements transport.Config.WithholdsAck.
func (n *Node) withholdsAck(group, replica uint64) bool {
	found, ok := n.stateMachines.Load(ReplicaID{Group: GroupOf(group), Replica: replica})
	if !ok {
		return false
	}
	m := found.(*StateMachine)
	return m.acks.withholds(time.Now(), n.logs.CommittedBytesAfter(group, replica, m.Group.Index()))
}

// CheckRoom reports whether a leader has memory for another entry, given the index up to which it has applied its log. It returns
// dragonboat's ErrPayloadTooBig if the entry is too large, and ErrSystemBusy if the backlog is.
func (n *Node) CheckRoom(leader ReplicaID, applied uint64, entry []byte) error {
	if len(entry) >= maxLeaderBacklog {
		return dragonboat.ErrPayloadTooBig
	}
	fullAfter := func(index uint64) bool {
		return n.logs.BytesAfter(RaftID(leader.Group), leader.Replica, index) > maxLeaderBacklog
	}
	// The index from Node.LastApplied is slower to get, but it includes the empty entries of elections, whose size the log store may
	// overestimate.
	if fullAfter(applied) && fullAfter(n.LastApplied(leader.Group)) {
		return dragonboat.ErrSystemBusy
	}
	return nil
}

// applyStep returns how many of the entries to apply at once.
func applyStep(entries []statemachine.Entry) int {
	bytes := 0
	for i := range entries {
		bytes += len(entries[i].Cmd)
		if bytes >= applyStepBytes {
			return i + 1
		}
	}
	return len(entries)
}
