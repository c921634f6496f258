package systems_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestDirectoryInUse(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	o := options(t.TempDir())
	first := open(t, o)
	if _, err := cache.Open(o); !errors.Is(err, cache.ErrInUse) {
		t.Errorf("a second Open: %v", err)
	}
	if _, err := cache.CheckWith(t.Context(), o); !errors.Is(err, cache.ErrInUse) {
		t.Errorf("Check: %v", err)
	}
	fill(t, first, 1)
	time.AfterFunc(200*time.Millisecond, func() { _ = first.Close() })
	must(t, check(t, open(t, o), 1)) // OpenContext waits
}

func TestAuditInUse(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	o := options(t.TempDir())
	o.NodeID, o.Security.Audit.Dir = "node", t.TempDir()
	open(t, o)
	o.Dir = t.TempDir()
	c, err := cache.Open(o)
	if err == nil {
		must(t, c.Close())
	}
	if !errors.Is(err, cache.ErrInUse) {
		t.Errorf("a second node with the same audit: %v", err)
	}
}

// meanwhile calls fn again and again, until stop is called or the test ends.
func meanwhile(t *testing.T, fn func() error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			if err := fn(); err != nil {
				if t.Context().Err() == nil {
					t.Error(err)
				}
				return
			}
		}
	})
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// Windows replaces no file that is open.
func TestKeysAreRotatedUnderReaders(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	o := options(t.TempDir())
	c := open(t, o)
	fill(t, c, 1)
	stop := meanwhile(t, func() error { return check(t, c, 1) })
	for range 3 {
		must(t, finish(c.Admin().RotateKeys(t.Context())))
	}
	stop()
	must(t, c.Close())
	c = open(t, o)
	must(t, check(t, c, 1))
	if keys, err := c.Admin().Keys(t.Context()); err != nil || len(keys) != 1 {
		t.Errorf("the data keys are %+v: %v", keys, err)
	}
}

// scan opens all files below a directory for a moment, as a virus scanner does.
func scan(dir string) error {
	var files []*os.File
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error { // files come and go
		if err != nil || d.IsDir() {
			return nil
		}
		if f, err := os.Open(path); err == nil {
			files = append(files, f)
		}
		return nil
	})
	time.Sleep(30 * time.Millisecond)
	for _, f := range files {
		_ = f.Close()
	}
	time.Sleep(30 * time.Millisecond)
	return nil
}

// On Windows a file that another program has open can be neither renamed nor removed.
func TestBesideAVirusScanner(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	for name, addr := range map[string]string{"alone": "", "cluster": "127.0.0.1:0"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := options(t.TempDir())
			o.Cluster = cache.ClusterOptions{Addr: addr, Insecure: addr != ""}
			meanwhile(t, func() error { return scan(o.Dir) })
			for round := range 3 {
				c := open(t, o)
				must(t, c.Ready(testkit.Context(t)))
				if round > 0 {
					must(t, check(t, c, round-1))
				}
				for range 3 {
					fill(t, c, round)
					must(t, c.Admin().PutRole(t.Context(), cache.Role{Name: fmt.Sprint("role-", round)}))
				}
				must(t, finish(c.Admin().Compact(t.Context())))
				must(t, finish(c.Admin().RotateKeys(t.Context())))
				must(t, errors.Join(c.Err(), c.Close()))
			}
		})
	}
}

// The names have spaces and letters outside of ASCII, and the paths exceed the 260 characters that Windows once allowed.
func TestBackupAndRestoreInLongPaths(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	root := below(t, strings.Repeat("Jürgen Müller ", 10)+"1", strings.Repeat("数据 (x86) ", 12)+"2")
	o, backup := options(filepath.Join(root, "data")), filepath.Join(root, "backup")
	o.Security.Audit.Dir = filepath.Join(root, "audit")
	c := open(t, o)
	fill(t, c, 1)
	must(t, finish(c.Admin().Backup(t.Context(), backup)))
	must(t, c.Admin().RekeyBackup(t.Context(), backup))
	must(t, c.Admin().VerifyBackup(t.Context(), backup))
	restored := options(filepath.Join(root, "restored"))
	must(t, cache.Restore(t.Context(), backup, restored))
	must(t, check(t, open(t, restored), 1))
	must(t, c.Admin().RemoveBackup(t.Context(), backup))
	if report, err := cache.VerifyAudit(t.Context(), o.Security.Audit.Dir); err != nil || report.Records == 0 || len(report.Problems) > 0 {
		t.Errorf("the audit: %+v, %v", report, err)
	}
}

func TestFailedRestoreLeavesNothing(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	c, backup, target := open(t, options(t.TempDir())), below(t, "backup"), below(t, "target")
	fill(t, c, 1)
	must(t, finish(c.Admin().Backup(t.Context(), backup)))
	stream := filepath.Join(backup, "shard-0001.stream")
	data, err := os.ReadFile(stream)
	must(t, err)
	data[len(data)/2] ^= 1
	must(t, os.WriteFile(stream, data, 0o600))
	if err := cache.Restore(t.Context(), backup, options(target)); !errors.Is(err, cache.ErrCorrupt) {
		t.Errorf("a damaged backup: %v", err)
	}
	if _, err := os.Stat(target); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the directory is left: %v", err)
	}
}

func TestBackupSparesTheReserve(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	o := options(t.TempDir())
	c := open(t, o)
	fill(t, c, 1)
	must(t, c.Close())
	o.Storage.DiskReserveBytes = 1 << 60
	if err := finish(open(t, o).Admin().Backup(t.Context(), below(t, "backup"))); !errors.Is(err, cache.ErrNoSpace) {
		t.Errorf("a backup onto the full disk of the data: %v", err)
	}
}
