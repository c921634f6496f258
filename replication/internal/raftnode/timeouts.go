package raftnode

import "time"

// A "save" is one write of the Raft log to disk (logstore.Store.SaveRaftState). dragonboat sends neither heartbeats nor votes during
// a save, and its election timeout is fixed. On slow disks, a leader would be deposed during a save, and each candidate would give up
// before the votes are durable. So a replica's timeout grows with the duration of its own node's saves, and a candidate waits longer
// after each failed election. Replicas with fast disks still replace a slow leader after the configured timeout.
//
// A follower that has saved nothing lately does not know its disk's speed. When its leader reports a stall, the follower therefore
// probes the disk with an empty save. Raft's safety does not depend on timeouts.
const (
	// slowSave is the duration from which a save is slow. Three such saves fit into an election timeout.
	slowSave = 150 * time.Millisecond
	// hungSave is the duration from which a disk is not slow but hung, as for diskio.Watchdog.
	hungSave = 10 * time.Second
	// maxCountedSave bounds the timeouts. The two step workers share a disk, so one save can take two syncs.
	maxCountedSave = 5 * time.Second

	// timeoutSaves is the election timeout, as a multiple of the duration of a save. A node may finish one save and do another before
	// it responds, and the save that begins a new log file takes three syncs.
	timeoutSaves = 5
	// rememberedSaves is how long a slow save affects the timeouts after it has finished, as a multiple of its duration. Counted from
	// its start, that is one election timeout, so a single stall does not delay a later failover.
	rememberedSaves = timeoutSaves - 1
	// overdueSaves is how long a follower waits for its leader before it probes the disk, in fifths (1/timeoutSaves) of its election
	// timeout. The follower checks once per tick, so with the configured timeout it probes at the third tick, and has one tick to spare.
	overdueSaves = 2
)

// timeouts decides the election timeouts of a node's replicas. It has no clock and no lock.
type timeouts struct {
	configured time.Duration // the shortest timeout
	// save is the duration of the longest recent save, or 0 if recent saves were fast. saved is when the last slow save finished.
	save  time.Duration
	saved time.Time
	// synced is when the last save with a sync ended.
	synced time.Time
	// followers has the replicas that know a leader on another node.
	followers map[ReplicaID]follower
	// campaigns has the replicas that have asked for votes since they last knew a leader.
	campaigns map[ReplicaID]campaign
}

// follower is the latest contact of a replica with its leader.
type follower struct {
	worker  uint64    // the step worker of the replica
	heard   time.Time // when Raft last restarted the replica's election timer
	probed  bool      // the disk was probed since then
	stalled time.Time // when the leader last sent a stall notice
}

// campaign is the latest election in which a replica has asked for votes.
type campaign struct {
	began time.Time
	wait  time.Duration // how long the replica waits for the votes
}

// observeSave records a save that has just finished. A save without a sync says nothing about the disk, unless it was slow.
func (t *timeouts) observeSave(now time.Time, took time.Duration, synced bool) {
	if synced {
		t.synced = now
	}
	switch {
	case took > hungSave:
		t.save = 0
	case took >= slowSave:
		t.save = max(min(took, maxCountedSave), t.slowSave(now)*7/8)
		t.saved = now
	case synced && t.save/4 >= slowSave:
		t.save /= 4
	case synced:
		t.save = 0
	}
}

// observeProbe records a probe that has just finished. It counts as a save that began when the leader was last heard from, so the
// probe does not extend the wait for a leader that has failed. A probe that only confirms the known speed is ignored.
func (t *timeouts) observeProbe(now time.Time, took time.Duration, synced bool, heard time.Time) {
	known := t.slowSave(now.Add(-took))
	confirmsKnown := took >= slowSave && took <= known*5/2 // it may have waited for the other worker's probe
	if confirmsKnown {
		return
	}
	before := t.saved
	t.observeSave(now, took, synced)
	if took >= slowSave {
		t.saved = later(before, heard.Add(took))
	}
}

