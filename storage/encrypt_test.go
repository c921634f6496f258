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
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// testKeys is a provider of keys that is quick and no secret.
const testKeys = testkit.Keys(1)

// tree returns the contents of all files below a directory but locks.
func tree(t *testing.T, fsys FS, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	names, err := fsys.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		path := fsys.PathJoin(dir, name)
		if info, err := fsys.Stat(path); err != nil {
			t.Fatal(err)
		} else if info.IsDir() {
			maps.Copy(files, tree(t, fsys, path))
		} else if name != diskio.LockFile {
			files[path] = string(readFile(t, fsys, path))
		}
	}
	return files
}

// TestEncryptedDirectory: nothing that was written shows in any file, and without the right
// key nothing opens and nothing changes.
func TestEncryptedDirectory(t *testing.T) {
	t.Parallel()
	mem := vfs.NewMem()
	cfg := memConfig(mem)
	cfg.Keys = testKeys
	s := mustOpen(t, cfg)
	value := strings.Repeat("the value ", 20)
	mustPut(t, s, 1, base.K("a known primary", "x"), 1, value)
	if err := s.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	mustPut(t, s, 1, base.K("a known primary", "y"), 2, value)
	copied := vfs.NewMem() // while the log has the second one
	if ok, err := vfs.Clone(mem, copied, "/db", "/db"); !ok || err != nil {
		t.Fatal(ok, err)
	}
	mustClose(t, s)
	for _, disk := range []*vfs.MemFS{mem, copied} {
		files := tree(t, disk, "/db")
		for path, raw := range files {
			if strings.Contains(raw, "known primary") || strings.Contains(raw, "the value") {
				t.Errorf("%s shows what was written", path)
			}
		}
		for name, keys := range map[string]cryptfs.Provider{"none": nil, "another": testkit.Keys(9)} {
			wrong := Config{Dir: "/db", FS: disk, Keys: keys}
			_, openErr := Open(wrong)
			_, checkErr := Check(t.Context(), wrong)
			_, offlineErr := OpenOffline(wrong)
			for _, err := range []error{openErr, checkErr, offlineErr} {
				wantErr(t, name, err, base.ErrInvalid)
			}
			if !maps.Equal(files, tree(t, disk, "/db")) {
				t.Errorf("%s: a file was changed", name)
			}
		}
		right := Config{Dir: "/db", FS: disk, Keys: testKeys}
		report, err := Check(t.Context(), right)
		if err != nil || len(report.Problems) > 0 || report.Records != 2 {
			t.Errorf("%+v, %v", report, err)
		}
		again := mustOpen(t, right)
		if rec, err := again.Space(1).Get(base.K("a known primary", "y")); err != nil || string(rec.Value) != value {
			t.Errorf("%q, %v", rec.Value, err)
		}
		mustClose(t, again)
	}
	for name, damage := range map[string]func(){
		"damaged": func() {
			writeFile(t, mem, "/db/KEYS", []byte("{}\n"))
			writeFile(t, mem, "/db/KEYS.copy", []byte("{}\n"))
		},
		"missing": func() { _, _ = mem.Remove("/db/KEYS"), mem.Remove("/db/KEYS.copy") },
	} {
		damage()
		_, err := Open(cfg)
		wantErr(t, name, err, base.ErrCorrupt)
	}
}

