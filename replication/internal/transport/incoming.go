package transport

import (
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// incomingCopies admits the snapshot transfers that other nodes send to replicas of this node, one at a time for each replica.
//
// A new leader does not know that its predecessor is sending, or has sent, a snapshot to a replica. It would send another one,
// and under load, when leaders change often, no transfer would ever be used. But a snapshot stays valid after its sender loses
// the leadership, because everything in it is committed. So a second transfer is refused while the first is running, and once
// more after the first has completed. The replica then announces to the new leader how far its log reaches.
type incomingCopies struct {
	mu  sync.Mutex
	all map[replica]*incomingCopy // at most one for each replica of this node
	// announcing counts the replicas that have yet to announce their log position to their leader.
	announcing atomic.Int32
}

// incomingCopy is the most recent snapshot transfer to a replica.
type incomingCopy struct {
	conn   net.Conn // nil once the transfer has stopped
	from   uint64   // the replica that sends the snapshot
	whole  bool     // the last chunk has arrived
	told   uint64   // the new leader to which the replica announces, or has announced, its log position
	unsaid bool     // that announcement has not been made yet
	ended  time.Time
}

// forgetAfter is how long a completed transfer is remembered. By then every new leader knows the replica's log position.
const forgetAfter = time.Hour

// begin is called for the first chunk of a snapshot, and reports whether the transfer is admitted.
func (c *incomingCopies) begin(conn net.Conn, chunk *raftpb.Chunk) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil {
		c.all = map[replica]*incomingCopy{}
	}
	maps.DeleteFunc(c.all, func(_ replica, old *incomingCopy) bool {
		return old.conn == nil && !old.unsaid && time.Since(old.ended) > forgetAfter
	})
	key := replica{chunk.ShardID, chunk.ReplicaID}
	last := c.all[key]
	switch {
	case last == nil:
	case last.conn != nil && last.conn != conn:
		return false
	case last.whole && last.from != chunk.From && last.told != chunk.From:
		if !last.unsaid {
			c.announcing.Add(1)
		}
		last.told, last.unsaid = chunk.From, true
		return false
	case last.unsaid:
		c.announcing.Add(-1)
	}
	c.all[key] = &incomingCopy{conn: conn, from: chunk.From}
	return true
}

// end records that the connection of a transfer has closed, and whether the snapshot had arrived completely.
func (c *incomingCopies) end(conn net.Conn, whole bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, last := range c.all {
		if last.conn != conn {
			continue
		}
		if last.conn, last.whole, last.ended = nil, whole, time.Now(); !whole {
			delete(c.all, key)
		}
	}
}

// announce makes replicas with a pending announcement report their log position. For a heartbeat from the leader in question,
// it appends an empty Replicate message with log index 0. Raft responds to such a message with the replica's commit index.
func (c *incomingCopies) announce(messages []raftpb.Message) []raftpb.Message {
	if c.announcing.Load() == 0 {
		return messages
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range messages {
		last := c.all[replica{m.ShardID, m.To}]
		if m.Type != raftpb.Heartbeat || last == nil || !last.unsaid || last.told != m.From {
			continue
		}
		last.unsaid = false
		c.announcing.Add(-1)
		messages = append(messages, raftpb.Message{Type: raftpb.Replicate, ShardID: m.ShardID, To: m.To, From: m.From, Term: m.Term})
	}
	return messages
}