// observeContact records that a replica has heard from its leader, which is on another node.
func (t *timeouts) observeContact(now time.Time, r ReplicaID, worker uint64) {
	if t.followers == nil {
		t.followers = map[ReplicaID]follower{}
	}
	t.followers[r] = follower{worker: worker, heard: now, stalled: t.followers[r].stalled}
}

// observeStall records that a replica's leader is running, but is waiting for its disk.
func (t *timeouts) observeStall(now time.Time, r ReplicaID) {
	if f, found := t.followers[r]; found {
		f.stalled = now
		t.followers[r] = f
	}
}

// forgetLeader records that a replica does not follow a leader on another node.
func (t *timeouts) forgetLeader(r ReplicaID) { delete(t.followers, r) }

// claimProbe reports whether a step worker must probe the disk now, and when it last heard from the stalled leaders. Each stall causes
// at most one probe, and none while other saves measure the disk. A leader that falls silent without a stall notice causes no probe.
func (t *timeouts) claimProbe(now time.Time, worker uint64) (heard time.Time, due bool) {
	fifth := max(t.configured/timeoutSaves, t.slowSave(now))
	if now.Sub(t.synced) < fifth {
		return heard, false
	}
	for r, f := range t.followers {
		overdue := now.Sub(f.heard) > overdueSaves*fifth
		stalled := f.stalled.After(f.heard.Add(-fifth)) // Raft may see the last heartbeat after the notice has arrived
		if f.worker == worker && overdue && stalled && !f.probed {
			f.probed = true
			t.followers[r] = f
			heard = later(heard, f.heard)
		}
	}
	return heard, !heard.IsZero()
}

// silence returns for how long a replica has not heard from its leader. found is false unless it follows another node.
func (t *timeouts) silence(now time.Time, r ReplicaID) (_ time.Duration, found bool) {
	f, found := t.followers[r]
	return max(now.Sub(f.heard), 0), found
}

// slowSave returns how long a save takes at present, or 0 if that is not slow.
func (t *timeouts) slowSave(now time.Time) time.Duration {
	if t.save == 0 || now.Sub(t.saved) > rememberedSaves*t.save {
		return 0
	}
	return t.save
}

// observeCampaign records that a replica is sending its requests for votes. If its last election has failed, a voter's disk may be
// slow. The next pre-vote succeeds only after that voter's save, so the time between the two elections estimates that save.
func (t *timeouts) observeCampaign(now time.Time, r ReplicaID) {
	next := campaign{began: now, wait: timeoutSaves * t.slowSave(now)}
	if last, failed := t.campaigns[r]; failed {
		next.wait = max(next.wait, last.wait, min(2*now.Sub(last.began), hungSave))
	}
	if t.campaigns == nil {
		t.campaigns = map[ReplicaID]campaign{}
	}
	t.campaigns[r] = next
}

// observeLeader records that a replica knows a leader, which ends its campaign.
func (t *timeouts) observeLeader(r ReplicaID) { delete(t.campaigns, r) }

// forgetCampaigns drops the elections that are too old to say anything about the next one.
func (t *timeouts) forgetCampaigns(now time.Time) {
	for r, c := range t.campaigns {
		if now.Sub(c.began) > c.wait+hungSave {
			delete(t.campaigns, r)
		}
	}
}

// of returns the election timeout that a replica needs. It returns 0 if nothing calls for more than the configured timeout.
func (t *timeouts) of(now time.Time, r ReplicaID) time.Duration {
	timeout := timeoutSaves * t.slowSave(now)
	if c, found := t.campaigns[r]; found && now.Sub(c.began) < c.wait {
		timeout = max(timeout, c.wait)
	}
	return timeout
}

// configuredSuffices reports whether the configured timeout suffices for all replicas: saves are fast, and no election is under way.
func (t *timeouts) configuredSuffices(now time.Time) bool {
	return t.slowSave(now) == 0 && len(t.campaigns) == 0
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
