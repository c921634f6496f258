//go:build linux && cgo

package diskio

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"github.com/cockroachdb/pebble/v2"
)

const (
	hugePage = 2 << 20
	// minHugeMemTable is the smallest memtable size for which huge pages are worthwhile.
	minHugeMemTable = 8 << 20
	// samplesPerMemTable is how many times the address of the newest value is sampled while one memtable fills.
	samplesPerMemTable = 256
	// arenaPerWritten is an upper bound on the memtable memory used per written byte. Small entries take several times their
	// size.
	arenaPerWritten = 8
	// lateShare bounds the overlap of two memtables: a write to the previous memtable may still be running until 1/lateShare of
	// the new one is filled.
	lateShare = 16
)

// HugePages asks the kernel to back the memtables of an engine with huge pages. Inserts touch memory all over a memtable, so
// with small pages much of their time goes to TLB misses. The engine allocates its memtables itself and does not expose their
// addresses. But it fills each from the start, so HugePages infers their location from the addresses of newly written values.
//
// This works only for memtables outside the Go heap, which requires a build with cgo.
type HugePages struct {
	db      *pebble.DB // nil if huge pages are not requested
	size    uintptr    // the configured memtable size, which the first few memtables do not reach
	written atomic.Int64
	next    atomic.Int64 // the value of written at which to take the next sample

	mu            sync.Mutex // protects the fields below
	seen, began   int64      // the values of written at the last sample, and when the newest memtable was detected
	first, last   uintptr    // the lowest and highest address sampled in the newest memtable
	previousFirst uintptr    // the lowest address sampled in the previous memtable
	minSize       uintptr    // a lower bound on the size of the newest memtable
}

// Watch attaches h to an engine that was just opened.
func (h *HugePages) Watch(db *pebble.DB, memTableBytes int64) {
	if memTableBytes >= minHugeMemTable {
		h.db, h.size = db, uintptr(memTableBytes)
	}
}

// Wrote is called after a batch was applied, and before it is released.
func (h *HugePages) Wrote(b *pebble.Batch) {
	if h.db == nil {
		return
	}
	written := h.written.Add(int64(b.Len()))
	if written < h.next.Load() || !h.mu.TryLock() {
		return
	}
	defer h.mu.Unlock()
	if at := valueAddress(h.db, b); at != 0 && written > h.seen {
		if start, end := h.noteAddress(at, written); start < end {
			// The error is ignored, because the memtable also works without huge pages.
			_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, start, end-start, syscall.MADV_HUGEPAGE)
		}
		h.next.Store(written + int64(h.size)/samplesPerMemTable)
	}
}

// noteAddress records at, the address of the newest value. If the address is in a new memtable, it returns the memory range that
// should get huge pages, and otherwise an empty range. It estimates the size of the new memtable from two rules of the engine: a
// memtable is never smaller than its predecessor, and a full one is followed by one of twice the size, up to the configured size.
func (h *HugePages) noteAddress(at uintptr, written int64) (start, end uintptr) {
	taken := arenaPerWritten * uintptr(written-h.seen) // the most memory that can have been used since the last sample
	since := uintptr(written - h.began)
	h.seen = written
	if h.first <= at+taken && at < h.first+h.size {
		h.first, h.last = min(h.first, at), max(h.last, at)
		return 0, 0
	}
	if h.previousFirst <= at && at < h.previousFirst+h.size && since < h.size/lateShare {
		return 0, 0 // a late write to the previous memtable
	}
	filled := min(h.last-h.first, arenaPerWritten*since)
	if full := uintptr(1) << bits.Len64(uint64(filled)); filled >= full-full/16 {
		filled = min(2*full, h.size)
	}
	h.minSize = max(h.minSize, filled)
	h.previousFirst, h.first, h.last, h.began = h.first, at, at, written
	if h.minSize < minHugeMemTable || h.minSize <= taken {
		return 0, 0
	}
	return (at + hugePage - 1) &^ (hugePage - 1), (at + h.minSize - taken) &^ (hugePage - 1)
}

// valueAddress returns the address at which the engine has stored the first value of a batch, or 0 if it is unknown.
func valueAddress(db *pebble.DB, b *pebble.Batch) uintptr {
	r := b.Reader()
	kind, key, _, ok, err := r.Next()
	if !ok || err != nil || kind != pebble.InternalKeyKindSet {
		return 0
	}
	value, closer, err := db.Get(key)
	if err != nil {
		return 0
	}
	at := uintptr(unsafe.Pointer(unsafe.SliceData(value))) //nolint:gosec // only passed to madvise, never converted back to a pointer
	if closer.Close() != nil || len(value) == 0 {
		return 0
	}
	return at
}
