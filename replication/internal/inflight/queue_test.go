package inflight

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func keys(names ...string) (all []base.Key) {
	for _, name := range names {
		all = append(all, base.K(name, ""))
	}
	return all
}

func (g *Waiter) holds() bool {
	select {
	case <-g.ready:
		return true
	default:
		return false
	}
}

func TestTurns(t *testing.T) {
	l := NewQueue(10, time.Second)
	first := l.Enqueue(nil, keys("b", "a", "b"))
	second := l.Enqueue(nil, keys("b", "c"))
	third := l.Enqueue(nil, keys("c"))
	other := l.Enqueue(nil, keys("d"))
	if !first.holds() || second.holds() || third.holds() || !other.holds() {
		t.Error("not in the order in which they came")
	}
	if !first.Covers(nil, keys("a", "b")) || first.Covers(nil, keys("a", "c")) {
		t.Error("keys are mixed up")
	}
	if !l.Busy(keys("x", "d")) || l.Busy(keys("x")) {
		t.Error("which keys are busy is not known")
	}
	second.Leave(nil) // it gives up
	if !third.holds() {
		t.Error("nobody is ahead")
	}
	fourth := l.Enqueue(nil, keys("a", "c"))
	third.Leave(nil)
	if fourth.holds() {
		t.Error("one key is not all")
	}
	first.Leave(nil)
	if !fourth.holds() {
		t.Error("both are free")
	}
	fourth.Leave(nil)
	other.Leave(nil)
	if len(l.lines) != 0 || l.Len() != 0 {
		t.Errorf("%d queues, %d waiters are left", len(l.lines), l.Len())
	}
}

func TestGuardsAreBounded(t *testing.T) {
	if testkit.Simulate(t, TestGuardsAreBounded) {
		return
	}
	l := NewQueue(2, time.Second)
	first, second := l.Enqueue(nil, keys("a")), l.Enqueue(nil, keys("a"))
	if l.Enqueue(nil, keys("b")) != nil {
		t.Error("a third one of two")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	second.Wait(ctx)
	if second.holds() {
		t.Error("two hold a key")
	}
	first.Leave(nil)
	second.Wait(context.Background())
	second.Leave(nil)
	if g := l.Enqueue(nil, keys("b")); g == nil {
		t.Error("not one of two")
	} else {
		g.Leave(nil)
	}
}

// Whoever has waited is alone on its keys, whatever the others do.
func TestAloneOnTheKeys(t *testing.T) {
	l := NewQueue(1000, time.Hour)
	rng := testkit.Rand(t)
	var owners [8]atomic.Int32
	var all sync.WaitGroup
	for range 16 {
		rng := testkit.Fork(rng)
		all.Go(func() {
			for range 500 {
				mine := rng.Perm(len(owners))[:1+rng.IntN(3)]
				var names []string
				for _, i := range mine {
					names = append(names, fmt.Sprint(i))
				}
				g := l.Enqueue(nil, keys(names...))
				if rng.IntN(10) > 0 {
					g.Wait(context.Background())
					for _, i := range mine {
						if n := owners[i].Add(1); n != 1 {
							t.Errorf("%d owners", n)
						}
					}
					for _, i := range slices.Backward(mine) {
						owners[i].Add(-1)
					}
				}
				g.Leave(nil)
			}
		})
	}
	all.Wait()
	if len(l.lines) != 0 || l.Len() != 0 {
		t.Errorf("%d queues, %d waiters are left", len(l.lines), l.Len())
	}
}

// TestNobodyWaitsForHimself queues a goroutine behind itself.
func TestNobodyWaitsForHimself(t *testing.T) {
	q := NewQueue(10, time.Second)
	expect := func(want *Waiter, wantWait bool, names ...string) {
		call, w := q.Begin(), q.Enqueue(nil, keys(names...))
		defer w.Leave(nil)
		if outer, mayWait := call.Enclosing(w); outer != want || mayWait != wantWait {
			t.Errorf("keys %v: outer %p, may wait %t; want %p, %t", names, outer, mayWait, want, wantWait)
		}
	}
	elsewhere := func(fn func()) {
		var other sync.WaitGroup
		other.Go(fn)
		other.Wait()
	}
	call, outer := q.Begin(), q.Enqueue(nil, keys("a", "b"))
	defer outer.Leave(nil)
	call.Run(outer, func() { elsewhere(func() { expect(nil, true, "a") }) })
	call.Run(outer, func() {
		if len(q.byGoroutine) != 0 {
			t.Error("a goroutine was identified before any call was nested")
		}
		expect(nil, false, "b", "c")
	})
	call.Run(outer, func() {
		atDepth(200, func() { expect(outer, false, "b", "c") })
		expect(nil, true, "d")
		elsewhere(func() { q.Begin().Run(nil, func() { expect(nil, true, "a", "b") }) })
	})
}

func atDepth(frames int, fn func()) {
	if frames == 0 {
		fn()
		return
	}
	atDepth(frames-1, fn)
}

// Waiters stay in a queue that moves, however long it is. Retries of the first waiter count as movement.
func TestWaitersStayInMovingQueue(t *testing.T) {
	if testkit.Simulate(t, TestWaitersStayInMovingQueue) {
		return
	}
	q := NewQueue(100, time.Second)
	var all sync.WaitGroup
	for i := range 20 {
		w := q.Enqueue(nil, keys("hot", fmt.Sprint("own", i%3)))
		all.Go(func() {
			defer w.Leave(nil)
			if w.Wait(t.Context()); !w.holds() || !w.Covers(nil, nil) {
				t.Errorf("waiter %d ran out of turn", i)
			}
			time.Sleep(700 * time.Millisecond)
			w.Progress()
			time.Sleep(700 * time.Millisecond)
		})
	}
	all.Wait()
}

// A stall releases all waiters at once, and whoever enqueues afterwards does not wait for the stalled transaction.
func TestStalledQueueIsDissolved(t *testing.T) {
	if testkit.Simulate(t, TestStalledQueueIsDissolved) {
		return
	}
	q, began := NewQueue(100, time.Second), time.Now()
	waiters := []*Waiter{q.Enqueue(nil, keys("a"))} // never finishes
	var all sync.WaitGroup
	for range 20 {
		w := q.Enqueue(nil, keys("a"))
		waiters = append(waiters, w)
		all.Go(func() { w.Wait(t.Context()) })
	}
	all.Wait()
	if waited := time.Since(began); waited != time.Second {
		t.Errorf("the last waiter was released after %v, want 1s", waited)
	}
	if waiters[0].Covers(nil, keys("a")) || q.Busy(keys("a")) {
		t.Error("the stalled queue still exists")
	}
	for _, w := range waiters {
		w.Leave(nil)
	}
	if len(q.lines)+len(q.byGoroutine)+q.Len() != 0 {
		t.Errorf("%d queues, %d goroutines and %d waiters are left", len(q.lines), len(q.byGoroutine), q.Len())
	}
}
