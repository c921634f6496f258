package faults

import (
	"context"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
)

// site is a place at which the product uses the file system.
type site struct {
	kind  errorfs.OpKind
	file  string // the path without numbers
	stack string // the functions, one in each line
}

// fault fails the nth operation at a site.
type fault struct {
	site
	failure
	nth int
}

// failure is a way in which an operation fails, or is interrupted.
type failure struct {
	name  string
	errno syscall.Errno
	lasts bool // all later operations fail too, until the disk is repaired
	power bool // the machine loses its power, and a part of the changes that were not synced
	// interrupt is the error with which the program ends its call while the operation is under way: context.Canceled, or
	// ErrClosed if it closes the node. The operation succeeds.
	interrupt error
}

// String returns a name that stays the same as long as the functions of the site do.
func (f fault) String() string {
	return fmt.Sprintf("%s-%08x", f.name, crc32.ChecksumIEEE(fmt.Append(nil, f.site)))
}

// failuresOf returns the ways in which a kind of operation can fail.
func failuresOf(kind errorfs.OpKind) []failure {
	all := []failure{
		{name: "EIO", errno: syscall.EIO}, {name: "dead", errno: syscall.EIO, lasts: true},
		{name: "cancel", interrupt: context.Canceled}, {name: "close", interrupt: base.ErrClosed},
	}
	if slices.Contains([]errorfs.OpKind{errorfs.OpCreate, errorfs.OpOpen, errorfs.OpOpenDir, errorfs.OpList, errorfs.OpLock,
		errorfs.OpReuseForWrite, errorfs.OpRemoveAll}, kind) {
		all = append(all, failure{name: "EMFILE", errno: syscall.EMFILE})
	}
	if kind.ReadOrWrite() == errorfs.OpIsWrite && kind != errorfs.OpRemove && kind != errorfs.OpRemoveAll {
		all = append(all, failure{name: "ENOSPC", errno: syscall.ENOSPC})
	}
	if kind == errorfs.OpFileSync || kind == errorfs.OpFileSyncData {
		all = append(all, failure{name: "power", errno: syscall.EIO, lasts: true, power: true})
	}
	return all
}

// injector counts the operations at each site, or injects a fault.
type injector struct {
	fault *fault // nil: only count

	mu     sync.Mutex // protects the fields below
	armed  bool
	counts map[site]int
	fired  bool
	dead   bool
}

var numbers = regexp.MustCompile(`[0-9a-fA-F]*[0-9][0-9a-fA-F]*`)

// before returns the error of an operation that is to fail, or its interrupt.
func (in *injector) before(op errorfs.Op) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	f := in.fault
	if !in.dead {
		if !in.armed || in.fired || f != nil && f.kind != op.Kind {
			return nil
		}
		at := site{kind: op.Kind, file: numbers.ReplaceAllString(op.Path, "#"), stack: callers()}
		if in.counts[at]++; f == nil || at != f.site || in.counts[at] != f.nth {
			return nil
		}
		if in.fired, in.dead = true, f.lasts; f.interrupt != nil {
			return f.interrupt
		}
	}
	return &fs.PathError{Op: "fault", Path: op.Path, Err: f.errno}
}

// arm says whether operations count from now on.
func (in *injector) arm(on bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.armed = on
}

// repair has the disk work again unless the power is lost, and reports whether the fault has occurred.
func (in *injector) repair() (fired bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.dead = in.dead && in.fault.power
	return in.fired
}

// restorePower calls crash and has the disk work again, if the fault has taken the power.
func (in *injector) restorePower(crash func()) {
	in.mu.Lock()
	lost := in.dead && in.fault.power
	in.mu.Unlock()
	if !lost {
		return
	}
	crash()
	in.mu.Lock()
	defer in.mu.Unlock()
	in.dead = false
}

// callers returns the functions of the product and its engines that have led here. Each is named once, so that
// recursion makes no further sites.
func callers() string {
	pcs := make([]uintptr, 128)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs)])
	var names []string
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		name := path.Base(f.Function)
		pkg, _, _ := strings.Cut(name, ".")
		if strings.HasPrefix(f.Function, "github.com/") && !slices.Contains([]string{"faults", "testkit", "errorfs", "vfs"}, pkg) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return strings.Join(names, "\n")
}

// trackedFS knows the files that are open.
type trackedFS struct {
	vfs.FS
	open *sync.Map // *trackedFile -> path
}

type trackedFile struct {
	vfs.File
	open *sync.Map
}

// Close implements vfs.File.
func (f *trackedFile) Close() error {
	if _, open := f.open.LoadAndDelete(f); !open {
		return fs.ErrClosed // as from the operating system; a file in memory would panic
	}
	return f.File.Close()
}

func (t trackedFS) track(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	tracked := &trackedFile{f, t.open}
	t.open.Store(tracked, name)
	return tracked, nil
}

// Create implements vfs.FS.
func (t trackedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := t.FS.Create(name, c)
	return t.track(name, f, err)
}

// Open implements vfs.FS.
func (t trackedFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := t.FS.Open(name, opts...)
	return t.track(name, f, err)
}

// OpenDir implements vfs.FS.
func (t trackedFS) OpenDir(name string) (vfs.File, error) {
	f, err := t.FS.OpenDir(name)
	return t.track(name, f, err)
}

// OpenReadWrite implements vfs.FS.
func (t trackedFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := t.FS.OpenReadWrite(name, c, opts...)
	return t.track(name, f, err)
}

// reserveBytes is the reserve of a disk that may fill.
const reserveBytes = 64 << 20

// mayFill gives a node a disk that other programs may fill until half of the reserve is left.
func mayFill(m *machine, cfg *node.Config) {
	const total = 100 * reserveBytes
	cfg.Storage.DiskReserveBytes = reserveBytes
	cfg.Storage.FS = testdisk.Sized{FS: cfg.Storage.FS, Total: total, Free: func() uint64 {
		if m.full.Load() {
			return reserveBytes / 2
		}
		return total
	}}
}
