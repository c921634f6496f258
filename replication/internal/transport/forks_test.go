package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

func TestElectionsSkipTerms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var own []raftpb.Message
		h := &hostTransport{Transport: New(Config{}), messages: func(b raftpb.MessageBatch) { own = append(own, b.Requests...) }}
		stand := func(when string, term, hint, want uint64) {
			own = nil
			vote := raftpb.Message{Type: raftpb.RequestVote, ShardID: 3, From: 1, To: 2, Term: term, Hint: hint}
			sent := h.skipTerms([]raftpb.Message{vote, {Type: raftpb.Heartbeat, ShardID: 4}, vote})
			plain := len(sent) == 3 && len(own) == 0
			replaced := len(sent) == 1 && sent[0].ShardID == 4 && len(own) == 2 && own[0].Term == want && own[1].Type == raftpb.TimeoutNow
			if want == 0 && !plain || want != 0 && !replaced {
				t.Errorf("%s: sent %v, and to the candidate %v", when, sent, own)
			}
		}
		now := uint64(time.Now().UnixMilli())
		stand("by order", 4, 1, 0)
		stand("after a start", 5, 0, now)
		stand("once more", now+2, 0, 0)
		time.Sleep(time.Minute)
		h.filterIncoming([]raftpb.Message{{Type: raftpb.Heartbeat, ShardID: 3}})
		time.Sleep(time.Second)
		stand("soon after a heartbeat", now+3, 0, 0)
		time.Sleep(leaderlessTime)
		stand("with a clock that is behind", 2*now, 0, 2*now+minTermSkip)
	})
}

// The replica knows ten entries up to term 2 to be committed. Only a commit of the sender proves a fork.
func TestMessagesOfAnotherHistory(t *testing.T) {
	forked := false
	tr := New(Config{
		Contradicts: func(_, _, index, term uint64) bool { return index <= 10 && term > 2 },
		OnFork:      func(_, _, _ uint64) { forked = true },
	})
	replicate := func(index, term, commit uint64, entries ...raftpb.Entry) raftpb.Message {
		return raftpb.Message{Type: raftpb.Replicate, Term: 3, LogIndex: index, LogTerm: term, Commit: commit, Entries: entries}
	}
	for i, c := range []struct {
		m               raftpb.Message
		dropped, forked bool
	}{
		{replicate(9, 2, 11, raftpb.Entry{Index: 10, Term: 2}, raftpb.Entry{Index: 11, Term: 3}), false, false},
		{replicate(8, 2, 9, raftpb.Entry{Index: 9, Term: 2}, raftpb.Entry{Index: 10, Term: 3}), true, false},
		{replicate(8, 2, 10, raftpb.Entry{Index: 9, Term: 2}, raftpb.Entry{Index: 10, Term: 3}), true, true},
		{replicate(10, 3, 50), true, true},
		{raftpb.Message{Type: raftpb.ReadIndexResp, Term: 3, LogIndex: 10, Commit: 10}, true, false},
		{raftpb.Message{Type: raftpb.ReadIndexResp, Term: 3, LogIndex: 11}, false, false},
	} {
		forked = false
		if dropped := tr.isOfAnotherHistory(&c.m); dropped != c.dropped || forked != c.forked {
			t.Errorf("message %d: dropped %v, forked %v", i, dropped, forked)
		}
	}
}
