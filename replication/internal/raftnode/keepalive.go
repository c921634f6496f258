package raftnode

import (
	"sync"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/replication/internal/transport"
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

// keepLeader implements transport.Config.OnHeartbeat. dragonboat does not respond to heartbeats while it saves its log, and a leader
// steps down if it does not hear from a quorum for one election timeout. So the node responds in Raft's place while a save is slow
// but not hung. The response has no ReadIndex context, so it confirms neither a read nor an entry.
func (n *Node) keepLeader(heartbeat *raftpb.Message) {
	if took := n.logs.SavingFor(); took < slowSave || took > hungSave {
		return
	}
	n.outbox.mu.Lock()
	defer n.outbox.mu.Unlock()
	if n.outbox.sender == nil {
		return
	}
	if _, term := n.Leader(GroupOf(heartbeat.ShardID)); term == heartbeat.Term { // compare only the term: a voter may not know yet who won it
		n.outbox.sender.Send(raftpb.Message{Type: raftpb.HeartbeatResp, ShardID: heartbeat.ShardID, From: heartbeat.To, To: heartbeat.From, Term: term})
	}
}

// announceStall implements logstore.Config.OnStall. It sends a stall notice to the voters of the groups that this node leads, which
// tells them that heartbeats are late because the leader is waiting for its disk. The notice does not restart their election
// timers: a follower only checks whether its own disk is slow too.
func (n *Node) announceStall() {
	n.outbox.mu.Lock()
	defer n.outbox.mu.Unlock()
	if n.outbox.sender == nil {
		return
	}
	for id, members := range n.memberships.Range { // KnownVoters would wait while a replica starts
		r := id.(ReplicaID)
		if leader, _ := n.Leader(r.Group); leader != r.Replica {
			continue
		}
		for voter := range members.(*dragonboat.Membership).Nodes {
			if voter != r.Replica {
				n.outbox.sender.Send(transport.StallNotice(RaftID(r.Group), r.Replica, voter))
			}
		}
	}
}
