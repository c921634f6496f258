package transport

import "github.com/lni/dragonboat/v4/raftpb"

// noteTransfer calls Config.OnTransfer if a message shows that a leader is handing over. The successor receives TimeoutNow, and
// marks its vote requests. So does the successor of a crashed leader, which alone can tell that nobody asked it to.
func (h *hostTransport) noteTransfer(m *raftpb.Message) {
	switch {
	case h.cfg.OnTransfer == nil:
	case m.Type == raftpb.TimeoutNow:
		h.cfg.OnTransfer(m.ShardID, m.Term+1)
	case m.Type == raftpb.RequestVote && m.Hint == m.From:
		h.cfg.OnTransfer(m.ShardID, m.Term)
	}
}
