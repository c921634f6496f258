package storage

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// bothKeys wraps with its second master key and unwraps with either.
type bothKeys [2]testkit.Keys

func (b bothKeys) Wrap(ctx context.Context, key []byte) ([]byte, error) { return b[1].Wrap(ctx, key) }

func (b bothKeys) Unwrap(ctx context.Context, wrapped []byte) ([]byte, error) {
	if key, err := b[0].Unwrap(ctx, wrapped); err == nil {
		return key, nil
	}
	return b[1].Unwrap(ctx, wrapped)
}

// filled returns an open store with data in several tables and in its log.
func filled(t *testing.T, cfg Config) *Store {
	t.Helper()
	s := mustOpen(t, cfg)
	for i := range 6 {
		mustPut(t, s, 1, testKey(i), 1, "v")
		if i < 3 {
			if err := s.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	return s
}

func mustBeFilled(t *testing.T, s *Store, when any) {
	t.Helper()
	for i := range 6 {
		if rec, err := s.Space(1).Get(testKey(i)); err != nil || string(rec.Value) != "v" {
			t.Fatalf("%v: key %d is %q, %v", when, i, rec.Value, err)
		}
	}
}

// backwards lists files in another order, as disks do.
type backwards struct{ *vfs.MemFS }

func (fs backwards) List(dir string) ([]string, error) {
	names, err := fs.MemFS.List(dir)
	slices.Reverse(names)
	return names, err
}

// TestPowerLossWhileRotating takes the power at every change of the disk that a rotation makes,
// and the next start after it. All data is there afterwards, a check finds nothing, and one more rotation ends with
// one key.
func TestPowerLossWhileRotating(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	rng := testkit.Rand(t)
	keys := bothKeys{1, 2}
	losses := 0
	for at, more := int64(1), true; more; at++ {
		disk := testdisk.NewCrashFS()
		var left *vfs.MemFS
		var changes atomic.Int64
		var rotating atomic.Bool
		cfg := memConfig(testdisk.Faulty(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if rotating.Load() && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && changes.Add(1) == at {
				left = disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * rng.IntN(3), RNG: rng})
			}
			return nil
		})))
		cfg.Keys = testKeys
		s := filled(t, cfg)
		rotating.Store(true)
		if err := s.RotateKeys(t.Context(), keys, nil); err != nil {
			t.Fatal(err)
		}
		mustClose(t, s)
		cfg.Keys = keys
		mustClose(t, mustOpen(t, cfg))
		rotating.Store(false)
		if more = left != nil; !more {
			break
		}
		losses++
		cfg.FS = backwards{left}
		if report, err := Check(t.Context(), cfg); err != nil || len(report.Problems) > 0 {
			t.Fatalf("power lost before change %d: %q, %v", at, report.Problems, err)
		}
		s = mustOpen(t, cfg)
		mustBeFilled(t, s, at)
		if err := s.RotateKeys(t.Context(), keys, nil); err != nil {
			t.Fatal(err)
		}
		mustClose(t, s)
		s = mustOpen(t, cfg)
		mustBeFilled(t, s, at)
		if files := keysOf(t, s); len(files) != 1 {
			t.Errorf("power lost before change %d: files by key %v", at, files)
		}
		mustClose(t, s)
	}
	t.Logf("%d losses of power", losses)
	if losses < 20 {
		t.Error("a rotation has more steps than that")
	}
}

// TestRotationWithoutRoom: a rotation whose copies do not fit beside the reserve is refused before anything is changed.
func TestRotationWithoutRoom(t *testing.T) {
	if testkit.Simulate(t, TestRotationWithoutRoom) {
		return
	}
	const reserve = 1 << 30
	fs := newDiskFS(vfs.NewMem(), 10*reserve)
	cfg := memConfig(fs)
	cfg.Keys, cfg.DiskReserveBytes = testKeys, reserve
	s := filled(t, cfg)
	before := must(s.Keys())
	fs.free.Store(reserve + 1) // writes go on; no poll comes before the rotation, which looks by itself
	wantErr(t, "without room for a copy", s.RotateKeys(t.Context(), testKeys, nil), base.ErrNoSpace)
	if keys := must(s.Keys()); len(keys) != len(before) {
		t.Errorf("%d keys, %d before", len(keys), len(before))
	}
	fs.free.Store(10 * reserve)
	if err := s.RotateKeys(t.Context(), testKeys, nil); err != nil {
		t.Errorf("right after room was made: %v", err)
	}
	mustBeFilled(t, s, "after the rotation")
}

