package storage

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// diskFS is a file system whose free space the test decides.
type diskFS struct {
	vfs.FS
	free, total atomic.Uint64
	unknown     atomic.Bool
}

func (fs *diskFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	if fs.unknown.Load() {
		return vfs.DiskUsage{}, syscall.EIO
	}
	return vfs.DiskUsage{AvailBytes: fs.free.Load(), TotalBytes: fs.total.Load()}, nil
}

func (fs *diskFS) Unwrap() vfs.FS { return fs.FS }

// newDiskFS returns a disk of 100 GiB on top of another file system.
func newDiskFS(inner vfs.FS, free uint64) *diskFS {
	fs := &diskFS{FS: inner}
	fs.total.Store(100 << 30)
	fs.free.Store(free)
	return fs
}

// setFree changes the free space and waits until the store has looked at it and has drawn its conclusions.
func (fs *diskFS) setFree(t *testing.T, s *Store, free uint64) {
	t.Helper()
	fs.free.Store(free)
	becomes(t, "looked at", func() bool { disk := s.disk.Load(); return disk != nil && disk.free == int64(free) })
}

func becomes(t *testing.T, what string, cond func() bool) {
	t.Helper()
	timeout := time.Duration(testTimeout)
	if testkit.Simulated() {
		timeout = 10 * diskPollInterval
	}
	testkit.Eventually(t, timeout, what, cond)
}

func TestDiskReserve(t *testing.T) {
	if testkit.Simulate(t, TestDiskReserve) {
		return
	}
	fs := newDiskFS(vfs.NewMem(), 10<<30)
	cfg := memConfig(fs)
	cfg.DiskReserveBytes = 1 << 30
	s := mustOpen(t, cfg)
	full := func() bool { return s.Writable() != nil }
	if full() {
		t.Fatal(s.Writable())
	}
	mustPut(t, s, 0, base.K("a", ""), 1, "x")

	fs.setFree(t, s, 1<<30-1)
	wantErr(t, "Writable", s.Writable(), base.ErrNoSpace)
	if err := s.DeletesAllowed(); err != nil {
		t.Errorf("nothing can be removed: %v", err)
	}
	wantGet(t, s, 0, base.K("a", ""), 1, "x") // reads go on

	fs.setFree(t, s, 1<<30+1) // not enough yet, or it would flap
	if !full() {
		t.Fatal("writes resumed too early")
	}
	fs.setFree(t, s, 2<<30)
	if full() {
		t.Fatal(s.Writable())
	}
	if st := s.Stats(); st.DiskFreeBytes != 2<<30 || st.ReserveBytes != 1<<30 {
		t.Fatalf("%+v", st)
	}
	fs.setFree(t, s, 0)
	wantErr(t, "Writable", s.Writable(), base.ErrNoSpace)
	wantErr(t, "Erasable", s.DeletesAllowed(), base.ErrNoSpace)
	fs.unknown.Store(true) // what is not known does not stop anybody
	becomes(t, "writable", func() bool { return !full() })
}

// TestReserveIsWatchedWhileWriting: a burst of writes between two looks at
// the disk cannot eat the reserve.
func TestReserveIsWatchedWhileWriting(t *testing.T) {
	if testkit.Simulate(t, TestReserveIsWatchedWhileWriting) {
		return
	}
	fs := newDiskFS(vfs.NewMem(), 1<<30+100<<10)
	cfg := memConfig(fs)
	cfg.DiskReserveBytes = 1 << 30
	s := mustOpen(t, cfg)
	becomes(t, "looked", func() bool { return s.disk.Load() != nil })
	fs.free.Store(1 << 20)
	for n := range 130 { // more than was free above the reserve, and too little for a flush, after which it is looked too
		mustPut(t, s, 0, testKey(n), 1, string(make([]byte, 1000)))
	}
	testkit.Eventually(t, diskPollInterval/5, "a refusal before the next poll", func() bool { return s.Writable() != nil })
}

