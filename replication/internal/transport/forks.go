package transport

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
)

// The history of a group forks when a majority starts with older copies of their disks. Raft does not expect that: it uses terms again,
// takes entries with the same index and term for equal, and acknowledges any entry below its commit index unseen. So an election
// after a start or a long time without a leader skips to a term that no other history has, and a replica compares incoming entries with its commit index.

const (
	// leaderlessTime is the time without a leader from which on an election skips terms. Ordinary elections come sooner, and
	// save the second fsync; a restore of a disk takes longer.
	leaderlessTime = 3 * time.Second
	// minTermSkip is the least number of skipped terms, for a clock that is behind.
	minTermSkip = 1024
)

// electionState decides whether the next election of a replica skips terms.
type electionState struct {
	plainUntil atomic.Int64  // since Transport.began: earlier elections do not skip
	skipped    atomic.Uint64 // the term of the last election that was replaced
}

// noteLeadership records an incoming message that shows a leader in office, on another node or on this one.
func (t *Transport) noteLeadership(m *raftpb.Message) {
	if (m.Type == raftpb.Heartbeat || m.Type == raftpb.HeartbeatResp) && m.ShardID < maxGroups {
		t.elections[m.ShardID].plainUntil.Store(int64(time.Since(t.began) + leaderlessTime))
	}
}

// skipTerms returns the outgoing messages without the requests of the elections that it has replaced. It does not change messages.
func (h *hostTransport) skipTerms(messages []raftpb.Message) []raftpb.Message {
	for i := len(messages) - 1; i >= 0; i-- {
		if m := &messages[i]; m.Type == raftpb.RequestVote && h.replaceElection(m) {
			messages = slices.Concat(messages[:i], messages[i+1:])
		}
	}
	return messages
}

// replaceElection has a candidate stand again in a term that is taken from the clock, if that is due. The candidate
// has won its pre-vote, so the higher term deposes no leader.
func (h *hostTransport) replaceElection(m *raftpb.Message) bool {
	if m.Hint == m.From || m.ShardID >= maxGroups { // ordered by a leader, or by elect
		return false
	}
	e, now := &h.elections[m.ShardID], time.Since(h.began)
	if int64(now) < e.plainUntil.Load() {
		return m.Term == e.skipped.Load() // each voter gets a request
	}
	if e.skipped.Swap(m.Term) != m.Term {
		e.plainUntil.Store(int64(now + leaderlessTime))
		term := max(m.Term+minTermSkip, uint64(max(time.Now().UnixMilli(), 0)))
		h.messages(raftpb.MessageBatch{
			Requests:     []raftpb.Message{{Type: raftpb.NoOP, ShardID: m.ShardID, To: m.From, From: m.To, Term: term}},
			DeploymentId: h.deployment, BinVer: raftio.TransportBinVersion,
		})
		h.elect(m.ShardID, m.From)
	}
	return true
}

// isOfAnotherHistory reports whether an incoming message contradicts the committed entries of its replica. A deposed leader may do so
// too: only an entry that both sides know to be committed proves a fork.
func (t *Transport) isOfAnotherHistory(m *raftpb.Message) bool {
	if m.Type == raftpb.ReadIndexResp { // names an entry of the leader's term, and would let the replica serve reads
		return t.contradicts(m.ShardID, m.To, m.LogIndex, m.Term, 0)
	}
	if m.Type != raftpb.Replicate {
		return false
	}
	found, term := t.contradicts(m.ShardID, m.To, m.LogIndex, m.LogTerm, m.Commit), m.LogTerm
	for i := 0; i < len(m.Entries) && !found; i++ {
		if e := &m.Entries[i]; e.Term != term {
			found, term = t.contradicts(m.ShardID, m.To, e.Index, e.Term, m.Commit), e.Term
		}
	}
	return found
}

// contradicts judges one entry of a leader with a commit index, and reports a proven fork.
func (t *Transport) contradicts(group, replica, index, term, commit uint64) bool {
	if t.cfg.Contradicts == nil || !t.cfg.Contradicts(group, replica, index, term) {
		return false
	}
	if index <= commit {
		t.cfg.OnFork(group, replica, index)
	}
	return true
}