// TestEncryptionOfAnOlderDirectory: what a directory had stays readable, what comes is
// encrypted, and older versions are told.
func TestEncryptionOfAnOlderDirectory(t *testing.T) {
	t.Parallel()
	mem := vfs.NewMem()
	cfg := memConfig(mem)
	s := mustOpen(t, cfg)
	mustPut(t, s, 1, base.K("old", ""), 1, "v")
	if s.Identity().Format != DefaultFormat {
		t.Errorf("format %d without encryption", s.Identity().Format)
	}
	mustClose(t, s)
	writeFile(t, mem, "/db/notes.txt", []byte("somebody else's"))
	cfg.Keys = testKeys
	for range 2 {
		s = mustOpen(t, cfg)
		mustPut(t, s, 1, base.K("a known primary", ""), 2, "v")
		for _, primary := range []string{"old", "a known primary"} {
			if rec, err := s.Space(1).Get(base.K(primary, "")); err != nil || !rec.Exists() {
				t.Errorf("%s: %v", primary, err)
			}
		}
		if !s.Identity().Has(formatKeys) {
			t.Errorf("format %d with encryption", s.Identity().Format)
		}
		mustClose(t, s)
	}
	for path, raw := range tree(t, mem, "/db") {
		if strings.Contains(raw, "known primary") {
			t.Errorf("%s shows what was written", path)
		}
	}
	if foreign := readFile(t, mem, "/db/notes.txt"); string(foreign) != "somebody else's" {
		t.Errorf("a file of somebody else's has become %q", foreign)
	}
}

// TestFirstKeyAfterPowerLoss: a directory gets its first key after a power failure that left any parts of the newest
// write in its log, and loses its power again in the log of a time without encryption.
func TestFirstKeyAfterPowerLoss(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	r := testkit.Rand(t)
	disk := testdisk.NewCrashFS()
	var left []*vfs.MemFS
	var last atomic.Bool
	cfg := memConfig(testdisk.Faulty(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.HasSuffix(op.Path, ".log") && op.Kind == errorfs.OpFileSyncData && last.CompareAndSwap(true, false) {
			for range 8 {
				left = append(left, disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: r}))
			}
		}
		return nil
	})))
	lose := func(s *Store) {
		mustClose(t, s)
		s = mustOpen(t, cfg) // with a log that was not there before
		last.Store(true)
		mustPut(t, s, 1, base.K("last", ""), 1, strings.Repeat("x", 20_000))
		mustClose(t, s)
	}
	lose(mustOpen(t, cfg)) // no file but the log is not encrypted afterwards
	cfg.Keys = testKeys
	s := filled(t, cfg)
	cfg.Keys = noKeys{testKeys}
	if err := s.RotateKeys(t.Context(), cfg.Keys, nil); err != nil {
		t.Fatal(err)
	}
	lose(s)
	for i, fs := range left {
		for range 2 { // what the first start makes of it can be read too
			again := memConfig(fs)
			again.Keys = testKeys
			s := mustOpen(t, again)
			if i >= 8 {
				mustBeFilled(t, s, i)
			}
			mustClose(t, s)
		}
	}
	if len(left) != 16 {
		t.Errorf("%d losses of power", len(left))
	}
}

// keysOf returns the keys that files have.
func keysOf(t *testing.T, s *Store) map[uint32]int {
	t.Helper()
	infos, err := s.Keys()
	if err != nil {
		t.Fatal(err)
	}
	files := map[uint32]int{}
	for _, info := range infos {
		files[info.ID] = info.Files
	}
	return files
}

// TestRotateKeys: encryption is switched on, keys are rotated and it is switched off again,
// while the store is written, read and compacted. Power losses in between lose nothing.
func TestRotateKeys(t *testing.T) {
	t.Parallel()
	r := testkit.Rand(t)
	log := crashLog{seed: r.Uint64()}
	model := &crashModel{log: log}
	mem := vfs.NewCrashableMem()
	off := noKeys{testkit.Keys(2)}
	for i, step := range []struct {
		open, rotate cryptfs.Provider
	}{
		{nil, nil}, {testKeys, testKeys}, {testKeys, testkit.Keys(2)}, {testkit.Keys(2), testkit.Keys(2)}, {testkit.Keys(2), off}, {off, off}, {off, nil},
	} {
		cfg := memConfig(mem)
		cfg.Keys = step.open
		s := mustOpen(t, cfg)
		n := must(log.applied(s))
		if n < model.n {
			t.Fatalf("step %d: %d batches, %d were promised", i, n, model.n)
		}
		rotated := make(chan error, 1)
		go func() {
			if step.rotate == nil {
				rotated <- nil
				return
			}
			rotated <- s.RotateKeys(t.Context(), step.rotate, nil)
		}()
		for j := range 60 {
			err := log.write(s, n)
			if n++; err == nil && j%20 == 7 {
				err = s.Flush(t.Context())
			} else if err == nil && j == 30 {
				err = s.Compact(t.Context(), nil)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := <-rotated; err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
		model.advance(n)
		if err := model.compare(s); err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
		crashed := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * r.IntN(3), RNG: r})
		mustClose(t, s)
		if i%2 == 0 {
			mem = crashed
		}
	}
	s := mustOpen(t, memConfig(mem)) // without any key
	model.advance(must(log.applied(s)))
	if err := model.compare(s); err != nil {
		t.Error(err)
	}
}

