package transport

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// followerTimeout is how long a replica may be silent before it counts as gone. The log entries that it lacks are then not
// retained for it. An overloaded machine may be silent for seconds.
const followerTimeout = 20 * time.Second

// followers tracks the remote replicas of the groups that this node leads, from the messages that they send.
type followers struct {
	began time.Time
	all   sync.Map // replica -> *follower; at most maxReplicas, since messages from peers add entries
	count atomic.Int64
}

// follower is the state of a remote replica that responds to a leader on this node.
type follower struct {
	lastHeard atomic.Int64 // time of its last message, in nanoseconds since followers.began
	// lastIndex is the index of the last entry that the replica has acknowledged, or of the snapshot that is being sent to it.
	lastIndex atomic.Uint64

	snapshots outgoing

	allowsDelay    atomic.Bool                   // its last acknowledgement allowed the delay of commit notices
	undelayedUntil atomic.Int64                  // no notice is delayed until this time, in nanoseconds since followers.began
	delayedBy      atomic.Pointer[commitDelayer] // the connection that may hold a delayed notice for it
}

// find returns a follower, or nil if it is not known.
func (f *followers) find(group, id uint64) *follower {
	known, _ := f.all.Load(replica{group, id})
	r, _ := known.(*follower)
	return r
}

// get returns a follower, and adds it if it is new. It returns nil if the limit of maxReplicas is reached.
func (f *followers) get(group, id uint64) *follower {
	key := replica{group, id}
	if known, found := f.all.Load(key); found {
		return known.(*follower)
	}
	if f.count.Load() >= maxReplicas {
		return nil
	}
	added, found := f.all.LoadOrStore(key, &follower{})
	if !found {
		f.count.Add(1)
	}
	return added.(*follower)
}

// note records the progress that a follower reports in a message to its leader.
func (f *followers) note(m *raftpb.Message) {
	switch m.Type {
	case raftpb.ReplicateResp, raftpb.HeartbeatResp, raftpb.RateLimit:
	default:
		return
	}
	r := f.get(m.ShardID, m.From)
	if r == nil {
		return
	}
	r.lastHeard.Store(int64(time.Since(f.began)))
	if m.Type == raftpb.ReplicateResp {
		r.noteAck(m)
	}
	if m.Type == raftpb.ReplicateResp && !m.Reject {
		r.lastIndex.Store(m.LogIndex)
	}
}

// noteSnapshotChunk records that a chunk of a snapshot is being sent to a replica.
func (f *followers) noteSnapshotChunk(c *raftpb.Chunk) {
	if r := f.get(c.ShardID, c.ReplicaID); r != nil {
		r.lastIndex.Store(c.Index)
		r.snapshots.note(c, time.Now())
		r.lastHeard.Store(int64(time.Since(f.began)))
	}
}

// forEachResponsive calls yield for each follower of a group that was heard from within followerTimeout. It also removes the
// followers of any group that have been silent for ten times as long.
func (f *followers) forEachResponsive(group uint64, yield func(*follower)) {
	now := time.Since(f.began)
	f.all.Range(func(key, value any) bool {
		r := value.(*follower)
		switch silent := now - time.Duration(r.lastHeard.Load()); {
		case silent > 10*followerTimeout:
			f.all.Delete(key)
			f.count.Add(-1)
		case key.(replica).shard == group && silent <= followerTimeout:
			yield(r)
		}
		return true
	})
}

// NeededAfter returns the lowest log index that a responsive follower of a group has reached. The entries after it are still
// needed. lacking is false if the progress of no such follower is known.
func (t *Transport) NeededAfter(group uint64) (index uint64, lacking bool) {
	t.followers.forEachResponsive(group, func(r *follower) {
		if has := r.lastIndex.Load(); has != 0 && (!lacking || has < index) {
			index, lacking = has, true
		}
	})
	return index, lacking
}

// responds reports whether a follower was heard from within followerTimeout.
func (f *followers) responds(r *follower) bool {
	return time.Since(f.began)-time.Duration(r.lastHeard.Load()) <= followerTimeout
}
