package inflight

import (
	"sync/atomic"
	"time"
)

const (
	// workBytes is how many bytes cost about as much as one write.
	workBytes = 4 << 10
	// paceWindow is the least time over which the pace is measured: some groups of writes.
	paceWindow = 50 * time.Millisecond
	// paceLook is how much work is done between two checks whether the window is over.
	paceLook = 256
	// idleShare is the part of a window, as a divisor, for which a log may have had nothing to
	// do and still count as busy.
	idleShare = 8
	// minReturn and maxReturn bound the work that comes back after a refusal, in parts of a
	// returnUnit of what the log does in the same time.
	returnUnit = 8
	minReturn  = 1
	maxReturn  = 2 * returnUnit
	// unprovenWaits bounds the expected wait while the rate is not proven, in multiples of the time for which the backlog has been there.
	unprovenWaits = 8
)

// work is what transactions cost: about one for each small write.
func work(transactions, bytes int64) int64 { return transactions + bytes/workBytes }

// pace measures the throughput of a log while it is busy, and schedules the retries of refused
// callers. A retry that is refused again costs CPU, so retries are slow while the log is busy without
// them, and fast while it is not.
type pace struct {
	began time.Time // times are nanoseconds since then

	rate    atomic.Int64 // work in a second; 0 is unknown
	returns atomic.Int64 // how fast those come who were refused, see returnUnit
	booked  atomic.Int64 // when the last of them is to come

	// On a quiet node the rate is what callers ask for, not what the log can do. That shows in a window with a backlog throughout.
	proven  atomic.Bool
	backlog atomic.Int64 // since when minAhead or more has been waiting; 0 if less is

	// The window in which the log is measured.
	closing atomic.Bool  // a goroutine is ending it
	from    atomic.Int64 // when it began
	done    atomic.Int64 // all work that was ever done
	before  atomic.Int64 // of that, before the window
	refused atomic.Bool  // in this window or the one before
	empty   atomic.Int64 // since when nothing waits; 0 if something does, or no call was refused
	idle    atomic.Int64 // for how long nothing has waited
}

func (p *pace) now() int64 { return int64(time.Since(p.began)) }

// waiting records how much work waits.
func (p *pace) waiting(units int64) {
	switch since := p.backlog.Load(); {
	case units >= minAhead && since == 0:
		p.backlog.Store(max(p.now(), 1))
	case units < minAhead && since != 0:
		p.backlog.Store(0)
	}
}

// finish records finished work, and whether any is left.
func (p *pace) finish(units int64, left bool) {
	if !left && p.refused.Load() {
		p.empty.Store(p.now())
	}
	if n := p.done.Add(units); n/paceLook != (n-units)/paceLook {
		p.look()
	}
}

// start records that the log has work again after it was idle.
func (p *pace) start() {
	if p.refused.Load() {
		if since := p.empty.Swap(0); since != 0 {
			p.idle.Add(p.now() - since)
		}
	}
}

// look ends the window if it is over.
func (p *pace) look() {
	now := p.now()
	took := now - p.from.Load()
	if took < int64(paceWindow) || !p.closing.CompareAndSwap(false, true) {
		return
	}
	defer p.closing.Store(false)
	done := p.done.Load()
	measured := int64(float64(done-p.before.Load()) / time.Duration(took).Seconds())
	busy := p.refused.Swap(false) && p.idle.Swap(0) < took/idleShare
	if old := p.rate.Load(); measured > old || busy {
		p.rate.Store(max((old+measured)/2, 1))
	}
	if since := p.backlog.Load(); since != 0 && since <= p.from.Load() && measured > 0 && !p.proven.Swap(true) {
		p.rate.Store(max(p.rate.Load(), measured))
	}
	if busy {
		p.returns.Store(max(p.returns.Load()/2, minReturn))
	} else {
		p.returns.Store(min(p.returns.Load()*2, maxReturn))
	}
	p.before.Store(done)
	p.from.Store(now)
}

// wait returns the expected time for units of work; 0 if it is not known.
func (p *pace) wait(units int64) time.Duration {
	rate := p.rate.Load()
	if rate == 0 {
		return 0
	}
	return time.Duration(float64(units) / float64(rate) * float64(time.Second))
}

// delay returns how long a write is expected to wait behind a backlog of so many units.
func (p *pace) delay(units int64) time.Duration {
	if p.proven.Load() {
		return p.wait(units)
	}
	since := p.backlog.Load()
	if since == 0 {
		return 0
	}
	return min(p.wait(units), unprovenWaits*time.Duration(p.now()-since))
}

// book returns the RetryAfter of a caller that is refused while so much work waits: the time for that
// work and for the retries that were scheduled before.
func (p *pace) book(waiting int64) time.Duration {
	p.refused.Store(true)
	p.look()
	now := p.now()
	free, each := now+int64(p.wait(waiting)), int64(p.wait(returnUnit))/max(p.returns.Load(), minReturn)
	for {
		last := p.booked.Load()
		next := max(last, free) + each
		if next-now > int64(maxRetryAfter) {
			return maxRetryAfter
		}
		if p.booked.CompareAndSwap(last, next) {
			return time.Duration(next - now)
		}
	}
}
