package raftnode

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/replication/internal/logstore"
)

// electionTimers applies the election timeouts that timeouts.go computes to the replicas of a node. It has no goroutine. Each step
// worker, a dragonboat goroutine that runs Raft and saves the log, calls afterSave at least once per tick, and before Raft sees the
// ticks that have piled up during its save. It is safe for concurrent use.
type electionTimers struct {
	node *Node

	mu       sync.Mutex // protects the fields below; while it is held, the lock of a replica is taken only with TryLock
	timeouts timeouts
	// stretched is set while a replica may have a longer timeout than the configured one.
	stretched bool
}

// afterSave implements logstore.Config.AfterSave. A probe blocks the step worker, which pauses the election timers of its replicas
// until the disk's speed is known.
func (e *electionTimers) afterSave(save logstore.Save) {
	if heard, due := e.observeSave(save); due {
		e.observeProbe(e.node.logs.Probe(save.Worker), heard)
	}
}

// observeSave sets the timeouts after a save, and returns the result of timeouts.claimProbe.
func (e *electionTimers) observeSave(save logstore.Save) (heard time.Time, due bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.timeouts.observeSave(save.Ended, save.Took, save.Synced)
	for i := range save.Updates {
		e.observeRole(save, &save.Updates[i])
	}
	e.setTimeouts(save)
	return e.timeouts.claimProbe(save.Ended, save.Worker)
}

func (e *electionTimers) observeProbe(probe logstore.Save, heard time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.timeouts.observeProbe(probe.Ended, probe.Took, probe.Synced, heard)
	e.setTimeouts(probe)
}

// observeRole records what an update shows about a replica: contact with its leader, or the start or the end of an election. Raft
// reports the leader again whenever it hears from the leader. REQUIRES: e.mu is held.
func (e *electionTimers) observeRole(save logstore.Save, u *raftpb.Update) {
	if u.LeaderUpdate.Term == 0 {
		return
	}
	r, leader := ReplicaID{Group: GroupOf(u.ShardID), Replica: u.ReplicaID}, u.LeaderUpdate.LeaderID
	if leader == 0 || leader == r.Replica {
		e.timeouts.forgetLeader(r)
	} else {
		e.timeouts.observeContact(save.Began(), r, save.Worker)
	}
	switch {
	case leader != 0:
		e.timeouts.observeLeader(r)
	case slices.ContainsFunc(u.Messages, func(m raftpb.Message) bool { return m.Type == raftpb.RequestVote }):
		e.timeouts.observeCampaign(save.Ended, r)
	}
}

// observeStall implements transport.Config.OnStallNotice.
func (e *electionTimers) observeStall(group, replica uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.timeouts.observeStall(time.Now(), ReplicaID{Group: GroupOf(group), Replica: replica})
}

// forget drops a replica that has stopped.
func (e *electionTimers) forget(r ReplicaID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.timeouts.forgetLeader(r)
}

// setTimeouts gives each replica the timeout that it needs after a save. REQUIRES: e.mu is held.
func (e *electionTimers) setTimeouts(save logstore.Save) {
	n, now, configured := e.node, save.Ended, e.timeouts.configured
	if !e.stretched && e.timeouts.configuredSuffices(now) {
		return
	}
	e.timeouts.forgetCampaigns(now)
	e.stretched = false
	for id := range n.stateMachines.Range {
		r := id.(ReplicaID)
		factor := max(1, (e.timeouts.of(now, r)+configured-1)/configured) // whole multiples change less often
		silentTicks := uint64(math.MaxUint64)
		if silence, follows := e.timeouts.silence(save.Began(), r); follows { // Raft has yet to see the ticks of the save
			silentTicks = uint64(silence / n.cfg.Tick)
		}
		done := n.internals.setElectionTicks(RaftID(r.Group), uint64(factor)*uint64(n.cfg.ElectionTicks), silentTicks)
		e.stretched = e.stretched || factor > 1 || !done
	}
}

// slowSave returns how long a save of this node takes at present, or 0 if that is not slow.
func (e *electionTimers) slowSave() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.timeouts.slowSave(time.Now())
}

// lastSlowSave is like slowSave, but the value does not expire while the node is idle.
func (e *electionTimers) lastSlowSave() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.timeouts.save
}

// SlowSave returns how long this node takes to save its Raft log at present, or 0 if that is not slow. A hung disk is not slow.
func (n *Node) SlowSave() time.Duration { return n.timers.slowSave() }

// SavingFor returns how long the oldest running save of the Raft log has taken, or 0.
func (n *Node) SavingFor() time.Duration { return n.logs.SavingFor() }

// setElectionTicks changes the election timeout of a replica. For a leader, that is the time in which it has to hear from a quorum.
// The elapsed ticks are scaled in proportion, but not raised above silentTicks, the real time since the leader was last heard from.
// If the replica's raft lock is taken, the call does nothing and returns false.
func (e hostInternals) setElectionTicks(shard, ticks, silentTicks uint64) (done bool) {
	node, found := e.replica(shard)
	if !found {
		return true
	}
	mu := fieldPtr[sync.Mutex](node, "raftMu")
	if !mu.TryLock() {
		return false
	}
	defer mu.Unlock()
	raft := fieldOf(node, "p", "raft")
	timeout := fieldPtr[uint64](raft, "electionTimeout")
	randomized := fieldPtr[uint64](raft, "randomizedElectionTimeout")
	elapsed := fieldPtr[uint64](raft, "electionTick")
	// Rounding down keeps a leader's timer below its timeout, which dragonboat asserts.
	*randomized = *randomized * ticks / *timeout
	*elapsed = min(*elapsed*ticks / *timeout, max(*elapsed, silentTicks))
	*timeout = ticks
	return true
}
