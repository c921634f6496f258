package changes

import (
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/reads"
	"github.com/distributedcache/cache/storage"
)

// watchByHand returns a watch of everything that stands at a version, and the hubs of its groups, which the test gives their answers.
func watchByHand(t *testing.T, groups int, at base.Version) (*watch, []*hub) {
	s := NewService(Config{Reader: &reads.Reader{Now: time.Now}, CallTimeout: base.CallTimeout(30 * time.Second)})
	t.Cleanup(s.Close)
	w := &watch{s: s, ctx: t.Context(), Request: Request{Range: base.All()}, wake: make(chan struct{}, 1), served: time.Now()}
	w.at.At = base.Position{Version: at}
	var hubs []*hub
	for g := range groups {
		h := &hub{
			s: s, at: w.at.At, freshAsOf: time.Now(), advancing: true, // so that no command is proposed
			wide: map[*subscription]struct{}{}, waiting: map[*subscription]struct{}{},
		}
		s.hubs[base.GroupID(g)], hubs = h, append(hubs, h)
		w.lanes = append(w.lanes, &lane{sub: s.subscribe(base.GroupID(g), w.Range, at, w.wake), reached: w.at.At})
	}
	return w, hubs
}

func changeAt(v base.Version) *answer {
	return &answer{reached: base.Position{Version: v}, changes: []storage.Change{{Kind: base.EventPut, Version: v, Key: base.K("outbox/1", "")}}}
}

// Two messages are in two groups. While the loop has the first, a write of another key moves the clock of its group past the second.
func TestChangeThatBecomesReadyDuringTheLoop(t *testing.T) {
	if testkit.Simulate(t, TestChangeThatBecomesReadyDuringTheLoop) {
		return
	}
	v := base.VersionAt(time.Now())
	w, hubs := watchByHand(t, 2, v)
	w.current = time.Now()
	hubs[0].handleAnswer(changeAt(v+1), time.Now())
	hubs[1].handleAnswer(changeAt(v+2), time.Now())
	<-w.wake
	to, _, err := w.horizon()
	if err != nil || to != v+1 {
		t.Fatal(to, err)
	}
	for _, l := range w.lanes { // what advance does
		l.reached = base.Position{Version: to}
		l.sub.read(to)
	}
	w.at.At = base.Position{Version: to}
	hubs[0].handleAnswer(&answer{reached: base.Position{Version: v + 3}}, time.Now()) // the loop has stored its cursor
	began := time.Now()
	if err := w.wait(true); err != nil || time.Since(began) > 0 {
		t.Errorf("the second message was ready, and the watch has slept for %v: %v", time.Since(began), err)
	}
}

// A watch that has read its backlog for longer than CallTimeout, from shards that answered all the time, goes on.
func TestLongBacklogIsNoSilence(t *testing.T) {
	if testkit.Simulate(t, TestLongBacklogIsNoSilence) {
		return
	}
	v := base.VersionAt(time.Now())
	w, hubs := watchByHand(t, 1, v)
	if _, _, err := w.horizon(); err != nil {
		t.Fatal(err)
	}
	time.Sleep(31 * time.Second) // advance reads, or waits for Service.reading
	hubs[0].handleAnswer(changeAt(base.VersionAt(time.Now())), time.Now())
	w.complete = hubs[0].at.Version + 1 // so that the watch has to wait
	if err := w.wait(false); err != nil {
		t.Errorf("the hub has had an answer in this moment: %v", err)
	}
}
