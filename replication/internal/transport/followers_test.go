package transport

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// The log is kept for the follower that has the least.
func TestFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &hostTransport{Transport: New(Config{})}
		receive := func(m raftpb.Message) {
			m.ShardID = 7
			h.filterIncoming([]raftpb.Message{m})
		}
		needed := func(want uint64) {
			t.Helper()
			if index, _ := h.NeededAfter(7); index != want {
				t.Errorf("entries are needed after %d, not %d", index, want)
			}
		}
		receive(raftpb.Message{Type: raftpb.ReplicateResp, From: 2, LogIndex: 90})
		needed(90)
		h.followers.noteSnapshotChunk(&raftpb.Chunk{ShardID: 7, ReplicaID: 3, Index: 40})
		needed(40)
		receive(raftpb.Message{Type: raftpb.ReplicateResp, From: 3, LogIndex: 10, Reject: true})
		needed(40)
		time.Sleep(followerTimeout / 2)
		receive(raftpb.Message{Type: raftpb.HeartbeatResp, From: 2})
		time.Sleep(followerTimeout/2 + time.Second)
		needed(90) // the other one is gone
		time.Sleep(11 * followerTimeout)
		if _, lacking := h.NeededAfter(7); lacking || h.followers.count.Load() != 0 {
			t.Errorf("%d followers are remembered that were not heard of for long", h.followers.count.Load())
		}
	})
}

// A replica gets one copy at a time. When the leader changes meanwhile, the new one is refused, and is told what the
// replica has before it can send another.
func TestOneCopyAtATime(t *testing.T) {
	var c incomingSnapshots
	old, next, again := new(net.TCPConn), new(net.TCPConn), new(net.TCPConn)
	begin := func(conn net.Conn, from uint64, want bool) {
		t.Helper()
		if got := c.begin(conn, &raftpb.Chunk{ShardID: 7, ReplicaID: 3, From: from}); got != want {
			t.Errorf("a copy from replica %d is admitted: %v", from, got)
		}
	}
	heartbeat := func(from uint64, want int) {
		t.Helper()
		got := c.announce([]raftpb.Message{{Type: raftpb.Heartbeat, ShardID: 7, To: 3, From: from, Term: 5}})
		if len(got) != want {
			t.Errorf("%d messages come of a heartbeat of replica %d, not %d", len(got), from, want)
		}
		if len(got) == 2 && (got[1].Type != raftpb.Replicate || got[1].From != from || got[1].To != 3 || got[1].Term != 5 || got[1].ShardID != 7) {
			t.Errorf("the replica is asked what it has by %+v", got[1])
		}
	}
	begin(old, 1, true)
	begin(next, 2, false) // a new leader, while the old one goes on
	heartbeat(2, 1)
	c.end(old, true)
	begin(next, 2, false)
	heartbeat(1, 1)
	heartbeat(2, 2)
	heartbeat(2, 1)
	begin(next, 2, true) // it has not what the replica lacks
	c.end(next, false)
	begin(again, 1, true) // a copy that has ended early is worth nothing
}
