//go:build unix

package audit

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestDiskHangs: a caller waits for a disk that does not answer only so long, the next ones not at
// all, and the lost records are counted. A pipe without a reader stands in for the second file: opening
// a pipe takes until there is a reader.
// Time is real: simulated time stands still while a goroutine waits in the kernel.
func TestDiskHangs(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	dir := t.TempDir()
	cfg := config(dir, "n")
	cfg.fileBytes, cfg.timeout = 1, appendTimeout
	cfg.fsync = func(*os.File) error { return nil } // a slow sync would look like the hang, and lose nothing
	l := mustOpen(t, cfg)
	pipe := filepath.Join(dir, fileName("n", 2))
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the end of the first file", func() bool { seq, _ := l.Head(); return seq == 1 })
	hangs := func() bool {
		err := l.Append(Record{Do: "put"})
		return errors.Is(err, base.ErrAuditUnavailable) && strings.Contains(err.Error(), "did not respond")
	}
	testkit.Eventually(t, time.Minute, "a call that gives up", hangs)
	if !hangs() {
		t.Error("the next call does not say that the disk hangs")
	}
	// What hangs fails now, since a pipe cannot be truncated. The log removes the pipe as a file without records.
	reader, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = reader.Close() }()
	testkit.Eventually(t, time.Minute, "calls that are written again", func() bool { return l.Append(Record{Do: "put"}) == nil })
	testkit.Eventually(t, time.Minute, "a count of what was lost", func() bool {
		for _, path := range files(t, dir) {
			if text, err := os.ReadFile(path); err == nil && countsLost(text) {
				return true
			}
		}
		return false
	})
	l.Close()
	if report := verify(t, dir); len(report.Problems) > 0 {
		t.Errorf("%+v", report)
	}
}

// A directory that hangs at the start fails a strict audit. Another audit counts its lost records, and begins when the directory answers.
func TestDirectoryHangsAtTheStart(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "audit")
	revive := testkit.DeadShare(t, dir)
	cfg := config(dir, "n")
	cfg.Strict, cfg.timeout = true, 200*time.Millisecond
	cfg.fsync = func(*os.File) error { return nil } // a slow sync would look like the hang
	if _, err := Open(cfg); !errors.Is(err, base.ErrAuditUnavailable) || !errors.Is(err, errDirUnresponsive) {
		t.Errorf("a strict audit: %v", err)
	}
	cfg.Strict = false
	l := mustOpen(t, cfg)
	if err := l.Append(Record{Do: "put"}); !errors.Is(err, errDirUnresponsive) {
		t.Errorf("a record: %v", err)
	}
	revive()
	testkit.Eventually(t, time.Minute, "calls that are written", func() bool { return l.Append(Record{Do: "put"}) == nil })
	l.Close()
	text, err := os.ReadFile(files(t, dir)[0])
	if report := verify(t, dir); err != nil || !countsLost(text) || len(report.Problems) > 0 {
		t.Errorf("%v, %+v\n%s", err, report, text)
	}
}
