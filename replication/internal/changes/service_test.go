package changes

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// TestMostWatches: one more than the most is refused, says when to come back, and is let in once another has ended.
func TestMostWatches(t *testing.T) {
	s := &Service{watches: map[*watch]struct{}{}}
	var last *watch
	for range maxWatches {
		last = &watch{}
		if err := s.enter(last); err != nil {
			t.Fatal(err)
		}
	}
	err := s.enter(&watch{})
	if e := (*base.Error)(nil); !errors.Is(err, base.ErrOverloaded) || !errors.As(err, &e) || e.RetryAfter <= 0 || e.Outcome != base.OutcomeNotApplied {
		t.Errorf("watch %d gives %v", maxWatches+1, err)
	}
	s.leave(last)
	if err := s.enter(&watch{}); err != nil {
		t.Errorf("after the end of another watch: %v", err)
	}
}

// TestSubscribeInsideATransaction: a watch that begins while its hub knows a part of a transaction hears of that part too.
func TestSubscribeInsideATransaction(t *testing.T) {
	s := NewService(Config{})
	defer s.Close()
	h := &hub{s: s, wide: map[*subscription]struct{}{}, at: base.Position{Version: 5, Key: base.K("b", "")}}
	s.hubs[1] = h
	sub := s.subscribe(1, base.All(), 4, make(chan struct{}, 1))
	h.handleAnswer(&answer{reached: base.Position{Version: 5}}, time.Time{})
	if first, may := sub.mayHave(4, 5); !may || first > 5 {
		t.Error("the watch would leave out version 5")
	}
}

// TestTrimmedBehindTheHub: a hub that is so late that changes were removed before it has seen them has all watches look. They find
// that their range lacks some.
func TestTrimmedBehindTheHub(t *testing.T) {
	w := newWorld(t, 1, "")
	defer w.close()
	g := w.groups[0]
	h, id := w.client.hubs[g.id], g.shards[0]
	w.poll(h)
	sub := w.client.subscribe(g.id, base.All(), h.at.Version, make(chan struct{}, 1))
	res := w.propose(id, logentry.Command{Writes: []base.Write{{Key: w.keys[id][0]}}})
	w.now += 100
	w.trim(id)
	w.catchUp(g)
	a, err := w.client.ask(t.Context(), &query{kind: askKeys, shards: g.shards, after: h.at})
	if err != nil || len(a.changes) > 0 {
		t.Fatalf("%+v, %v", a, err)
	}
	h.handleAnswer(a, time.Time{})
	if first, may := sub.mayHave(res.Version-1, res.Version); !may || first > res.Version {
		t.Error("the watch would leave out what was removed")
	}
}

// TestHubOfSomeShards: a hub that was started when its group had only some of its shards would miss the changes of the others. A watch
// stops it, and begins again.
func TestHubOfSomeShards(t *testing.T) {
	w := newWorld(t, 1, "")
	defer w.close()
	g := w.groups[0]
	h := w.client.hubs[g.id]
	h.shards = h.shards[:len(h.shards)-1]
	follower := &watch{s: w.client, ctx: t.Context(), Request: Request{Range: base.All()}, wake: make(chan struct{}, 1)}
	defer follower.unsubscribe()
	if err := follower.begin(); !errors.Is(err, errRegrouped) || w.client.hubs[g.id] != nil {
		t.Errorf("the watch begins with %v and the hub %p", err, w.client.hubs[g.id])
	}
}

// TestNoAnswerDuringAnImport: the history in storage may be that of the snapshot already, and the machines not know it yet.
func TestNoAnswerDuringAnImport(t *testing.T) {
	w := newWorld(t, 1, "")
	defer w.close()
	g, n := w.groups[0], w.nodes[0]
	w.propose(g.shards[0], logentry.Command{Writes: []base.Write{{Key: w.keys[g.shards[0]][0]}}})
	w.catchUp(g)
	for _, importing := range []bool{true, false} {
		n.groups[g.id].SetImporting(importing)
		for _, kind := range []queryKind{askProgress, askKeys} {
			if _, err := n.service.ask(t.Context(), &query{kind: kind, shards: g.shards}); errors.Is(err, base.ErrUnavailable) != importing {
				t.Errorf("question %d, importing %v: %v", kind, importing, err)
			}
		}
	}
}

// hangingRouter reaches a node that takes requests, and never answers.
type hangingRouter struct{ *world }

func (hangingRouter) AskNode(ctx context.Context, _ string, _ []byte) ([]byte, error) {
	<-ctx.Done()
	return nil, base.ContextEndedError(ctx)
}

func TestQuestionToANodeThatHangsEnds(t *testing.T) {
	if testkit.Simulate(t, TestQuestionToANodeThatHangsEnds) {
		return
	}
	w := newWorld(t, 1, "")
	defer w.close()
	w.client.cfg.CallTimeout = base.CallTimeout(time.Minute)
	w.client.cfg.Reader.Remote = transport.NewClient(hangingRouter{w}, w.groupID, 0)
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	began := time.Now()
	if _, err := w.client.ask(ctx, &query{kind: askKeys, shards: w.groups[0].shards}); !errors.Is(err, base.ErrUnavailable) || time.Since(began) != time.Minute {
		t.Errorf("%v after %v", err, time.Since(began))
	}
}
