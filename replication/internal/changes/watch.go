package changes

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/storage"
)

const (
	// currentInterval is how often a watch sends EventCurrent, which says that it has reported everything. The API promises one every
	// 10 s, and the time for a read barrier and for the hub's wait comes on top of this interval.
	currentInterval = 6 * time.Second
	// maxRetryPause bounds the pause between two attempts to reach the nodes that have the shards.
	maxRetryPause = time.Second
)

// Request is what a watch asks for.
type Request struct {
	Range    base.Range
	Cursor   string // where an earlier watch stopped; "" starts at the present
	Snapshot bool   // report the existing items first, unless the watch can resume from Cursor
	KeysOnly bool
	Previous bool // events include the items that they replace
	Limit    int  // changes to report; 0 = no limit
}

// Watch yields the changes in a range, see Cache.Watch. It runs on the goroutine of the caller.
func (s *Service) Watch(ctx context.Context, r Request) iter.Seq2[base.Event, error] {
	return func(yield func(base.Event, error) bool) {
		w := &watch{s: s, ctx: noDeadline{ctx}, Request: r, yield: yield, wake: make(chan struct{}, 1), served: time.Now()}
		if err := s.enter(w); err != nil {
			yield(base.Event{}, err)
			return
		}
		defer s.leave(w)
		defer w.unsubscribe() // deferred, because the body of the caller's loop may panic
		if err := w.run(); err != nil && !w.stopped {
			yield(w.last(), err)
		}
	}
}

// last returns the event that accompanies the error of a watch. If the caller's context is done, the event carries the newest cursor,
// because the watch may have skipped many changes of other keys since its latest event.
func (w *watch) last() base.Event {
	at := w.at
	at.At = base.Position{Version: at.At.Before()} // a position inside a transaction may name a key of another range
	if w.ctx.Err() == nil || at.At.Version == 0 || at.At.Compare(w.known) <= 0 {
		return base.Event{}
	}
	return base.EventAt(base.Event{}, at)
}

// noDeadline is a context that is done when its parent is, but hides the deadline. The deadline of a watch is its lifetime, often
// hours. Each request of the watch must instead time out as soon as the request of a call without a deadline would.
type noDeadline struct{ context.Context }

func (noDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }

// watch is one call of Watch.
type watch struct {
	Request
	s        *Service
	ctx      context.Context
	yield    func(base.Event, error) bool
	stopped  bool // by the caller, by Limit, or by an error that was yielded
	reported int  // number of changes reported

	lanes    []*lane
	wake     chan struct{}
	at       base.WatchCursor // the current position, at or after the latest event
	known    base.Position    // the position of the latest cursor that the caller has
	complete base.Version     // the next EventCurrent must wait for all changes up to this version
	current  time.Time        // when the latest EventCurrent was sent
	served   time.Time        // when the shards last responded
	failing  time.Time        // when the first attempt since the latest event failed; zero if none has
	renew    time.Time        // when the shards must next be told to keep recording the range
	// reporting is the version of the changes that are being reported; 0 while the watch waits for more.
	reporting atomic.Uint64
}

// errRegrouped says that the shards have moved to other groups, so that the lanes must be rebuilt.
var errRegrouped = errors.New("shards moved to another raft group")

// run reports changes until the caller stops, or until an error occurs that retrying does not fix.
func (w *watch) run() error {
	if err := w.setStart(); err != nil {
		return err
	}
	for failures := 0; ; {
		began := time.Now()
		err := w.follow()
		w.unsubscribe()
		switch {
		case w.stopped:
			return nil
		case w.stopError() != nil:
			return w.stopError()
		case errors.Is(err, errRegrouped):
			continue
		case errors.Is(err, base.ErrTooOld):
			if !w.restart() {
				return err
			}
			continue
		case !transient(err) || w.unreachable():
			return err
		case w.failing.IsZero():
			w.failing = time.Now()
		case w.s.cfg.CallTimeout != 0 && time.Since(w.failing) >= w.s.silenceTimeout(): // shards may respond although their disk hangs
			return err
		}
		if time.Since(began) > maxRetryPause {
			failures = 0
		}
		select {
		case <-time.After(backoff.Delay(hubPause, maxRetryPause, failures)):
		case <-w.ctx.Done():
		case <-w.s.ctx.Done():
		}
		failures++
	}
}

