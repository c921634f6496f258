package storage

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/diskio"
)

const (
	// compactSublevels is the number of sublevels at which the engine compacts its level 0 (L0). A lower number would cause more
	// I/O: each compaction rewrites up to 20 MB of the level below, and a store without a log flushes a small memtable whenever a
	// replica is removed. A higher number would slow reads down.
	compactSublevels = 4
	// Writes stall when stallSublevels are due for compaction, because every read must search each sublevel. They resume at
	// resumeSublevels.
	stallSublevels, resumeSublevels = 40, 38
	// Writes are throttled when more than l0SlowFrom sublevels are due. At l0Balance sublevels, they may be as fast as
	// compactions. The allowed rate halves with each l0Doubles sublevels above that, and doubles with each l0Doubles below.
	l0SlowFrom, l0Balance, l0Doubles = 8, 14, 4
	// A flush counts as a whole sublevel only if it holds 1/smallFlush of a memtable. A replica flushes before its memtable is
	// full, and small files are quick to compact.
	smallFlush = 4
	// slowestFillTime sets the minimum write rate: one memtable in this time. At that rate, reaching stallSublevels takes minutes.
	slowestFillTime = 20 * time.Second
	// The speed of compactions is averaged over the last paceWindow in which they had a backlog. Their progress comes in bursts,
	// so the measurement is used only once it covers paceKnown.
	paceWindow, paceKnown = 10 * time.Second, time.Second
	// A batch pauses for at least minPause, because timers are not more precise. Shorter pauses accumulate until they reach it.
	// maxPause keeps a large batch from delaying others for long.
	minPause, maxPause = 2 * time.Millisecond, time.Second
)

// pace throttles writes while compactions are behind, and stalls them if that is not enough. Unthrottled writes would fill L0, and
// then stall until most of it is compacted. That takes longer the more data there is, and all replicas of a shard would stall at about
// the same time. The engine has its own stall, but would not release the writers when the store is fenced or closed.
type pace struct {
	delay atomic.Int64 // the pause per KiB written, in ns; 0 if writes are not throttled
	owed  atomic.Int64 // accumulated pauses that were too short to take, in ns

	stall  atomic.Pointer[chan struct{}] // not nil while writes are stalled; closed when they resume
	stalls atomic.Int64

	// Only the goroutine that calls Adapt uses the fields below.
	depth          depth
	pauseSublevels int32         // see sublevelsFromPauses
	at             time.Time     // when the speed was last measured; zero if compactions had no backlog
	compacted      int64         // the total bytes that had been compacted out of L0 at that time
	speed          float64       // the rate at which bytes leave L0, per second
	measured       time.Duration // for how long the speed was measured, up to paceWindow
}

// Adapt updates the throttle from the state of L0, and reports whether a write stall has just begun. held is the number of
// sublevels that were deliberately left uncompacted.
func (p *pace) Adapt(now time.Time, db *pebble.DB, l0 *pebble.LevelMetrics, held int32, memTableBytes int64) (stalls bool) {
	due := p.depth.due(db, l0)
	p.delay.Store(p.delayAt(now, l0, due-float64(held), memTableBytes))
	switch {
	case due <= resumeSublevels:
		p.End()
	case due >= stallSublevels && p.stall.Load() == nil:
		over := make(chan struct{})
		p.stall.Store(&over)
		p.stalls.Add(1)
		return true
	}
	return false
}

// compactionSlack returns the fraction of their full pauses that compactions may take (see diskio.TablePace). It falls from 1, when
// a compaction of L0 becomes due, to 0, when writes would be throttled. A small flush counts as less than a sublevel.
func compactionSlack(l0 *pebble.LevelMetrics, memTableBytes int64) float64 {
	if l0.Sublevels >= holdSublevels {
		return 0
	}
	depth := min(float64(l0.Sublevels), 1+float64(l0.AggregateSize())/float64(memTableBytes))
	return (l0SlowFrom - depth) / (l0SlowFrom - compactSublevels)
}

// sublevelsFromPauses returns how many sublevels L0 has gained while compactions were deliberately pausing. These do not indicate
// overload, and the speed measured during pauses is too low. pausedRecently is whether a compaction has paused within paceWindow.
func (p *pace) sublevelsFromPauses(sublevels int32, slack float64, pausedRecently bool) int32 {
	gained := max(sublevels-compactSublevels, compactSublevels)
	switch {
	case !pausedRecently:
		p.pauseSublevels = 0
	case slack > 0:
		p.pauseSublevels = gained
	default:
		p.pauseSublevels = min(max(p.pauseSublevels, compactSublevels), gained)
	}
	return p.pauseSublevels
}

// End ends a stall, so that waiting writes resume.
func (p *pace) End() {
	if over := p.stall.Swap(nil); over != nil {
		close(*over)
	}
}

// Stalls returns the number of write stalls so far.
func (p *pace) Stalls() int64 { return p.stalls.Load() }

// Stalled reports whether writes are stalled.
func (p *pace) Stalled() bool { return p.stall.Load() != nil }

// Wait delays a batch of the given size before it is applied, so that compactions can keep up. It returns early when the store is
// closing or has failed.
func (p *pace) Wait(bytes int, closing, failed <-chan struct{}, syncs *diskio.Syncs) {
	if pause := p.pause(bytes); pause > 0 {
		syncs.SlowDown(func() { diskio.Pause(pause, closing, failed) })
	}
	if over := p.stall.Load(); over != nil {
		syncs.BeginStall()
		defer syncs.EndStall()
		select {
		case <-*over:
		case <-failed:
		}
	}
}

// delayAt returns the pause per KiB written, in ns. due is the number of sublevels of L0 that are due for compaction.
func (p *pace) delayAt(now time.Time, l0 *pebble.LevelMetrics, due float64, memTableBytes int64) int64 {
	full := min(due, smallFlush*float64(l0.TablesSize)/float64(memTableBytes))
	if full <= l0SlowFrom/2 {
		p.at = time.Time{}
	} else {
		p.measure(now, int64(l0.TableBytesFlushed+l0.TableBytesIngested)-l0.TablesSize)
	}
	if full <= l0SlowFrom || p.measured < paceKnown {
		return 0
	}
	allowed := max(p.speed*math.Exp2((l0Balance-full)/l0Doubles), float64(memTableBytes)/slowestFillTime.Seconds())
	return int64(float64(time.Second) * (1 << 10) / allowed)
}

// measure updates the average speed of compactions. compacted is the total bytes that have left L0 so far.
func (p *pace) measure(now time.Time, compacted int64) {
	if passed := now.Sub(p.at); !p.at.IsZero() && passed > 0 {
		p.measured = min(p.measured+passed, max(paceWindow, passed))
		p.speed += (float64(compacted-p.compacted)/passed.Seconds() - p.speed) * float64(passed) / float64(p.measured)
	}
	p.at, p.compacted = now, compacted
}

// pause returns how long a batch of this size has to wait before it is applied.
func (p *pace) pause(bytes int) time.Duration {
	delay := p.delay.Load()
	if delay == 0 || p.owed.Add(delay*int64(bytes)>>10) < int64(minPause) {
		return 0
	}
	return min(time.Duration(p.owed.Swap(0)), maxPause)
}
