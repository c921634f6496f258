package transport

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
)

// The history of a group forks when a majority of its replicas restarts from older copies of their disks. Raft does not expect
// that: it reuses terms, assumes that entries with the same index and term are equal, and acknowledges any entry below its
// commit index without comparing it. This file adds two defenses. After a start, or a long time without a leader, an election
// skips to a term that no other history has used. And a replica compares incoming entries with its committed entries.

const (
	// leaderlessTime is how long a group must be without a leader before an election skips terms. Ordinary elections happen
	// sooner, and so avoid the second fsync that skipping costs. Restoring a disk takes longer.
	leaderlessTime = 3 * time.Second
	// minTermSkip is the minimum number of skipped terms. It applies if the term derived from the clock is too low.
	minTermSkip = 1024
)

// electionState decides whether the next election of a replica skips terms.
type electionState struct {
	noSkipUntil atomic.Int64  // elections before this time do not skip terms; nanoseconds since Transport.began
	skipped     atomic.Uint64 // the term of the last election that replaceElection replaced
}

// noteLeadership records an incoming message that shows that the group has a leader, on this node or another.
func (t *Transport) noteLeadership(m *raftpb.Message) {
	if (m.Type == raftpb.Heartbeat || m.Type == raftpb.HeartbeatResp) && m.ShardID < maxGroups {
		t.elections[m.ShardID].noSkipUntil.Store(int64(time.Since(t.began) + leaderlessTime))
	}
}

// skipTerms returns the outgoing messages without the vote requests of elections that replaceElection has replaced. It does not
// modify messages.
func (h *hostTransport) skipTerms(messages []raftpb.Message) []raftpb.Message {
	for i := len(messages) - 1; i >= 0; i-- {
		if m := &messages[i]; m.Type == raftpb.RequestVote && h.replaceElection(m) {
			messages = slices.Concat(messages[:i], messages[i+1:])
		}
	}
	return messages
}

// replaceElection reports whether the vote request m must be dropped. If the group has been leaderless for long enough, it makes
// the candidate start a new election in a term derived from the clock. The candidate has already won its pre-vote, so the
// higher term deposes no leader.
func (h *hostTransport) replaceElection(m *raftpb.Message) bool {
	if m.Hint == m.From || m.ShardID >= maxGroups { // the election was triggered by a leadership transfer, or by elect
		return false
	}
	e, now := &h.elections[m.ShardID], time.Since(h.began)
	if int64(now) < e.noSkipUntil.Load() {
		return m.Term == e.skipped.Load() // also drop the replaced election's requests to the other voters
	}
	if e.skipped.Swap(m.Term) != m.Term {
		e.noSkipUntil.Store(int64(now + leaderlessTime))
		term := max(m.Term+minTermSkip, uint64(max(time.Now().UnixMilli(), 0)))
		h.messages(raftpb.MessageBatch{
			Requests:     []raftpb.Message{{Type: raftpb.NoOP, ShardID: m.ShardID, To: m.From, From: m.To, Term: term}},
			DeploymentId: h.deployment, BinVer: raftio.TransportBinVersion,
		})
		h.elect(m.ShardID, m.From)
	}
	return true
}

// isOfAnotherHistory reports whether an incoming message contradicts the committed entries of its recipient. A message from a
// deposed leader may do that too, so only an entry that both sides know to be committed proves a fork.
func (t *Transport) isOfAnotherHistory(m *raftpb.Message) bool {
	if m.Type == raftpb.ReadIndexResp { // refers to an entry of the leader's term, and would let the replica serve reads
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

// contradicts reports whether a leader's entry with this index and term differs from the entry that the local replica has
// committed there. If the leader's commit index covers the entry too, the fork is proven, and Config.OnFork is called.
func (t *Transport) contradicts(group, replica, index, term, commit uint64) bool {
	if t.cfg.Contradicts == nil || !t.cfg.Contradicts(group, replica, index, term) {
		return false
	}
	if index <= commit {
		t.cfg.OnFork(group, replica, index)
	}
	return true
}