// stopError returns an error if the watch must stop: its context is done, the node was closed, or its disk has failed.
func (w *watch) stopError() error {
	switch {
	case w.ctx.Err() != nil:
		return base.ContextEndedError(w.ctx)
	case w.s.ctx.Err() != nil:
		return base.ErrClosed
	}
	return w.s.cfg.Reader.Store.Usable()
}

// setStart validates the request, and sets the starting position of the watch.
func (w *watch) setStart() (err error) {
	if w.Previous && !w.s.cfg.UsesFormat(base.Format070) {
		return base.NotFinalized("a watch with previous values")
	}
	w.at.Scanning = w.Snapshot
	if w.Cursor != "" {
		w.at, err = base.DecodeWatchCursor(w.Cursor)
		w.known = w.at.At
	}
	if err == nil && !w.at.Scanned.IsZero() && !w.Range.Contains(w.at.Scanned) {
		return fmt.Errorf("%w: the cursor belongs to a watch of a different range", base.ErrInvalid)
	}
	return err
}

// restart restarts a watch that has missed changes: it sends EventReset, and the existing items follow. It returns false if the watch did
// not ask for existing items, and so has to fail instead.
func (w *watch) restart() bool {
	w.s.tooOld.Add(1)
	if !w.Snapshot {
		return false
	}
	w.at, w.complete, w.current = base.WatchCursor{Lineage: w.at.Lineage, Scanning: true}, 0, time.Time{}
	w.emit(base.Event{Kind: base.EventReset})
	return true
}

// transient reports whether another attempt, perhaps on another node, may succeed.
func transient(err error) bool {
	return errors.Is(err, base.ErrUnavailable) || errors.Is(err, base.ErrOverloaded) || errors.Is(err, base.ErrClosed) || errors.Is(err, base.ErrRemoved)
}

// minSilenceTimeout is the minimum time that a watch waits for a response from its shards. It exceeds the longest silence of healthy
// shards: the watch's own pause, two queries of its hub, and the staleness of their answers.
const minSilenceTimeout = currentInterval + 2*hubWait + maxStaleness + 3*time.Second

// silenceTimeout returns how long a watch with a CallTimeout waits for a response from the shards before it fails.
func (s *Service) silenceTimeout() time.Duration {
	return max(time.Duration(s.cfg.CallTimeout), minSilenceTimeout)
}

// unreachable reports whether the shards have not answered for too long.
func (w *watch) unreachable() bool {
	return w.s.cfg.CallTimeout != 0 && time.Since(w.served) >= w.s.silenceTimeout()
}

