package diskio

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestBackgroundFailures: what the engine would retry for ever fences.
func TestBackgroundFailures(t *testing.T) {
	l := &EngineLog{Name: "engine", Logger: slog.New(slog.DiscardHandler), Fence: NewFence()}
	for range maxBackgroundFailures - 1 {
		l.backgroundError(errors.New("some failure"))
	}
	l.backgroundError(syscall.ENOSPC)
	if l.Fence.Down() {
		t.Fatal("fenced too early:", l.Fence.Err())
	}
	l.backgroundDone(nil)
	l.backgroundError(errors.New("some failure"))
	if l.Fence.Down() {
		t.Fatal("success does not count:", l.Fence.Err())
	}
	for range maxBackgroundFailures {
		l.backgroundError(errors.New("some failure"))
	}
	if !errors.Is(l.Fence.Err(), base.ErrUnavailable) {
		t.Errorf("after too many failures: %v", l.Fence.Err())
	}
}

// The engine reads the statistics of its data files until that succeeds. Simulated time passes only if it rests once it is fenced.
func TestFencedEngineRests(t *testing.T) {
	if testkit.Simulate(t, TestFencedEngineRests) {
		return
	}
	var reads atomic.Int32
	disk := vfs.NewMem()
	unreadable := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && isTable(op.Path) && reads.Add(1) < 1000 {
			return syscall.EIO
		}
		return nil
	})
	with := func(fsys vfs.FS, fresh bool, use func(*pebble.DB, *Fence) error) {
		g := NewGuardFS(fsys, GuardConfig{Fence: NewFence()})
		log := &EngineLog{Logger: slog.New(slog.DiscardHandler), Fence: g.Fence, Syncs: g.Syncs()}
		db, err := g.OpenEngine(EngineConfig{Root: "/", Dir: "data", Fresh: fresh, Options: &pebble.Options{}, Log: log})
		if err != nil {
			t.Fatal(err)
		}
		err = use(db, g.Fence)
		g.Release()
		if err := errors.Join(err, db.Close(), g.Seal.Close()); err != nil {
			t.Fatal(err)
		}
	}
	with(disk, true, func(db *pebble.DB, _ *Fence) error { return errors.Join(db.Set([]byte("k"), nil, nil), db.Flush()) })
	with(testdisk.Faulty(disk, unreadable), false, func(_ *pebble.DB, fence *Fence) error {
		if time.Sleep(time.Second); !fence.Down() || reads.Load() > 2*maxBackgroundFailures {
			return fmt.Errorf("%d reads, and the fence says %v", reads.Load(), fence.Err())
		}
		return nil
	})
}
