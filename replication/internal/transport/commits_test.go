package transport_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// commitLink is a leader (replica 1) and a follower (replica 2) of some groups, on a network without latency.
type commitLink struct {
	t                *testing.T
	leader, follower *peer
	down, up         raftio.IConnection
}

func newCommitLink(t *testing.T) *commitLink {
	a, b, n := pairOver(t, func(*transport.Config) {})
	n.SetLatency(0)
	l := &commitLink{t: t, leader: a, follower: b, down: connect(t, a, "b"), up: connect(t, b, "a")}
	t.Cleanup(l.down.Close)
	t.Cleanup(l.up.Close)
	l.ack(l.up, 3)
	return l
}

func (l *commitLink) send(c raftio.IConnection, m raftpb.Message) {
	b := batchOf()
	b.Requests[0] = m
	sendBatch(l.t, c, b)
	synctest.Wait()
}

func (l *commitLink) ack(c raftio.IConnection, group uint64) {
	l.send(c, raftpb.Message{Type: raftpb.ReplicateResp, ShardID: group, From: 2, To: 1, Term: 4})
}

func (l *commitLink) replicate(group, commit uint64, entries ...raftpb.Entry) {
	for i := range entries {
		entries[i].Index, entries[i].Term = commit+1+uint64(i), 4
	}
	l.send(l.down, raftpb.Message{Type: raftpb.Replicate, ShardID: group, From: 1, To: 2, Term: 4, LogIndex: commit, Commit: commit, Entries: entries})
}

// expect checks which messages the follower has received since the last call.
func (l *commitLink) expect(want string) {
	l.t.Helper()
	synctest.Wait()
	l.follower.mu.Lock()
	defer l.follower.mu.Unlock()
	var got []string
	for _, b := range l.follower.batches {
		for _, m := range b.Requests {
			switch {
			case m.Type != raftpb.Replicate:
				got = append(got, m.Type.String())
			case len(m.Entries) > 0:
				got = append(got, "entry")
			default:
				got = append(got, fmt.Sprint("commit", m.Commit))
			}
		}
	}
	l.follower.batches = nil
	if strings.Join(got, " ") != want {
		l.t.Errorf("received %q, want %q", got, want)
	}
}

// withDelayedNotice runs cases that begin while the notice of commit 1 in group 3 is delayed.
func withDelayedNotice(t *testing.T, cases map[string]func(*commitLink)) {
	for name, run := range cases {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			l := newCommitLink(t)
			l.replicate(3, 1)
			l.expect("")
			run(l)
		}))
	}
}

func TestCommitNoticesTravelWithOtherMessages(t *testing.T) {
	small := raftpb.Entry{Cmd: []byte("x")}
	withDelayedNotice(t, map[string]func(*commitLink){
		"sent after the delay": func(l *commitLink) {
			time.Sleep(transport.MaxCommitDelay / 2)
			l.replicate(3, 2)
			time.Sleep(transport.MaxCommitDelay / 2)
			l.expect("commit2")
			l.replicate(3, 3)
			l.expect("")
			time.Sleep(transport.MaxCommitDelay)
			l.expect("commit3")
		},
		"replaced by the next entry": func(l *commitLink) {
			l.replicate(3, 1, small)
			time.Sleep(time.Second)
			l.expect("entry")
		},
		"not replaced by another group": func(l *commitLink) {
			l.replicate(4, 7, small)
			l.expect("entry commit1")
		},
		"ahead of a large entry": func(l *commitLink) {
			l.replicate(3, 1, raftpb.Entry{Cmd: make([]byte, 1<<20)})
			l.replicate(3, 2)
			l.expect("commit1 entry commit2")
		},
		"behind a leadership transfer": func(l *commitLink) {
			l.send(l.down, raftpb.Message{Type: raftpb.TimeoutNow, ShardID: 3, From: 1, To: 2, Term: 4})
			l.expect("TimeoutNow commit1")
		},
	})
}

func TestCommitNoticesAreNotDelayed(t *testing.T) {
	withDelayedNotice(t, map[string]func(*commitLink){
		"read barrier": func(l *commitLink) {
			l.leader.SendCommits(4, 2)
			l.leader.SendCommits(3, 5)
			l.expect("")
			l.leader.SendCommits(3, 2)
			l.expect("commit1")
			l.ack(l.up, 3)
			l.replicate(3, 2)
			l.expect("commit2")
			time.Sleep(time.Second)
			l.replicate(3, 3)
			l.expect("")
		},
		"waiting follower": func(l *commitLink) {
			if !l.follower.ExpectCommits(3, time.Now(), time.Second) || l.follower.ExpectCommits(3, time.Now(), time.Millisecond) {
				l.t.Error("only the first call must report that delays were allowed")
			}
			l.ack(l.up, 3)
			l.expect("commit1")
			time.Sleep(time.Second)
			l.ack(l.up, 3)
			l.replicate(3, 2)
			l.expect("commit2")
			time.Sleep(time.Second)
			l.ack(l.up, 3)
			l.replicate(3, 3)
			l.expect("")
		},
		"follower of an older release": func(l *commitLink) {
			l.ack(transport.FirstLane(l.up), 3)
			l.expect("commit1")
			l.replicate(3, 2)
			l.expect("commit2")
		},
		"membership change": func(l *commitLink) {
			l.replicate(3, 1, raftpb.Entry{Type: raftpb.ConfigChangeEntry, Cmd: []byte("x")})
			l.ack(l.up, 3)
			l.replicate(3, 2)
			l.expect("entry commit2")
		},
		"catalog": func(l *commitLink) {
			const catalog = uint64(base.CatalogGroup) + 1
			l.ack(l.up, catalog)
			l.replicate(catalog, 9)
			l.expect("commit9 commit1")
		},
		"shutdown": func(l *commitLink) {
			l.leader.StopDelayingCommits()
			l.expect("commit1")
			l.replicate(3, 2)
			l.expect("commit2")
		},
	})
}

func TestFailedCommitNoticeIsReported(t *testing.T) {
	if testkit.Simulate(t, TestFailedCommitNoticeIsReported) {
		return
	}
	a, b, n := pairOver(t, func(*transport.Config) {})
	l := &commitLink{t: t, leader: a, follower: b, down: connect(t, a, "b"), up: connect(t, b, "a")}
	defer l.down.Close()
	defer l.up.Close()
	l.ack(l.up, 3)
	awaitBatches(t, a, 1)
	l.replicate(3, 1)
	n.CutAll()
	time.Sleep(2 * transport.MaxCommitDelay)
	if l.down.SendMessageBatch(batchOf()) == nil {
		t.Error("dragonboat does not learn that the connection has failed")
	}
}
