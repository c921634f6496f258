package diskio

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// pacedEngine writes tables to a disk that needs pieceTime for each write, while its users write at a fixed rate.
type pacedEngine struct {
	*GuardFS
	began     time.Time
	writeRate float64 // of the users, as a share of the disk's speed
	full      bool
	pieceTime time.Duration
}

func newPacedEngine(newPace func(func() int64, func() bool) *TablePace) *pacedEngine {
	e := &pacedEngine{GuardFS: NewGuardFS(vfs.NewMem(), GuardConfig{Fence: NewFence()}), began: time.Now(), writeRate: 0.01, pieceTime: time.Millisecond}
	written := func() int64 {
		return int64(e.writeRate * tableBufferBytes * float64(time.Since(e.began)) / float64(e.pieceTime))
	}
	e.Pace = newPace(written, func() bool { return e.full })
	return e
}

type slowFile struct {
	recordedFile
	writeTime time.Duration
}

func (f *slowFile) Write(p []byte) (int, error) {
	time.Sleep(f.writeTime)
	return len(p), nil
}

// slowdown writes a table, and returns how many times as long as the disk's work that took.
func (e *pacedEngine) slowdown(t *testing.T, category vfs.DiskWriteCategory) float64 {
	const pieces = 200
	f, began := e.wrap(&slowFile{writeTime: e.pieceTime}, "1.sst", category), time.Now()
	for range pieces * 4 {
		if _, err := f.Write(make([]byte, tableBufferBytes/4)); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return float64(time.Since(began)) / float64(pieces*e.pieceTime)
}

func TestTablePace(t *testing.T) {
	for _, c := range []struct {
		name     string
		newPace  func(func() int64, func() bool) *TablePace
		category vfs.DiskWriteCategory
		change   func(*pacedEngine)
		want     float64
	}{
		{"a flush", NewStorePace, flushCategory, func(*pacedEngine) {}, 7},
		{"a flush stays three times as fast as writes", NewStorePace, flushCategory, func(e *pacedEngine) { e.writeRate = 1.0 / 9 }, 3},
		{"a flush that is behind", NewStorePace, flushCategory, func(e *pacedEngine) { e.writeRate = 0.5 }, 1},
		{"without writes", NewStorePace, flushCategory, func(e *pacedEngine) { e.writeRate = 0 }, 1},
		{"on a full disk", NewStorePace, flushCategory, func(e *pacedEngine) { e.full = true }, 1},
		{"on a slow disk", NewStorePace, flushCategory, func(e *pacedEngine) { e.pieceTime = 60 * time.Millisecond }, 2},
		{"a compaction", NewStorePace, compactionCategory, func(*pacedEngine) {}, 4},
		{"a compaction stays eight times as fast as writes", NewStorePace, compactionCategory, func(e *pacedEngine) { e.writeRate = 1.0 / 16 }, 2},
		{"a compaction under heavy writes", NewStorePace, compactionCategory, func(e *pacedEngine) { e.writeRate = 0.2 }, 1},
		{"with a deeper L0", NewStorePace, compactionCategory, func(e *pacedEngine) { e.Pace.SetSlack(0.5) }, 2.5},
		{"with a deep L0", NewStorePace, compactionCategory, func(e *pacedEngine) { e.Pace.SetSlack(-1) }, 1},
		{"a manual compaction", NewStorePace, compactionCategory, func(e *pacedEngine) { e.Hold.Lift() }, 1},
		{"a log compaction", NewLogPace, compactionCategory, func(*pacedEngine) {}, 7},
		{"an imported table", NewStorePace, "import", func(*pacedEngine) {}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := newPacedEngine(c.newPace)
			c.change(e)
			if got := e.slowdown(t, c.category); got < 0.95*c.want || got > 1.05*c.want {
				t.Errorf("%s: %.2f times as long, want %v", c.name, got, c.want)
			}
			rested := c.category == compactionCategory && c.want > 1
			if got := e.Pace.CompactionPausedWithin(time.Second); got != rested {
				t.Errorf("%s: a compaction has rested: %v", c.name, got)
			}
		})
	}
}

func TestFenceEndsARest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newPacedEngine(NewStorePace)
		f, began := e.wrap(&slowFile{writeTime: e.pieceTime}, "1.sst", flushCategory), time.Now()
		time.AfterFunc(2*e.pieceTime, func() { e.Fence.Trip(errors.New("failed")) })
		_, _ = f.Write(make([]byte, 2*tableBufferBytes)) // only its duration counts
		if took := time.Since(began); took != 2*e.pieceTime {
			t.Errorf("the write took %v", took)
		}
	})
}
