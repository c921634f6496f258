package diskio

import (
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestMarkersOutliveNothing takes the power at each change of an engine that begins a new manifest with
// each flush. Some changes of names are lost then, and others are not, in any order; the engine has to
// open with what was synced all the same.
func TestMarkersOutliveNothing(t *testing.T) {
	rng := testkit.Rand(t)
	for round, changed := 0, true; changed; round++ {
		disk := testdisk.NewCrashFS()
		// The engine removes old files in the background, so the power may go at any moment of a Set.
		var changes, synced, promised atomic.Int64
		var left atomic.Pointer[vfs.MemFS]
		fsys := errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && changes.Add(1) == int64(round+1) {
				promised.Store(synced.Load())
				left.Store(disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rng}))
			}
			return nil
		}))
		opts := func(fsys vfs.FS) *pebble.Options {
			return &pebble.Options{FS: fsys, Logger: quiet{t}, MaxManifestFileSize: 1, DisableAutomaticCompactions: true}
		}
		db, err := pebble.Open("db", opts(OrderMarkers(fsys)))
		if err != nil {
			t.Fatal(err)
		}
		for i := byte(0); i < 4 && left.Load() == nil; i++ {
			if err := db.Set([]byte{i}, nil, pebble.Sync); err != nil {
				t.Fatal(err)
			}
			synced.Add(1)
			if err := db.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
		if changed = left.Load() != nil; !changed {
			if round < 10 {
				t.Fatalf("only %d rounds", round)
			}
			return
		}
		if db, err = pebble.Open("db", opts(left.Load())); err != nil {
			t.Fatalf("power lost at change %d: %v", round+1, err)
		}
		for i := range promised.Load() {
			if _, closer, err := db.Get([]byte{byte(i)}); err != nil {
				t.Fatalf("power lost at change %d: key %d of %d: %v", round+1, i, promised.Load(), err)
			} else if err := closer.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// quiet drops what the engine has to say, but for what would end the process.
type quiet struct{ t *testing.T }

func (quiet) Infof(string, ...any)                {}
func (quiet) Errorf(string, ...any)               {}
func (q quiet) Fatalf(format string, args ...any) { q.t.Errorf(format, args...) }
