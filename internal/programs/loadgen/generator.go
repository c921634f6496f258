package loadgen

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base/backoff"
)

// A caller makes the calls of one client. *client is one.
type caller interface {
	next() (operation string)
	call(ctx context.Context, operation string) error
}

// generator runs the clients of one node.
type generator struct {
	work    *workload
	callers []caller
	rate    float64 // of this generator; 0 is a closed loop
}

// newGenerator returns the generator of a node's share of the load.
func newGenerator(t *target, s *task) *generator {
	g := &generator{work: t.work, rate: t.work.Rate / float64(s.OutOf)}
	t.part, t.parts = s.Part, s.OutOf
	for i := range t.work.Clients {
		g.callers = append(g.callers, newClient(t, uint64(s.Part)<<16+uint64(i)))
	}
	return g
}

// run makes calls from the warm-up's beginning until the end of the window, or
// until ctx ends, and returns when all calls have ended.
func (g *generator) run(ctx context.Context, measured window) *tally {
	r := newRecorder(measured)
	r.budget = g.work.budget
	began := measured.from.Add(-g.work.WarmUp)
	var starts *schedule
	if g.rate > 0 {
		starts = &schedule{to: measured.to, gap: float64(time.Second) / g.rate, next: began, poisson: g.work.Arrivals == arrivalsPoisson}
		starts.end = g.work.end
	}
	backoff.Sleep(ctx, time.Until(began))
	var clients sync.WaitGroup
	for i, c := range g.callers {
		l := &loop{caller: c, number: i, recorder: r, timeout: g.work.Timeout}
		if starts == nil {
			clients.Go(func() { l.closed(ctx) })
		} else {
			clients.Go(func() { l.open(ctx, starts) })
		}
	}
	clients.Wait()
	return r.total()
}

// loop is one client at work.
type loop struct {
	caller
	number   int
	recorder *recorder
	timeout  time.Duration
	deadline deadline
}

// closed starts a call when the last has ended.
func (l *loop) closed(ctx context.Context) {
	defer l.deadline.end()
	for ctx.Err() == nil {
		o := l.next()
		begin := time.Now()
		if !begin.Before(l.recorder.to) {
			return
		}
		err := l.call(l.deadline.of(ctx, begin, l.timeout), o)
		l.recorder.record(l.number, event{what: o, intended: begin, latency: time.Since(begin), err: err})
		if wait := retryAfter(err); wait > 0 { // else it would do nothing but be refused
			backoff.Sleep(ctx, wait)
		}
	}
}

// open starts calls when the schedule says. A client that is behind does not
// wait; those that all clients are too late for are missed.
func (l *loop) open(ctx context.Context, starts *schedule) {
	defer l.deadline.end()
	for ctx.Err() == nil {
		at, ok := starts.take()
		if !ok {
			return
		}
		o := l.next()
		if wait := time.Until(at); wait > 0 && !backoff.Sleep(ctx, wait) {
			return
		}
		begin := time.Now()
		if !begin.Before(l.recorder.to) {
			l.recorder.record(l.number, event{intended: at, missed: true})
			continue
		}
		err := l.call(l.deadline.of(ctx, begin, l.timeout), o)
		l.recorder.record(l.number, event{what: o, intended: at, late: begin.Sub(at) > lateStart, latency: time.Since(at), err: err})
	}
}

// lateStart is how much later than intended a call may start before it counts as
// late. Timers of the Go runtime alone may be more than a millisecond late on a
// machine that is otherwise idle.
const lateStart = 2 * time.Millisecond

// schedule says when calls are due in an open loop: independently of
// when earlier calls end. The latency of a call counts from its intended start,
// also if it started late because earlier ones took long. To leave that delay out
// is what Gil Tene named coordinated omission.
type schedule struct {
	to      time.Time
	end     *atomic.Pointer[time.Time] // see workload.end
	gap     float64                    // nanoseconds
	poisson bool                       // the gaps are exponential: calls of many users who do not know one another

	mu   sync.Mutex // protects the fields below
	next time.Time
	rest float64 // nanoseconds that next is too early, less than one
}

// take returns the next start; false if there are no more.
func (s *schedule) take() (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.next
	gap := s.gap
	if s.poisson {
		gap *= rand.ExpFloat64()
	}
	gap += s.rest
	whole := math.Round(gap)
	s.next, s.rest = at.Add(time.Duration(whole)), gap-whole
	if s.end != nil && s.end.Load() != nil {
		return at, at.Before(*s.end.Load())
	}
	return at, at.Before(s.to)
}

// deadline gives each call a context that ends after between half the timeout
// and all of it. One context serves many calls: making one for each takes as
// long as a read from memory.
type deadline struct {
	ctx    context.Context
	cancel context.CancelFunc
	until  time.Time // when the next is due
	// own is the parent of all. A context locks its parent when it begins and when it ends: ten
	// thousand clients with one parent would wait for one another there.
	own    context.Context
	endOwn context.CancelFunc
}

func (d *deadline) of(parent context.Context, now time.Time, timeout time.Duration) context.Context {
	if d.own == nil {
		d.own, d.endOwn = context.WithCancel(parent)
	}
	if d.ctx == nil || !now.Before(d.until) {
		if d.cancel != nil {
			d.cancel()
		}
		d.ctx, d.cancel = context.WithDeadline(d.own, now.Add(timeout))
		d.until = now.Add(timeout / 2)
	}
	return d.ctx
}

func (d *deadline) end() {
	if d.own != nil {
		d.cancel()
		d.endOwn()
	}
}