// follow reports changes until the watch stops or fails, or the shards are regrouped.
func (w *watch) follow() error {
	if err := w.resume(); err != nil {
		return err
	}
	for !w.stopped {
		if err := w.stopError(); err != nil {
			return err
		}
		if time.Now().After(w.renew) {
			if _, err := w.keep((*lane).needsAfter); err != nil {
				return err
			}
		}
		idle, caughtUp, err := w.pass()
		if err == nil && idle {
			err = w.wait(caughtUp)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// resume starts at the current position of the watch. It fails with ErrTooOld if the lineage has changed.
func (w *watch) resume() error {
	lineage, err := w.s.cfg.Lineage()
	if err != nil {
		return err
	}
	if w.at.At.Version != 0 && w.at.Lineage != lineage {
		return fmt.Errorf("%w: the data has since been restored or recovered, or a crash with Relaxed durability lost writes", base.ErrTooOld)
	}
	w.at.Lineage = lineage
	return w.begin()
}

// pass reports the changes that the hubs know of so far. idle means that the watch has to wait for more. caughtUp means that it has
// reported everything up to the hubs' position.
func (w *watch) pass() (idle, caughtUp bool, err error) {
	to, fresh, err := w.horizon()
	if err != nil {
		return false, false, err
	}
	if err := w.advance(to); err != nil {
		return false, false, err
	}
	if !w.stopped {
		w.reporting.Store(0)
	}
	caughtUp = w.at.At == (base.Position{Version: to}) && to >= w.complete
	switch {
	case w.stopped:
	case caughtUp && w.at.Scanning:
		w.startLagClock()
		err = w.page()
	case caughtUp && w.currentDue(fresh):
		w.current = time.Now()
		w.startLagClock()
		w.emit(base.Event{Kind: base.EventCurrent, Item: base.Item{Version: to}})
	default:
		idle = true
	}
	return idle, caughtUp, err
}

// startLagClock makes the time from now on count as lag in Stats.Behind. A watch that has caught up calls it before it yields more
// events, so that a caller which is slow to consume them shows as lagging.
func (w *watch) startLagClock() { w.reporting.Store(uint64(base.VersionAt(w.s.cfg.Reader.Now()))) }

// begin subscribes to the groups of the range. A watch without a cursor starts with the changes that come after the call.
func (w *watch) begin() error {
	for group, shards := range w.s.lanes(w.Range) {
		sub := w.s.subscribe(group, w.Range, w.at.At.Before(), w.wake)
		w.lanes = append(w.lanes, &lane{shards: shards, sub: sub, reached: w.at.At})
		if !sub.hub.covers(shards) {
			sub.hub.stop()
			return errRegrouped
		}
	}
	// Use the lanes' own positions: the hubs know nothing about the time before the subscription, when the range may not have been recorded.
	newest, err := w.keep(func(l *lane) base.Version { return l.reached.Before() })
	if err != nil {
		return err
	}
	if w.served = time.Now(); w.at.At.Version == 0 {
		w.at.At = base.Position{Version: newest}
		for _, l := range w.lanes {
			l.reached = w.at.At
			l.sub.read(newest)
		}
	}
	if w.current.IsZero() {
		w.complete = max(w.complete, newest)
	}
	return nil
}

// keep makes the shards start or continue recording the range, and returns the newest version of any group. needs returns the version
// after which a lane needs all changes. keep fails with ErrTooOld if a history starts later, as when the range was not watched for a while.
func (w *watch) keep(needs func(*lane) base.Version) (newest base.Version, err error) {
	answers, err := w.askLanes(func(*lane) *query { return &query{kind: askBegin, rng: w.Range, previous: w.Previous} })
	if err != nil {
		return 0, err
	}
	for i, l := range w.lanes {
		a := answers[i]
		if since := a.reached.Version; l.reached.Version != 0 && since > needs(l) {
			return 0, fmt.Errorf("%w: the history starts at %v", base.ErrTooOld, since.Time())
		}
		newest = max(newest, a.clock)
	}
	// Renew at least once a minute. The serving nodes use their own retention, which may be as short as a minute, and they then record
	// the range for only a minute and a half.
	w.renew = time.Now().Add(min(w.s.cfg.Retention/4, time.Minute))
	return newest, nil
}

func (w *watch) unsubscribe() {
	for _, l := range w.lanes {
		l.sub.end()
	}
	w.lanes = nil
}

// horizon returns the version up to which the hubs of all groups have seen the changes. That includes every write that was acknowledged
// before the time fresh.
func (w *watch) horizon() (to base.Version, fresh time.Time, _ error) {
	for i, l := range w.lanes {
		st := l.sub.state()
		if st.stopped {
			return 0, time.Time{}, errRegrouped
		}
		if i == 0 || st.seen < to {
			to = st.seen
		}
		if i == 0 || st.freshAsOf.Before(fresh) {
			fresh = st.freshAsOf
		}
	}
	if fresh.After(w.served) {
		w.served = fresh
	}
	return to, fresh, nil
}

func (w *watch) currentDue(fresh time.Time) bool {
	return w.current.IsZero() || time.Since(w.current) >= currentInterval && fresh.After(w.current)
}

// advance reports the changes up to a version.
func (w *watch) advance(to base.Version) error {
	for goal := (base.Position{Version: to}); !w.stopped && w.at.At.Compare(goal) < 0; {
		if err := w.fill(goal); err != nil {
			return err
		}
		least := goal
		for _, l := range w.lanes {
			if l.reached.Compare(least) < 0 {
				least = l.reached
			}
		}
		if least.Compare(w.at.At) <= 0 {
			return fmt.Errorf("%w: a replica lags behind", base.ErrUnavailable)
		}
		if w.report(least); !w.stopped {
			w.at.At = least
		}
	}
	return nil
}

// report yields the changes of all lanes up to a position, in their order.
func (w *watch) report(to base.Position) {
	next := func() *lane {
		var first *lane
		for _, l := range w.lanes {
			if len(l.buf) > 0 && l.buf[0].Position().Compare(to) <= 0 && (first == nil || l.buf[0].Position().Compare(first.buf[0].Position()) < 0) {
				first = l
			}
		}
		return first
	}
	for l := next(); l != nil && !w.stopped; {
		c := l.buf[0]
		w.reporting.Store(uint64(c.Version))
		if l.buf = l.buf[1:]; len(l.buf) == 0 {
			l.buf = nil // an empty subslice would keep the values of the page in memory
		}
		l = next()
		more := l != nil && l.buf[0].Version == c.Version || l == nil && to.Version == c.Version && !to.Key.IsZero()
		w.at.At = base.Position{Version: c.Version}
		if more {
			w.at.At.Key = c.Key
		}
		w.change(&c, more)
	}
}

// change reports a change or an existing item. more is set if further changes of the same transaction follow.
func (w *watch) change(c *storage.Change, more bool) {
	e := base.Event{Kind: c.Kind, Item: base.Item{Key: c.Key, Version: c.Version}, More: more}
	switch c.Kind {
	case base.EventPut:
		e.Item = itemOf(c.Key, c.Version, &c.Record)
	case base.EventDeleteRange:
		clip(&e, c, w.Range)
	}
	if c.Previous != nil && c.Previous.Exists() {
		e.Previous = itemOf(c.Key, c.Previous.Version, c.Previous)
	}
	w.reported++
	if w.emit(e); w.reported == w.Limit {
		w.stopped = true
	}
}

func itemOf(key base.Key, version base.Version, record *storage.Record) base.Item {
	item := base.Item{Key: key, Version: version, Value: record.Value}
	if record.ExpiresAt != 0 {
		item.ExpiresAt = base.Version(record.ExpiresAt).Time()
	}
	return item
}

// clip limits the event of a range deletion to the watched range.
func clip(e *base.Event, c *storage.Change, r base.Range) {
	if e.End = c.End; e.End.IsZero() || !r.End.IsZero() && r.End.Compare(e.End) < 0 {
		e.End = r.End
	}
	if r.Start.Compare(c.Key) > 0 {
		e.Item.Key = r.Start
	}
}

// emit yields an event with the current position as its cursor. If the watch must stop (see stopError), it yields the error instead.
func (w *watch) emit(e base.Event) {
	if err := w.stopError(); err != nil {
		w.stopped = true
		w.yield(base.Event{}, err)
		return
	}
	w.s.events.Add(1)
	w.failing, w.known = time.Time{}, w.at.At
	began := time.Now()
	if !w.yield(base.EventAt(e, w.at), nil) {
		w.stopped = true
	}
	w.served = w.served.Add(time.Since(began)) // time spent in the caller does not count as silence of the shards
}

// wait returns when there may be something to report.
func (w *watch) wait(caughtUp bool) error {
	wanted := w.complete
	for _, l := range w.lanes {
		wanted = max(wanted, l.sub.state().last)
	}
	if len(w.lanes) > 1 && caughtUp { // advance idle groups with the time, so that the cursor advances too
		wanted = max(wanted, base.VersionAt(w.s.cfg.Reader.Now().Add(-currentInterval)))
	}
	ready := wanted > w.at.At.Before() // the hubs may have reached wanted since the pass began, and would not wake the watch for that
	for _, l := range w.lanes {
		if l.sub.state().seen < wanted {
			l.sub.await(wanted)
			ready = false
		}
	}
	if ready {
		return nil
	}
	pause := time.Second
	if due := currentInterval - time.Since(w.current); caughtUp && due > 0 {
		pause = due
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-w.wake:
	case <-timer.C:
	case <-w.ctx.Done():
		return base.ContextEndedError(w.ctx)
	case <-w.s.ctx.Done():
		return base.ErrClosed
	}
	if _, _, err := w.horizon(); err != nil { // refreshes w.served, which is as old as the last pass, and that may have taken long
		return err
	}
	if w.unreachable() {
		return fmt.Errorf("%w: could not determine for %v whether anything has changed", base.ErrUnavailable, w.s.silenceTimeout())
	}
	return nil
}