// noKeys wants no encryption any more.
type noKeys struct{ cryptfs.Provider }

func (noKeys) Wrap(context.Context, []byte) ([]byte, error) { return nil, nil }

// TestRotationEndsWithOneKey: after a rotation and one more start nothing needs the old key,
// and the master key that wrapped it opens nothing.
func TestRotationEndsWithOneKey(t *testing.T) {
	t.Parallel()
	mem := vfs.NewMem()
	cfg := memConfig(mem)
	cfg.Keys = testKeys
	s := mustOpen(t, cfg)
	for i := range 5 {
		mustPut(t, s, 1, testKey(i), 1, "v")
		if err := s.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.RotateKeys(t.Context(), testkit.Keys(2), nil); err != nil {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.RotateKeys(ended, testkit.Keys(2), nil); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("a rotation that was given up: %v", err)
	}
	if files := keysOf(t, s); len(files) != 3 || files[2] < 1 {
		t.Errorf("files by key %v", files)
	}
	mustClose(t, s)
	_, err := Open(cfg)
	wantErr(t, "the old master key", err, base.ErrInvalid)
	cfg.Keys = testkit.Keys(2)
	s = mustOpen(t, cfg)
	if err := s.RotateKeys(t.Context(), cfg.Keys, nil); err != nil {
		t.Fatal(err)
	}
	mustClose(t, s)
	s = mustOpen(t, cfg)
	if files := keysOf(t, s); len(files) != 1 || files[4] < 5 {
		t.Errorf("files by key %v, want all with key 4", files)
	}
	for i := range 5 {
		if rec, err := s.Space(1).Get(testKey(i)); err != nil || !rec.Exists() {
			t.Error(i, err)
		}
	}
	plain := mustOpen(t, memConfig(vfs.NewMem()))
	if err := plain.RotateKeys(t.Context(), testKeys, nil); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("rotation without encryption: %v", err)
	}
}

// TestEncryptedBackup: it shows nothing, restores with its key alone, and any change is found.
func TestEncryptedBackup(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	s := mustOpen(t, memConfig(vfs.NewMem()))
	value := strings.Repeat("the value ", 20_000)
	mustPut(t, s, 1, base.K("a known primary", "x"), 1, value)
	dir := filepath.Join(t.TempDir(), "backup")
	if err := Backup(ctx, BackupKeys{Own: testKeys}, streamSnapshot(t, s), s.Identity(), dir, nil); err != nil {
		t.Fatal(err)
	}
	for path, raw := range tree(t, vfs.Default, dir) {
		if strings.Contains(raw, "known primary") || strings.Contains(raw, "the value") || strings.Contains(raw, "digest") {
			t.Errorf("%s shows what is in the backup", path)
		}
	}
	if err := VerifyBackup(ctx, testKeys, dir); err != nil {
		t.Error(err)
	}
	wantErr(t, "without a key", VerifyBackup(ctx, nil, dir), base.ErrInvalid)
	restored := memConfig(vfs.NewMem())
	restored.Keys = testkit.Keys(9)
	wantErr(t, "with another key", RestoreBackup(ctx, dir, restored, nil, nil), base.ErrInvalid)
	restored.Keys = testKeys
	if err := RestoreBackup(ctx, dir, restored, nil, nil); err != nil {
		t.Fatal(err)
	}
	again := mustOpen(t, restored)
	if rec, err := again.Space(1).Get(base.K("a known primary", "x")); err != nil || string(rec.Value) != value {
		t.Error(rec.Version, err)
	}
	for path, raw := range tree(t, vfs.Default, dir) {
		bad := []byte(raw)
		bad[len(bad)/2] ^= 1
		writeFile(t, vfs.Default, path, bad)
		wantErr(t, path+" changed", VerifyBackup(ctx, testKeys, dir), base.ErrCorrupt)
		writeFile(t, vfs.Default, path, []byte(raw))
	}
}

