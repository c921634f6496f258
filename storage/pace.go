package storage

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/diskio"
)

const (
	// compactSublevels is how many sublevels of L0 make the engine compact it. Each time it rewrites what lies below, up to 20 MB,
	// and a store without a log flushes small memtables whenever a replica goes. More would slow reads down.
	compactSublevels = 4
	// stallSublevels is how many sublevels of L0 may be due before writes wait, since every read looks into each of them.
	// They go on once there are resumeSublevels.
	stallSublevels, resumeSublevels = 40, 38
	// l0SlowFrom is how many may be due before writes are slowed down. With l0Balance of them writes are as fast as
	// compactions, and for each l0Doubles less or more twice or half as fast.
	l0SlowFrom, l0Balance, l0Doubles = 8, 14, 4
	// smallFlush is the part of a memtable that a flush has at least to count as a sublevel. A replica flushes before its
	// memtable is full, and small files are soon compacted.
	smallFlush = 4
	// slowestFillTime is how long it may take to write a memtable. With it there are minutes until stallSublevels.
	slowestFillTime = 20 * time.Second
	// The speed of compactions is that of the last paceWindow in which there was much to do. One does little for a while, and then
	// much at once, so it counts after paceKnown.
	paceWindow, paceKnown = 10 * time.Second, time.Second
	// A batch waits for minPause at least, since timers are not more exact; smaller pauses add up. maxPause keeps a large
	// batch from holding up others for long.
	minPause, maxPause = 2 * time.Millisecond, time.Second
)

// pace slows writes down while compactions lag behind, and stops them if that does not help. At full speed writes would fill L0, and
// then stop until most of it is compacted. That takes longer the more data there are, and all replicas of a shard would stop at about
// the same time. The engine could stop them itself, but would not let go of the writers when the store is fenced or closed.
type pace struct {
	delay atomic.Int64 // of each KiB, in ns; 0: writes are not slowed down
	owed  atomic.Int64 // pauses that were too short to be made, in ns

	stall  atomic.Pointer[chan struct{}] // set while writes wait, closed when they go on
	stalls atomic.Int64

	// The goroutine that calls Adapt has the rest.
	depth     depth
	rested    int32         // see restedSublevels
	at        time.Time     // of the last measurement; zero: compactions had little to do
	compacted int64         // bytes that had left L0
	speed     float64       // at which they do, in bytes a second
	measured  time.Duration // for how long the speed was measured, up to paceWindow
}

// Adapt looks at the state of L0, and reports whether writes begin to wait. held is how many of its sublevels were left
// uncompacted on purpose.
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

// compactionSlack returns the share of their rests that compactions may take. It falls from 1, when a compaction of L0 becomes due,
// to 0 before writes would be slowed down. Small flushes count for less than a sublevel.
func compactionSlack(l0 *pebble.LevelMetrics, memTableBytes int64) float64 {
	if l0.Sublevels >= holdSublevels {
		return 0
	}
	depth := min(float64(l0.Sublevels), 1+float64(l0.AggregateSize())/float64(memTableBytes))
	return (l0SlowFrom - depth) / (l0SlowFrom - compactSublevels)
}

// restedSublevels returns how many sublevels L0 has gained while compactions rested. They are no sign of overload, and the speed
// that is measured meanwhile is too low. restedLately says that a compaction has rested within paceWindow.
func (p *pace) restedSublevels(sublevels int32, slack float64, restedLately bool) int32 {
	gained := max(sublevels-compactSublevels, compactSublevels)
	switch {
	case !restedLately:
		p.rested = 0
	case slack > 0:
		p.rested = gained
	default:
		p.rested = min(max(p.rested, compactSublevels), gained)
	}
	return p.rested
}

// End has writes go on that wait.
func (p *pace) End() {
	if over := p.stall.Swap(nil); over != nil {
		close(*over)
	}
}

// Stalls returns how often writes had to wait.
func (p *pace) Stalls() int64 { return p.stalls.Load() }

// Stalled reports whether writes wait.
func (p *pace) Stalled() bool { return p.stall.Load() != nil }

// Wait lets compactions keep up with a batch of this size, which is about to be applied. It returns early when the store is closing or
// has failed.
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

// delayAt returns the delay at a state of L0, of which so many sublevels are due.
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

// measure takes in how much has left L0 until now.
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
