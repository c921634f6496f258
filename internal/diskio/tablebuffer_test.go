package diskio

import (
	"bytes"
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// recordedFile notes what reaches the disk.
type recordedFile struct {
	vfs.File
	fault          error // of each write
	data           []byte
	writes, closes int
	synced         int // bytes at the last sync
}

func (f *recordedFile) Write(p []byte) (int, error) {
	if f.fault != nil {
		return 0, f.fault
	}
	f.data, f.writes = append(f.data, p...), f.writes+1
	return len(p), nil
}

func (f *recordedFile) Sync() error                { f.synced = len(f.data); return nil }
func (f *recordedFile) SyncData() error            { return f.Sync() }
func (f *recordedFile) SyncTo(int64) (bool, error) { return true, f.Sync() }
func (f *recordedFile) Close() error               { f.closes++; return nil }

// flushingCalls returns the calls after which a file must have all that was written.
func flushingCalls() map[string]func(vfs.File) error {
	return map[string]func(vfs.File) error{
		"Sync": vfs.File.Sync, "SyncData": vfs.File.SyncData, "Close": vfs.File.Close,
		"SyncTo": func(f vfs.File) error { _, err := f.SyncTo(1); return err },
	}
}

func TestTablesAreWrittenInLargePieces(t *testing.T) {
	g := NewGuardFS(vfs.NewMem(), GuardConfig{Fence: NewFence()})
	for name, call := range flushingCalls() {
		disk := new(recordedFile)
		f := g.wrap(disk, "1.sst", "")
		var want []byte
		for i := 0; len(want) < 2*tableBufferBytes; i++ {
			block := bytes.Repeat([]byte{byte(i)}, 4100)
			want = append(want, block...)
			if _, err := f.Write(block); err != nil {
				t.Fatal(err)
			}
		}
		if err := call(f); err != nil || !bytes.Equal(disk.data, want) || disk.writes != 3 || name != "Close" && disk.synced != len(want) {
			t.Errorf("%s: %d of %d bytes in %d writes, %d are synced: %v", name, len(disk.data), len(want), disk.writes, disk.synced, err)
		}
	}
}

// The engine must hear that the end of a table was not written, and does not always close the file then.
func TestFailedEndOfATable(t *testing.T) {
	for name, call := range flushingCalls() {
		for _, fault := range []error{syscall.EIO, nil} {
			g, disk := NewGuardFS(vfs.NewMem(), GuardConfig{Fence: NewFence()}), &recordedFile{fault: fault}
			f := g.wrap(disk, "1.sst", compactionCategory)
			if _, err := f.Write([]byte("block")); err != nil {
				t.Fatal(err)
			}
			if fault == nil {
				g.Release() // the store closes
			}
			err := call(f)
			if err == nil || disk.closes != 1 || g.Fence.Down() != (fault != nil) {
				t.Errorf("%s with %v: %v, closed %d times, fence %v", name, fault, err, disk.closes, g.Fence.Err())
			}
			if _, again := f.Write([]byte("more")); !errors.Is(again, err) || !errors.Is(f.Close(), err) || disk.closes != 1 {
				t.Errorf("%s with %v: the next write gives %v, closed %d times", name, fault, again, disk.closes)
			}
		}
	}
}