// TestBackupForOtherNodes: the master key of each node opens the backup, until it is given another one.
func TestBackupForOtherNodes(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	s := mustOpen(t, memConfig(vfs.NewMem()))
	mustPut(t, s, 1, base.K("account", "ann"), 1, "100")
	keys := BackupKeys{Own: testkit.Keys(1), Others: map[string]*cryptfs.Recipient{}}
	for i, node := range []string{"n2", "n3"} {
		r, err := cryptfs.NewRecipient(ctx, testkit.Keys(byte(2+i)))
		if err != nil {
			t.Fatal(err)
		}
		keys.Others[node] = r
	}
	dir := filepath.Join(t.TempDir(), "backup")
	if err := Backup(ctx, keys, streamSnapshot(t, s), s.Identity(), dir, nil); err != nil {
		t.Fatal(err)
	}
	opens := func(when string, good ...byte) {
		t.Helper()
		for i := byte(1); i <= 5; i++ {
			err := VerifyBackup(ctx, testkit.Keys(i), dir)
			if slices.Contains(good, i) != (err == nil) || err != nil && (!errors.Is(err, base.ErrInvalid) || errors.Is(err, base.ErrCorrupt)) {
				t.Errorf("%s, master key %d: %v", when, i, err)
			}
		}
	}
	opens("made", 1, 2, 3)
	err := OpenBackup(ctx, testkit.Keys(5), dir)
	if err == nil || !strings.Contains(err.Error(), `"n2" "n3"`) {
		t.Errorf("%v, want the nodes whose keys open it", err)
	}
	wantErr(t, "new keys without a right one", RekeyBackup(ctx, dir, testkit.Keys(5), BackupKeys{Own: testkit.Keys(4)}), base.ErrInvalid)
	wantErr(t, "no new key", RekeyBackup(ctx, dir, testkit.Keys(3), BackupKeys{}), base.ErrInvalid)
	if err := RekeyBackup(ctx, dir, testkit.Keys(3), BackupKeys{Own: wrapsOnly{testkit.Keys(4)}}); err == nil || !strings.Contains(err.Error(), "no grant") {
		t.Errorf("a new key that cannot unwrap: %v", err)
	}
	temp, long := filepath.Join(dir, "MANIFEST.json.tmp"), time.Now().Add(-time.Hour)
	writeFile(t, vfs.Default, temp, []byte("of another call, or what a crash has left"))
	wantErr(t, "two at once", RekeyBackup(ctx, dir, testkit.Keys(3), BackupKeys{Own: testkit.Keys(4)}), base.ErrUnavailable)
	opens("refused", 1, 2, 3)
	if err := os.Chtimes(temp, long, long); err != nil {
		t.Fatal(err)
	}
	if err := RekeyBackup(ctx, dir, testkit.Keys(3), BackupKeys{Own: testkit.Keys(4)}); err != nil {
		t.Fatal(err)
	}
	opens("with another key", 4)
}

// wrapsOnly is a master key that may not unwrap yet.
type wrapsOnly struct{ cryptfs.Provider }

func (wrapsOnly) Unwrap(context.Context, []byte) ([]byte, error) { return nil, errors.New("no grant") }
