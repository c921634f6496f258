package inflight

import (
	"sync/atomic"
	"time"
)

const (
	// workBytes is how many bytes cost about as much as one write.
	workBytes = 4 << 10
	// paceWindow is the minimum duration of a measurement window. It covers several batches of writes.
	paceWindow = 50 * time.Millisecond
	// windowCheckWork is how much work is done between two checks for the end of the window.
	windowCheckWork = 256
	// A log counts as busy during a window if it was idle for less than 1/idleShare of it.
	idleShare = 8
	// The retries of refused callers are scheduled at pace.retryRate/retryRateUnit times the log's throughput. minRetryRate and
	// maxRetryRate bound pace.retryRate, so that factor is between 1/8 and 2.
	retryRateUnit = 8
	minRetryRate  = 1
	maxRetryRate  = 2 * retryRateUnit
	// unprovenWaits caps the expected wait while pace.proven is false, as a multiple of the time for which the backlog has
	// existed.
	unprovenWaits = 8
)

// work returns the cost of transactions with a total size, in units of about one small write.
func work(transactions, bytes int64) int64 { return transactions + bytes/workBytes }

// pace measures the throughput of a log while it is busy, and schedules the retries of refused callers. A retry that is refused
// again wastes CPU time. So retries are scheduled further apart while the log stays busy, and closer together while it has idle
// time.
type pace struct {
	began time.Time // the times below are nanoseconds since then

	rate        atomic.Int64 // work per second; 0 if unknown
	retryRate   atomic.Int64 // rate at which retries are scheduled, see retryRateUnit
	lastRetryAt atomic.Int64 // time of the last scheduled retry

	// proven is set once a backlog has lasted for a whole window. Until then, rate may reflect only the callers' demand, and not
	// the capacity of the log.
	proven  atomic.Bool
	backlog atomic.Int64 // since when at least minAhead work has been waiting; 0 if less is waiting

	// The state of the current measurement window.
	closing atomic.Bool  // a goroutine is closing the window
	from    atomic.Int64 // start of the window
	done    atomic.Int64 // total work finished
	before  atomic.Int64 // value of done at the start of the window
	refused atomic.Bool  // a call was refused since the previous window was closed
	empty   atomic.Int64 // since when the queue has been empty; 0 if it is not, or if no call was refused
	idle    atomic.Int64 // total time for which the queue was empty
}

func (p *pace) now() int64 { return int64(time.Since(p.began)) }

// waiting records how much work is queued.
func (p *pace) waiting(units int64) {
	switch since := p.backlog.Load(); {
	case units >= minAhead && since == 0:
		p.backlog.Store(max(p.now(), 1))
	case units < minAhead && since != 0:
		p.backlog.Store(0)
	}
}

// finish records finished work. left says whether more work is queued.
func (p *pace) finish(units int64, left bool) {
	if !left && p.refused.Load() {
		p.empty.Store(p.now())
	}
	if n := p.done.Add(units); n/windowCheckWork != (n-units)/windowCheckWork {
		p.closeWindowIfDue()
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

// closeWindowIfDue closes the measurement window if it is over, and updates the throughput and the retry rate.
func (p *pace) closeWindowIfDue() {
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
		p.retryRate.Store(max(p.retryRate.Load()/2, minRetryRate))
	} else {
		p.retryRate.Store(min(p.retryRate.Load()*2, maxRetryRate))
	}
	p.before.Store(done)
	p.from.Store(now)
}

// wait returns the expected time to process units of work, or 0 if the throughput is unknown.
func (p *pace) wait(units int64) time.Duration {
	rate := p.rate.Load()
	if rate == 0 {
		return 0
	}
	return time.Duration(float64(units) / float64(rate) * float64(time.Second))
}

// delay returns how long a write is expected to wait behind a backlog of the given units of work.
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

// scheduleRetry schedules the retry of a refused caller, and returns its RetryAfter. That is the time needed for the waiting
// work and for the retries that were scheduled earlier.
func (p *pace) scheduleRetry(waiting int64) time.Duration {
	p.refused.Store(true)
	p.closeWindowIfDue()
	now := p.now()
	free, each := now+int64(p.wait(waiting)), int64(p.wait(retryRateUnit))/max(p.retryRate.Load(), minRetryRate)
	for {
		last := p.lastRetryAt.Load()
		next := max(last, free) + each
		if next-now > int64(maxRetryAfter) {
			return maxRetryAfter
		}
		if p.lastRetryAt.CompareAndSwap(last, next) {
			return time.Duration(next - now)
		}
	}
}
