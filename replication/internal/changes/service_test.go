package changes

import (
	"errors"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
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
	h.note(&answer{reached: base.Position{Version: 5}}, time.Time{})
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
	h.note(a, time.Time{})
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
	defer follower.leave()
	if err := follower.begin(); !errors.Is(err, errRegrouped) || w.client.hubs[g.id] != nil {
		t.Errorf("the watch begins with %v and the hub %p", err, w.client.hubs[g.id])
	}
}
