package raftnode

import (
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// dragonboat responds to no heartbeat while it writes its log, and a leader steps down if it hears from no quorum for one election
// timeout. A slow write on the followers would thus be followed by an election on the same slow disks. So the node responds in
// Raft's place while a write has taken between slowSave and hungSave.
const (
	slowSave = 150 * time.Millisecond
	hungSave = 2 * time.Second
)

// messageSender is dragonboat's transport. Send queues a message and does not block.
type messageSender interface{ Send(raftpb.Message) bool }

// outbox sends messages that do not come from Raft. It is safe for concurrent use.
type outbox struct {
	mu     sync.Mutex    // held during Send, which must not start a goroutine while dragonboat closes
	sender messageSender // nil unless dragonboat runs
}

func (o *outbox) set(sender messageSender) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sender = sender
}

// keepLeader implements transport.Config.OnHeartbeat. Its response has no ReadIndex context, so it confirms no read and no entry.
func (n *Node) keepLeader(heartbeat *raftpb.Message) {
	if took := n.logs.SavingFor(); took < slowSave || took > hungSave {
		return
	}
	n.outbox.mu.Lock()
	defer n.outbox.mu.Unlock()
	if n.outbox.sender == nil {
		return
	}
	if leader, term := n.Leader(GroupOf(heartbeat.ShardID)); leader == heartbeat.From && term == heartbeat.Term {
		n.outbox.sender.Send(raftpb.Message{Type: raftpb.HeartbeatResp, ShardID: heartbeat.ShardID, From: heartbeat.To, To: leader, Term: term})
	}
}
