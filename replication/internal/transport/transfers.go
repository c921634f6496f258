package transport

import "github.com/lni/dragonboat/v4/raftpb"

// noteTransfer calls Config.OnTransfer if a message shows that a leader is transferring its leadership. The successor receives
// TimeoutNow, and the other voters receive its vote requests with Hint equal to From. The requests of an election that elect
// started after a leader's crash look the same, so only the candidate itself can tell that this was no transfer.
func (h *hostTransport) noteTransfer(m *raftpb.Message) {
	switch {
	case h.cfg.OnTransfer == nil:
	case m.Type == raftpb.TimeoutNow:
		h.cfg.OnTransfer(m.ShardID, m.Term+1)
	case m.Type == raftpb.RequestVote && m.Hint == m.From:
		h.cfg.OnTransfer(m.ShardID, m.Term)
	}
}