// TestRotationOnAFullDisk: it ends with ErrNoSpace, leaves nothing behind and can be repeated.
func TestRotationOnAFullDisk(t *testing.T) {
	t.Parallel()
	mem := vfs.NewMem()
	var full atomic.Bool
	cfg := memConfig(testdisk.Faulty(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && strings.HasSuffix(op.Path, ".rekeyed") && op.Kind == errorfs.OpFileWrite {
			return syscall.ENOSPC
		}
		return nil
	})))
	cfg.Keys = testKeys
	s := filled(t, cfg)
	full.Store(true)
	wantErr(t, "a full disk", s.RotateKeys(t.Context(), testKeys, nil), base.ErrNoSpace)
	for path := range tree(t, mem, "/db") {
		if strings.HasSuffix(path, ".rekeyed") {
			t.Errorf("%s is left", path)
		}
	}
	mustBeFilled(t, s, "after a full disk")
	full.Store(false)
	if err := s.RotateKeys(t.Context(), testKeys, nil); err != nil {
		t.Error(err)
	}
	mustBeFilled(t, s, "after the rotation")
}

// TestStartOnAFullDiskAfterARotation has no room for the copies of the log and the manifest. The store opens, with the
// new master key alone, and a later start finishes the rotation.
func TestStartOnAFullDiskAfterARotation(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	cfg := memConfig(testdisk.Faulty(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && strings.HasSuffix(op.Path, ".rekeyed") && op.Kind == errorfs.OpFileWrite {
			return syscall.ENOSPC
		}
		return nil
	})))
	cfg.Keys = testKeys
	s := filled(t, cfg)
	next := testkit.Keys(77)
	if err := s.RotateKeys(t.Context(), bothKeys{testKeys, next}, nil); err != nil {
		t.Fatal(err)
	}
	cfg.Keys = next
	for _, start := range []struct {
		full bool
		keys int
	}{{true, 2}, {false, 1}} {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		full.Store(start.full)
		s = mustOpen(t, cfg)
		mustBeFilled(t, s, start)
		if keys := must(s.Keys()); len(keys) != start.keys {
			t.Errorf("%+v: the keys are %+v", start, keys)
		}
	}
}

// waiting is a provider that waits in Wrap.
type waiting struct {
	testkit.Keys
	entered, goOn chan struct{}
}

func (w waiting) Wrap(ctx context.Context, key []byte) ([]byte, error) {
	select {
	case w.entered <- struct{}{}:
	default:
	}
	<-w.goOn
	return w.Keys.Wrap(ctx, key)
}

// TestTwoRotations: the second is refused while the first one runs.
func TestTwoRotations(t *testing.T) {
	t.Parallel()
	cfg := memConfig(vfs.NewMem())
	cfg.Keys = testKeys
	s := filled(t, cfg)
	slow := waiting{testKeys, make(chan struct{}, 1), make(chan struct{})}
	first := make(chan error, 1)
	go func() { first <- s.RotateKeys(t.Context(), slow, nil) }()
	<-slow.entered
	wantErr(t, "a second rotation", s.RotateKeys(t.Context(), testKeys, nil), base.ErrInUse)
	mustBeFilled(t, s, "while a provider is slow")
	close(slow.goOn)
	if err := <-first; err != nil {
		t.Error(err)
	}
}

// TestKeysOfAnotherDirectory: with the file KEYS of another directory, whose data keys the same
// master key has wrapped, nothing opens and nothing changes.
func TestKeysOfAnotherDirectory(t *testing.T) {
	t.Parallel()
	mem, other := vfs.NewMem(), vfs.NewMem()
	for _, fs := range []*vfs.MemFS{mem, other} {
		cfg := memConfig(fs)
		cfg.Keys = testKeys
		mustClose(t, filled(t, cfg))
	}
	right := readFile(t, mem, "/db/KEYS")
	writeFile(t, mem, "/db/KEYS", readFile(t, other, "/db/KEYS"))
	before := tree(t, mem, "/db")
	cfg := memConfig(mem)
	cfg.Keys = testKeys
	_, err := Open(cfg)
	wantErr(t, "keys of another directory", err, base.ErrCorrupt)
	if !maps.Equal(before, tree(t, mem, "/db")) {
		t.Error("a file was changed")
	}
	writeFile(t, mem, "/db/KEYS", right)
	s := mustOpen(t, cfg)
	mustBeFilled(t, s, "with the right keys")
}

// TestEncryptedDirectoryThroughALink: a directory is locked by what it is, not by its name.
func TestEncryptedDirectoryThroughALink(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := memConfig(nil)
	cfg.Dir, cfg.Keys = filepath.Join(dir, "data"), testKeys
	s := filled(t, cfg)
	link := filepath.Join(dir, "link")
	if err := os.Symlink(cfg.Dir, link); errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	cfg.Dir = link
	_, err := Open(cfg)
	wantErr(t, "opened twice", err, base.ErrInUse)
	mustClose(t, s)
	s = mustOpen(t, cfg)
	mustBeFilled(t, s, "through the link")
}
