package transport

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// followerTimeout is after what time without a message a replica counts as gone: what it lacks is not kept for it.
// A machine that is overloaded may be silent for seconds.
const followerTimeout = 20 * time.Second

// followers has what the leaders of this node hear from the other replicas of their groups.
type followers struct {
	began time.Time
	all   sync.Map // replica -> *follower; a peer can add no more than a Registry has
	count atomic.Int64
}

// follower is a replica that answers a leader of this node.
type follower struct {
	heard atomic.Int64 // since followers.began
	// has is the last entry that it has acknowledged, or that of the copy that is being sent to it.
	has atomic.Uint64

	snapshots outgoing

	allowsDelay atomic.Bool                   // its last acknowledgement allowed the delay of commit notices
	promptUntil atomic.Int64                  // since followers.began: no notice is delayed before
	delayedBy   atomic.Pointer[commitDelayer] // the connection that may hold a notice for it
}

// find returns a follower, or nil if it is not known.
func (f *followers) find(group, id uint64) *follower {
	known, _ := f.all.Load(replica{group, id})
	r, _ := known.(*follower)
	return r
}

// get returns a follower. It is nil if there are too many.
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

// note records what a follower says in a message to its leader.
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
	r.heard.Store(int64(time.Since(f.began)))
	if m.Type == raftpb.ReplicateResp {
		r.noteAck(m)
	}
	if m.Type == raftpb.ReplicateResp && !m.Reject {
		r.has.Store(m.LogIndex)
	}
}

// noteCopy records that a copy of a group as of an entry is being sent to a replica.
func (f *followers) noteCopy(c *raftpb.Chunk) {
	if r := f.get(c.ShardID, c.ReplicaID); r != nil {
		r.has.Store(c.Index)
		r.snapshots.note(c, time.Now())
		r.heard.Store(int64(time.Since(f.began)))
	}
}

// of yields the replicas of a group that were heard from lately, and forgets those that are gone for long.
func (f *followers) of(group uint64, yield func(*follower)) {
	now := time.Since(f.began)
	f.all.Range(func(key, value any) bool {
		r := value.(*follower)
		switch silent := now - time.Duration(r.heard.Load()); {
		case silent > 10*followerTimeout:
			f.all.Delete(key)
			f.count.Add(-1)
		case key.(replica).shard == group && silent <= followerTimeout:
			yield(r)
		}
		return true
	})
}

// NeededAfter returns the entry after which a replica that follows a leader of this node lacks entries; false if none
// does.
func (t *Transport) NeededAfter(group uint64) (index uint64, lacking bool) {
	t.followers.of(group, func(r *follower) {
		if has := r.has.Load(); has != 0 && (!lacking || has < index) {
			index, lacking = has, true
		}
	})
	return index, lacking
}

// responds reports whether a follower was heard from lately.
func (f *followers) responds(r *follower) bool {
	return time.Since(f.began)-time.Duration(r.heard.Load()) <= followerTimeout
}
