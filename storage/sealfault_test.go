package storage

import (
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// A manifest that was cut is refused, also if one listing of the directory fails.
func TestCutManifestBesideAReadError(t *testing.T) {
	mem := vfs.NewMem()
	s := mustOpen(t, memConfig(mem))
	for i := range 3 {
		mustPut(t, s, 0, testKey(i), 1, "x")
		if err := s.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	mustClose(t, s)
	names, err := mem.List("/db/data")
	if err != nil {
		t.Fatal(err)
	}
	manifest := "/db/data/" + slices.Max(slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "MANIFEST") }))
	buf := readFile(t, mem, manifest)
	replaceFile(t, mem, manifest, buf[:len(buf)/2])
	for failing := range int32(4) {
		var listings atomic.Int32
		cfg := memConfig(mem)
		cfg.FS = errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpList && op.Path == "/db/data" && listings.Add(1) == failing+1 {
				return syscall.EIO
			}
			return nil
		}))
		if s, err := Open(cfg); err == nil {
			t.Fatalf("it opens if listing %d fails; %v", failing, s.Close())
		}
	}
}