func TestReserveDefaults(t *testing.T) {
	for _, c := range []struct {
		total uint64
		cfg   int64
		want  int64
	}{
		{10 << 30, 0, 10 << 30 / 20}, {1 << 40, 0, 1 << 30}, {1 << 40, 5, 5}, {1 << 40, -1, 0},
		{2 << 30, 0, 3 * DefaultMemTableBytes}, {512 << 20, 0, 128 << 20},
	} {
		if got := reserveBytes(Config{DiskReserveBytes: c.cfg, MemTableBytes: DefaultMemTableBytes}, vfs.DiskUsage{TotalBytes: c.total}); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

// TestDiskFull: when the disk is full, or there are no file descriptors, writes
// in progress wait, new ones get a typed error, reads go on, and all resumes
// when there is space.
func TestDiskFull(t *testing.T) {
	for _, c := range []struct {
		file       string
		errno, typ error
	}{
		{".log", syscall.ENOSPC, base.ErrNoSpace}, {".sst", syscall.EDQUOT, base.ErrNoSpace}, {"MANIFEST", syscall.ENOSPC, base.ErrNoSpace},
		{".log", syscall.ENOMEM, base.ErrUnavailable}, {".sst", syscall.EMFILE, base.ErrUnavailable}, {"MANIFEST", syscall.ENFILE, base.ErrUnavailable},
	} {
		t.Run(fmt.Sprint(c.file, int(c.errno.(syscall.Errno))), testkit.Bubble(func(t *testing.T) {
			mem := vfs.NewMem()
			fault := &diskFault{kinds: append(append([]errorfs.OpKind{}, opWrite...), opMake...), file: c.file, nth: 1, lasts: true, err: c.errno}
			cfg := memConfig(testdisk.Faulty(mem, fault))
			s := mustOpen(t, cfg)
			mustPut(t, s, 0, base.K("a", ""), 1, "x")
			fault.armed.Store(true)
			done := make(chan error, 1)
			go func() {
				err := write(s, func(b *Batch) { b.Put(0, base.K("b", ""), Record{Version: 2, Value: []byte("y")}) })
				if err == nil {
					err = s.Flush(t.Context())
				}
				done <- err
			}()
			becomes(t, "full", func() bool { return s.Writable() != nil })
			if err := s.Writable(); !base.Retryable(err) {
				t.Errorf("%v is not retryable", err)
			}
			wantErr(t, "Writable", s.Writable(), c.typ)
			wantGet(t, s, 0, base.K("a", ""), 1, "x")
			if s.Stats().MemTableBytes == 0 { // also while the engine has its manifest locked
				t.Error("no metrics")
			}
			fault.armed.Store(false)
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			becomes(t, "writable", func() bool { return s.Writable() == nil })
			mustPut(t, s, 0, base.K("c", ""), 3, "z")
			mustClose(t, s)
			s = mustOpen(t, memConfig(mem))
			wantGet(t, s, 0, base.K("b", ""), 2, "y")
			wantGet(t, s, 0, base.K("c", ""), 3, "z")
		}))
	}
}

// TestCloseWithFullDisk: Close does not wait for space. What was acknowledged
// is found again.
func TestCloseWithFullDisk(t *testing.T) {
	if testkit.Simulate(t, TestCloseWithFullDisk) {
		return
	}
	for _, file := range []string{".log", ".sst", "MANIFEST"} {
		mem := vfs.NewMem()
		fault := &diskFault{kinds: append(append([]errorfs.OpKind{}, opWrite...), opMake...), file: file, nth: 1, lasts: true, err: syscall.ENOSPC}
		cfg := memConfig(testdisk.Faulty(mem, fault))
		s := mustOpen(t, cfg)
		mustPut(t, s, 0, base.K("a", ""), 1, "x")
		fault.armed.Store(true)
		wantErr(t, "Close", s.Close(), base.ErrNoSpace)
		s = mustOpen(t, memConfig(mem))
		wantGet(t, s, 0, base.K("a", ""), 1, "x")
		mustClose(t, s)
	}
}

// budgetFS is a disk with room for so many bytes; removing gives none back.
type budgetFS struct {
	left atomic.Int64
}

// MaybeError implements errorfs.Injector. Sizes are not known here, so each
// write counts as one block.
func (b *budgetFS) MaybeError(op errorfs.Op) error {
	switch op.Kind {
	case errorfs.OpFileWrite, errorfs.OpFileWriteAt, errorfs.OpCreate, errorfs.OpReuseForWrite:
		if b.left.Add(-1) < 0 {
			return &errInjected{op: op, err: syscall.ENOSPC}
		}
	}
	return nil
}

func (b *budgetFS) String() string { return "budget" }

// TestDiskFullAnywhere: the disk fills up at random moments; nothing
// acknowledged is lost, whether space comes back or the store is closed.
func TestDiskFullAnywhere(t *testing.T) {
	if testkit.Simulate(t, TestDiskFullAnywhere) {
		return
	}
	r := testkit.Rand(t)
	for round := range 20 {
		mem, budget := vfs.NewMem(), &budgetFS{}
		budget.left.Store(1 << 40)
		cfg := memConfig(testdisk.Faulty(mem, budget))
		s := mustOpen(t, cfg)
		budget.left.Store(r.Int64N(200))
		acked := make(chan int, 1)
		go func() {
			n := 0
			defer func() { acked <- n }()
			for ; n < 400; n++ {
				err := write(s, func(b *Batch) {
					b.Put(0, testKey(n), Record{Version: base.Version(n + 1), Value: make([]byte, 8000)})
				})
				if err == nil && n%100 == 50 {
					err = s.Compact(t.Context(), nil)
				}
				if err != nil {
					if sentinels(err) != 1 {
						t.Errorf("round %d: untyped error %v", round, err)
					}
					return
				}
			}
		}()
		becomes(t, "full", func() bool { return budget.left.Load() < 0 })
		if _, err := s.Space(0).Get(testKey(0)); err != nil {
			t.Fatalf("round %d: read on a full disk: %v", round, err)
		}
		if round%2 == 0 {
			budget.left.Store(1 << 40)
			if n := <-acked; n != 400 {
				t.Fatalf("round %d: writes did not resume: %d", round, n)
			}
			mustClose(t, s)
			acked <- 400
		} else if err := s.Close(); err == nil || sentinels(err) != 1 {
			t.Fatalf("round %d: Close: %v", round, err)
		}
		s = mustOpen(t, memConfig(mem))
		for n := range <-acked {
			if head, err := s.Space(0).Head(testKey(n)); err != nil || head.Version != base.Version(n+1) {
				t.Fatalf("round %d: key %d is %+v, %v", round, n, head, err)
			}
		}
		mustClose(t, s)
	}
}

// TestFewDeletesMakeRoom deletes large values on a full disk: the deletes themselves are too
// few to make the engine do anything.
func TestFewDeletesMakeRoom(t *testing.T) {
	if testkit.Simulate(t, TestFewDeletesMakeRoom) {
		return
	}
	cfg := memConfig(testdisk.Sized{FS: vfs.NewMem(), Total: 32 << 20})
	cfg.DiskReserveBytes, cfg.MemTableBytes = 8<<20, 2<<20
	cfg.Durability = Volatile
	s := mustOpen(t, cfg)
	r := testkit.Rand(t)
	written := 0
	for ; s.Writable() == nil; written++ {
		mustPut(t, s, 0, testKey(written), base.Version(written+1), string(testkit.Bytes(r, 256<<10)))
		time.Sleep(minCheckInterval) // or the store would never look at its disk
	}
	for i := range written {
		if err := write(s, func(b *Batch) { b.Delete(0, testKey(i)) }); err != nil {
			t.Fatal(err)
		}
	}
	becomes(t, "writable", func() bool { return s.Writable() == nil })
}

// Deletes make room also if the values are old, and their shard is larger than half of the free space.
func TestDeletesMakeRoomInALargeShard(t *testing.T) {
	if testkit.Simulate(t, TestDeletesMakeRoomInALargeShard) {
		return
	}
	cfg := memConfig(testdisk.Sized{FS: vfs.NewMem(), Total: 220 << 20})
	cfg.DiskReserveBytes, cfg.MemTableBytes, cfg.Durability = 144<<20, 2<<20, Volatile
	s := mustOpen(t, cfg)
	const values = 320 // 80 MiB
	value := string(testkit.Bytes(testkit.Rand(t), 256<<10))
	for i := range values {
		mustPut(t, s, 0, testKey(i), base.Version(i+1), value)
	}
	if err := s.Compact(t.Context(), nil); err != nil { // old data are in the last level
		t.Fatal(err)
	}
	time.Sleep(2 * diskPollInterval)
	wantErr(t, "Writable", s.Writable(), base.ErrNoSpace)
	mustWrite(t, s, func(b *Batch) {
		for i := range values {
			b.Delete(0, testKey(i))
		}
	})
	testkit.Eventually(t, time.Minute, "room after all values were deleted", func() bool { return s.Writable() == nil })
}

// A few deletes make room once a snapshot that still sees their values is closed. One from after them does not matter.
func TestDeletesMakeRoomAfterASnapshot(t *testing.T) {
	testkit.CITier(t)
	if testing.Short() {
		t.Skip("writes 256 MiB")
	}
	t.Run("older", testkit.Bubble(func(t *testing.T) { deleteBesideASnapshot(t, true) }))
	t.Run("younger", testkit.Bubble(func(t *testing.T) { deleteBesideASnapshot(t, false) }))
}

func deleteBesideASnapshot(t *testing.T, older bool) {
	cfg := memConfig(testdisk.Sized{FS: vfs.NewMem(), Total: 400 << 20})
	cfg.DiskReserveBytes, cfg.MemTableBytes, cfg.Durability = 144<<20, 2<<20, Volatile
	s := mustOpen(t, cfg)
	const values = 16400 // 256 MiB
	value := string(testkit.Bytes(testkit.Rand(t), 16<<10))
	for i := range values {
		mustPut(t, s, 0, testKey(i), base.Version(i+1), value)
	}
	if err := s.Compact(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	time.Sleep(2 * diskPollInterval)
	wantErr(t, "Writable", s.Writable(), base.ErrNoSpace)
	deleteSome := func() {
		mustWrite(t, s, func(b *Batch) {
			for i := 0; i < values; i += 11 { // the engine itself rewrites files of which a tenth is deleted
				b.Delete(0, testKey(i))
			}
		})
	}
	if !older {
		deleteSome()
	}
	snap, err := s.NewSnapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Close()
	if older {
		deleteSome()
		time.Sleep(time.Minute)
		if err := snap.Close(); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, time.Minute, "room", func() bool { return s.Writable() == nil })
}

// TestSyncOfNothingNew counts flushes.
func TestSyncOfNothingNew(t *testing.T) {
	cfg := memConfig(vfs.NewMem())
	cfg.Durability = Volatile
	s := mustOpen(t, cfg)
	mustPut(t, s, 0, base.K("a", ""), 1, "x")
	before := s.Applied()
	for range 5 {
		if err := s.Sync(); err != nil {
			t.Fatal(err)
		}
	}
	if n := s.Stats().Flushes; n != 1 {
		t.Errorf("%d flushes", n)
	}
	mustPut(t, s, 0, base.K("b", ""), 2, "x")
	if err := s.SyncTo(before); err != nil || s.Stats().Flushes != 1 {
		t.Errorf("what was older was written out again, %v", err)
	}
	if err := s.Sync(); err != nil || s.Stats().Flushes != 2 {
		t.Errorf("something new was not written out, %v", err)
	}
}

// A disk without inodes, or a quota, refuses files while df shows free space.
func TestDiskFullOfFiles(t *testing.T) {
	if testkit.Simulate(t, TestDiskFullOfFiles) {
		return
	}
	fault := &diskFault{kinds: opMake, file: ".sst", nth: 1, lasts: true, err: syscall.ENOSPC}
	disk := &diskFS{FS: testdisk.Faulty(vfs.NewMem(), fault)}
	disk.total.Store(4 << 30)
	s := mustOpen(t, memConfig(disk))
	mustPut(t, s, 0, base.K("a", ""), 1, "x")
	fault.armed.Store(true)
	flushed := make(chan error, 1)
	go func() { flushed <- s.Flush(t.Context()) }()
	for _, free := range []uint64{0, 2 << 30} {
		disk.free.Store(free)
		time.Sleep(4 * diskPollInterval)
		if err := s.Writable(); !errors.Is(err, base.ErrNoSpace) || strings.Contains(err.Error(), "inodes") != (free > 0) {
			t.Errorf("with %d free bytes: %v", free, err)
		}
	}
	fault.armed.Store(false)
	if err := <-flushed; err != nil {
		t.Error(err)
	}
}

// The uptime in the engine's metrics tells when they were collected.
func TestIdleEngineIsNotPolled(t *testing.T) {
	if testkit.Simulate(t, TestIdleEngineIsNotPolled) {
		return
	}
	s := openMem(t)
	collects := func(change func()) bool {
		time.Sleep(4 * diskPollInterval)
		before := s.metrics.Last().Uptime
		change()
		time.Sleep(2 * diskPollInterval)
		return s.metrics.Last().Uptime != before
	}
	if !collects(func() { mustPut(t, s, 0, base.K("a", ""), 1, "x") }) {
		t.Error("the metrics were not collected after a write")
	}
	flush := func() {
		if err := s.db.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if !collects(flush) {
		t.Error("the metrics were not collected after a flush")
	}
	if collects(func() {}) {
		t.Error("the metrics of an idle engine were collected")
	}
}
