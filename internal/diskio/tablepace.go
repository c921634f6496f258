package diskio

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	flushCategory = "pebble-memtable-flush"
	// After each piece of a table, a job rests for at most this multiple of the time that the piece took.
	flushRest, compactionRest = 6, 3
	// maxPieceTime bounds the time that counts for a piece, so that a disk that is slow already is not slowed down much more.
	maxPieceTime = 10 * time.Millisecond
	// writeLead is how many times as fast as the incoming writes a flush must be to rest. It then ends long before the next is due.
	writeLead = 3
	// storeLead is the same for the compactions of a store, which rewrite each byte several times. With heavy writes they never
	// rest, because L0 would grow meanwhile.
	storeLead = 8
	// activeTime is how long after the last write jobs still rest.
	activeTime = 250 * time.Millisecond
)

// TablePace decides when the flushes and compactions of an engine rest in their Pacer. At full speed they fill the queue of the
// disk, and log syncs and reads wait behind them. They rest only while they have time, so the rests do not limit writes.
// It is safe for concurrent use. With a nil TablePace no job rests.
type TablePace struct {
	written  func() int64
	diskFull func() bool

	flushes     tableJob
	compactions tableJob
}

// tableJob is the state of the flushes, or of the compactions, of an engine.
type tableJob struct {
	pacer *Pacer
	lead  int64         // how many times as fast as the writes the job must be to rest
	slack atomic.Uint64 // holds a float64 from 0 to 1 that scales the rests

	mu       sync.Mutex // protects the fields below
	credit   int64      // bytes by which the job is ahead of lead times the writes
	written  int64      // by the engine's users, at the last piece
	activeAt time.Time  // when written last changed
	pieceAt  time.Time  // when the last piece was written
	restedAt time.Time
}

// NewStorePace returns the TablePace of a store, whose compactions rest at most as far as SetSlack allows. written returns how many bytes
// the engine's users have written. Neither function may block.
func NewStorePace(written func() int64, diskFull func() bool) *TablePace {
	p := &TablePace{written: written, diskFull: diskFull}
	p.flushes.configure(flushRest, writeLead)
	p.compactions.configure(compactionRest, storeLead)
	return p
}

// NewLogPace is NewStorePace for a log. Its compactions rewrite each byte about once, so they rest like flushes.
func NewLogPace(written func() int64, diskFull func() bool) *TablePace {
	p := NewStorePace(written, diskFull)
	p.compactions.configure(flushRest, writeLead)
	return p
}

func (j *tableJob) configure(rest int, lead int64) {
	j.pacer, j.lead = NewPacer(rest), lead
	j.slack.Store(math.Float64bits(1))
}

// SetSlack scales the rests of a store's compactions, from 0 for none to 1. Other values count as the nearer of these.
func (p *TablePace) SetSlack(slack float64) {
	p.compactions.slack.Store(math.Float64bits(min(max(slack, 0), 1)))
}

// CompactionRestedWithin reports whether a compaction has rested within the last d.
func (p *TablePace) CompactionRestedWithin(d time.Duration) bool {
	j := &p.compactions
	j.mu.Lock()
	defer j.mu.Unlock()
	return time.Since(j.restedAt) < d
}

// beginTable returns the job that writes a new table of a category, or nil if it never rests.
func (p *TablePace) beginTable(category vfs.DiskWriteCategory) *tableJob {
	var j *tableJob
	switch {
	case p == nil:
		return nil
	case category == flushCategory:
		j = &p.flushes
	case isCompaction(category):
		j = &p.compactions
	default:
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if time.Since(j.pieceAt) > activeTime { // a new job, which owes nothing for earlier writes
		j.credit, j.written = 0, p.written()
	}
	return j
}

// restAfter returns how long a job rests after a piece of n bytes that took so long.
func (p *TablePace) restAfter(j *tableJob, n int, took time.Duration) time.Duration {
	now, written := time.Now(), p.written()
	j.mu.Lock()
	defer j.mu.Unlock()
	if written > j.written {
		j.activeAt = now
		j.credit -= j.lead * (written - j.written)
		j.written = written
	}
	j.credit += int64(n)
	j.pieceAt = now

	share := math.Float64frombits(j.slack.Load())
	idle := now.Sub(j.activeAt) > activeTime
	if share == 0 || j.credit < 0 || idle || p.diskFull() {
		return 0
	}
	j.restedAt = now
	return j.pacer.reserve(time.Duration(share*float64(min(took, maxPieceTime))), now)
}

// rest is called after a piece of a table was written. A manual compaction never rests, because its caller waits.
func (f *guardFile) rest(n int) {
	manual := f.compaction && f.g.Hold.isLifted()
	if f.job == nil || manual {
		return
	}
	if rest := f.g.Pace.restAfter(f.job, n, time.Since(f.pieceBegan)); rest > 0 {
		Pause(rest, f.g.closing.Done(), f.g.Fence.Tripped())
	}
	f.pieceBegan = time.Now()
}
