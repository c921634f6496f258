package transport

import (
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// incomingSnapshots admits the snapshot transfers that other nodes send to replicas of this node, one at a time for each replica.
//
// A new leader does not know that its predecessor is sending, or has sent, a snapshot to a replica. It would send another one,
// and under load, when leaders change often, no transfer would ever be used. But a snapshot stays valid after its sender loses
// the leadership, because everything in it is committed. So a second transfer is refused while the first is running, and once
// more after the first has completed. The replica then announces to the new leader how far its log reaches.
type incomingSnapshots struct {
	mu  sync.Mutex
	all map[replica]*incomingSnapshot // at most one for each replica of this node
	// announcing counts the replicas that have yet to announce their log position to their leader.
	announcing atomic.Int32
}

// incomingSnapshot is the most recent snapshot transfer to a replica.
type incomingSnapshot struct {
	conn            net.Conn // nil once the transfer has stopped
	from            uint64   // the replica that sends the snapshot
	complete        bool     // the last chunk has arrived
	announceTo      uint64   // the new leader to which the replica announces, or has announced, its log position
	announcePending bool     // that announcement has not been made yet
	ended           time.Time
}

// forgetAfter is how long a completed transfer is remembered. By then every new leader knows the replica's log position.
const forgetAfter = time.Hour

// begin is called for the first chunk of a snapshot, and reports whether the transfer is admitted.
func (c *incomingSnapshots) begin(conn net.Conn, chunk *raftpb.Chunk) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil {
		c.all = map[replica]*incomingSnapshot{}
	}
	maps.DeleteFunc(c.all, func(_ replica, old *incomingSnapshot) bool {
		return old.conn == nil && !old.announcePending && time.Since(old.ended) > forgetAfter
	})
	key := replica{chunk.ShardID, chunk.ReplicaID}
	last := c.all[key]
	switch {
	case last == nil:
	case last.conn != nil && last.conn != conn:
		return false
	case last.complete && last.from != chunk.From && last.announceTo != chunk.From:
		if !last.announcePending {
			c.announcing.Add(1)
		}
		last.announceTo, last.announcePending = chunk.From, true
		return false
	case last.announcePending:
		c.announcing.Add(-1)
	}
	c.all[key] = &incomingSnapshot{conn: conn, from: chunk.From}
	return true
}

// end records that the connection of a transfer has closed, and whether the snapshot had arrived completely.
func (c *incomingSnapshots) end(conn net.Conn, complete bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, last := range c.all {
		if last.conn != conn {
			continue
		}
		if last.conn, last.complete, last.ended = nil, complete, time.Now(); !complete {
			delete(c.all, key)
		}
	}
}

// announce makes replicas with a pending announcement report their log position. For a heartbeat from the leader in question,
// it appends an empty Replicate message with log index 0. Raft responds to such a message with the replica's commit index.
func (c *incomingSnapshots) announce(messages []raftpb.Message) []raftpb.Message {
	if c.announcing.Load() == 0 {
		return messages
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range messages {
		last := c.all[replica{m.ShardID, m.To}]
		if m.Type != raftpb.Heartbeat || last == nil || !last.announcePending || last.announceTo != m.From {
			continue
		}
		last.announcePending = false
		c.announcing.Add(-1)
		messages = append(messages, raftpb.Message{Type: raftpb.Replicate, ShardID: m.ShardID, To: m.To, From: m.From, Term: m.Term})
	}
	return messages
}
