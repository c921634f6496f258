package testdisk_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestLogsAreAsInMemFS: that their syncs are put off shows neither to a reader nor after a power failure.
func TestLogsAreAsInMemFS(t *testing.T) {
	rng, ours, plain := testkit.Rand(t), testdisk.NewCrashFS(), vfs.NewCrashableMem()
	files := []vfs.File{createLog(t, ours), createLog(t, plain)}
	for step := range 500 {
		data, seed, kept := bytes.Repeat([]byte{byte(step)}, rng.IntN(5000)), rng.Uint64(), 50*rng.IntN(3)
		crash := func() vfs.CrashCloneCfg {
			return vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rand.New(rand.NewPCG(seed, 0))}
		}
		var seen [2]vfs.FS
		switch what := rng.IntN(10); {
		case what < 5:
			eachFile(t, files, func(f vfs.File) error { _, err := f.Write(bytes.Clone(data)); return err })
		case what < 8:
			eachFile(t, files, vfs.File.SyncData)
		case what < 9:
			seen = [2]vfs.FS{ours, plain}
		default:
			seen = [2]vfs.FS{ours.Crash(crash()), plain.CrashClone(crash())}
		}
		if seen[0] != nil && !bytes.Equal(readLog(t, seen[0]), readLog(t, seen[1])) {
			t.Fatalf("the logs differ at step %d", step)
		}
	}
	eachFile(t, files, vfs.File.Close)
	if !bytes.Equal(readLog(t, ours.Crash(vfs.CrashCloneCfg{})), readLog(t, plain.CrashClone(vfs.CrashCloneCfg{}))) {
		t.Error("the closed logs differ")
	}
}

func eachFile(t *testing.T, files []vfs.File, do func(vfs.File) error) {
	t.Helper()
	for _, f := range files {
		if err := do(f); err != nil {
			t.Fatal(err)
		}
	}
}

func createLog(t *testing.T, fs vfs.FS) vfs.File {
	t.Helper()
	file, createErr := fs.Create("/1.log", vfs.WriteCategoryUnspecified)
	dir, err := fs.OpenDir("/")
	if err := errors.Join(createErr, err); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(dir.Sync(), dir.Close()); err != nil {
		t.Fatal(err)
	}
	return file
}

func readLog(t *testing.T, fs vfs.FS) []byte {
	t.Helper()
	file, err := fs.Open("/1.log")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	data, err := io.ReadAll(file)
	if err != nil {
		t.Fatal(err)
	}
	return data
}
