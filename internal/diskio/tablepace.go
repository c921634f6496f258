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
	// After writing each piece of a table, a flush or compaction sleeps for at most this multiple of the time that the piece took.
	flushPauseFactor, compactionPauseFactor = 6, 3
	// maxPieceTime caps the measured time of a piece, so that a disk that is already slow is not slowed down much more.
	maxPieceTime = 10 * time.Millisecond
	// writeLead is the factor by which a flush must outpace the incoming writes before it may pause. The flush then still finishes
	// long before the next one is due.
	writeLead = 3
	// storeLead is the same factor for the compactions of a data store, which rewrite each byte several times. Under heavy writes
	// they never pause, because level 0 (L0) of the engine would grow in the meantime.
	storeLead = 8
	// activeTime is how long after its last write an engine counts as active. Jobs pause only while it is.
	activeTime = 250 * time.Millisecond
)

// TablePace throttles the flushes and compactions of an engine, here called jobs. A job pauses after each piece of a
// table that it writes, where a piece is one write buffer. At full speed, jobs would fill the disk's queue, and log syncs and reads
// would wait for them. A job pauses only while it is well ahead of the incoming writes, so the pauses do not limit throughput.
// TablePace is safe for concurrent use. With a nil TablePace, no job pauses.
type TablePace struct {
	written  func() int64
	diskFull func() bool

	flushes     tableJob
	compactions tableJob
}

// tableJob is the state of the flushes, or of the compactions, of an engine.
type tableJob struct {
	pacer *Pacer
	lead  int64         // the factor by which the job must outpace the incoming writes to pause
	slack atomic.Uint64 // holds a float64 from 0 to 1 that scales the pauses

	mu       sync.Mutex // protects the fields below
	credit   int64      // bytes that the job has written, minus lead times the incoming bytes
	written  int64      // the total of incoming bytes at the time of the last piece
	activeAt time.Time  // when written last changed
	pieceAt  time.Time  // when the last piece was written
	pausedAt time.Time
}

// NewStorePace returns the TablePace for a data store. SetSlack scales the pauses of its compactions. written returns the total
// number of bytes written to the engine, and diskFull reports whether the disk is full. Neither function may block.
func NewStorePace(written func() int64, diskFull func() bool) *TablePace {
	p := &TablePace{written: written, diskFull: diskFull}
	p.flushes.configure(flushPauseFactor, writeLead)
	p.compactions.configure(compactionPauseFactor, storeLead)
	return p
}

// NewLogPace is NewStorePace for the Raft log store. Its compactions rewrite each byte about once, so they pause like flushes.
func NewLogPace(written func() int64, diskFull func() bool) *TablePace {
	p := NewStorePace(written, diskFull)
	p.compactions.configure(flushPauseFactor, writeLead)
	return p
}

func (j *tableJob) configure(pauseFactor int, lead int64) {
	j.pacer, j.lead = NewPacer(pauseFactor), lead
	j.slack.Store(math.Float64bits(1))
}

// SetSlack scales the pauses of a store's compactions, from 0 (no pauses) to 1 (full pauses). Other values are clamped.
func (p *TablePace) SetSlack(slack float64) {
	p.compactions.slack.Store(math.Float64bits(min(max(slack, 0), 1)))
}

// CompactionPausedWithin reports whether a compaction has paused within the last d.
func (p *TablePace) CompactionPausedWithin(d time.Duration) bool {
	j := &p.compactions
	j.mu.Lock()
	defer j.mu.Unlock()
	return time.Since(j.pausedAt) < d
}

// beginTable returns the job that writes a new table of a category, or nil if it never pauses.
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
	if time.Since(j.pieceAt) > activeTime { // a new flush or compaction, which is not charged for earlier writes
		j.credit, j.written = 0, p.written()
	}
	return j
}

// pauseAfter returns how long a job must pause after a piece of n bytes, whose duration was took.
func (p *TablePace) pauseAfter(j *tableJob, n int, took time.Duration) time.Duration {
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
	j.pausedAt = now
	return j.pacer.reserve(time.Duration(share*float64(min(took, maxPieceTime))), now)
}

// throttle sleeps, if necessary, after a piece of n bytes was written. A manual compaction never pauses, because its caller waits.
func (f *guardFile) throttle(n int) {
	manual := f.compaction && f.g.Hold.isLifted()
	if f.job == nil || manual {
		return
	}
	if pause := f.g.Pace.pauseAfter(f.job, n, time.Since(f.pieceBegan)); pause > 0 {
		Pause(pause, f.g.closing.Done(), f.g.Fence.Tripped())
	}
	f.pieceBegan = time.Now()
}
