package storage

import (
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestPowerLossWhileCreating takes the power at every change of the first Open
// and opens what is left.
func TestPowerLossWhileCreating(t *testing.T) {
	for name, keys := range map[string]cryptfs.Provider{"plain": nil, "encrypted": testKeys} {
		t.Run(name, func(t *testing.T) { t.Parallel(); losePowerWhileCreating(t, keys) })
	}
}

func losePowerWhileCreating(t *testing.T, keys cryptfs.Provider) {
	rng := testkit.Rand(t)
	for at, more := int64(1), true; more; at++ {
		disk := testdisk.NewCrashFS()
		var left *vfs.MemFS
		var changes atomic.Int64 // some are made in the background
		watched := testdisk.Faulty(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && changes.Add(1) == at {
				left = disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * rng.IntN(3), RNG: rng})
			}
			return nil
		}))
		open := func(fs FS) *Store {
			s, err := Open(Config{Dir: "/some/where/below", FS: fs, Keys: keys, Shards: 2, DiskReserveBytes: -1, MemTableBytes: 1 << 20})
			if err != nil {
				t.Fatalf("power lost before change %d: %v", at, err)
			}
			return s
		}
		if err := open(watched).Close(); err != nil {
			t.Fatal(err)
		}
		if more = left != nil; more {
			if err := open(left).Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}
