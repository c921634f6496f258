package testdisk

import (
	"bytes"
	"flag"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/test/testkit"
)

var anyHangFlag = flag.Bool("anyhang", false, "let any operation of a disk hang in simulated time; needs the runtime that internal/tools/soak builds for that")

// HangKind says which operations in the data directory /data hang.
type HangKind string

// The kinds of hangs. Only HangFreeSpace works in simulated time: other operations keep a mutex, and time stands still
// while a goroutine waits for that.
const (
	HangFreeSpace HangKind = "free-space"
	HangAll       HangKind = "all"
	HangWrites    HangKind = "writes"
	HangReads     HangKind = "reads"
	HangFlushes   HangKind = "flushes"
	HangEachRead  HangKind = "each-read" // for 300 ms
	HangOne       HangKind = "one"       // a single one of the next operations
)

// DisksMayBlock reports whether a test can make any operation of a disk wait: in real time, or with -anyhang.
func DisksMayBlock() bool { return *anyHangFlag || !testkit.Simulated() }

// SomeHang returns a kind that works in simulated time.
func SomeHang(rng *rand.Rand) HangKind {
	if !*anyHangFlag {
		return HangFreeSpace
	}
	kinds := []HangKind{HangAll, HangWrites, HangReads, HangFlushes, HangOne, HangOne}
	return kinds[rng.IntN(len(kinds))]
}

// Hang is a fault for Faulty: operations do not return. The zero value lets all pass.
type Hang struct{ now atomic.Pointer[hanging] }

type hanging struct {
	kind HangKind
	skip atomic.Int64 // operations before that of HangOne
	over chan struct{}
}

// Begin lets the operations of a kind wait until End.
func (h *Hang) Begin(kind HangKind, rng *rand.Rand) {
	next := &hanging{kind: kind, over: make(chan struct{})}
	next.skip.Store(rng.Int64N(200))
	h.End()
	h.now.Store(next)
}

// End lets all operations go on.
func (h *Hang) End() {
	if last := h.now.Swap(nil); last != nil {
		close(last.over)
	}
}

// String implements errorfs.Injector.
func (h *Hang) String() string { return "a hang" }

// MaybeError implements errorfs.Injector.
func (h *Hang) MaybeError(op errorfs.Op) error {
	switch now := h.now.Load(); {
	case now == nil || holdsLockOfProcess(op) || !now.meets(op):
	case now.kind == HangEachRead:
		time.Sleep(300 * time.Millisecond)
	default:
		<-now.over
	}
	return nil
}

// holdsLockOfProcess reports whether the caller has the mutex under which dragonboat finishes the snapshots of a whole process. If that
// operation hung, it would stop all nodes of a test, which stand for processes of their own.
func holdsLockOfProcess(op errorfs.Op) bool {
	return strings.Contains(op.Path, "snapshot") && bytes.Contains(debug.Stack(), []byte(".FinalizeSnapshot("))
}

func (h *hanging) meets(op errorfs.Op) bool {
	writes := op.Kind.ReadOrWrite() == errorfs.OpIsWrite
	switch h.kind {
	case HangFreeSpace:
		return op.Kind == errorfs.OpGetDiskUsage && op.Path == "/data"
	case HangWrites:
		return writes
	case HangReads, HangEachRead:
		return op.Kind == errorfs.OpFileReadAt
	case HangFlushes:
		return writes && strings.HasPrefix(op.Path, "/data/data")
	case HangOne:
		return h.skip.Add(-1) == -1
	default:
		return true
	}
}
