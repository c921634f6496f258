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
	"github.com/distributedcache/cache/internal/testkit"
)

// TestDiskHangs: a caller waits for a disk that does not answer only so long, the next ones not at
// all, and what was lost meanwhile is counted. Pipes without a reader stand in for files on it: to open
// one takes until there is a reader.
// Time is real: simulated time stands still while a goroutine waits in the kernel.
func TestDiskHangs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := config(dir, "n")
	cfg.fileBytes, cfg.timeout = 1, appendTimeout
	l := mustOpen(t, cfg)
	var pipes []string
	for seq := range uint64(200) { // more than calls come before the first file ends
		path := filepath.Join(dir, fileName("n", seq+2))
		err := syscall.Mkfifo(path, 0o600)
		if err != nil && !errors.Is(err, os.ErrExist) {
			t.Fatal(err)
		}
		if err == nil {
			pipes = append(pipes, path)
		}
	}
	hangs := func() bool {
		err := l.Append(Record{Do: "put"})
		return errors.Is(err, base.ErrAuditUnavailable) && strings.Contains(err.Error(), "did not answer")
	}
	testkit.Eventually(t, time.Minute, "a call that gives up", hangs)
	if !hangs() {
		t.Error("the next call does not say that the disk hangs")
	}
	for _, path := range pipes { // what hangs fails now, since a pipe cannot be truncated
		reader, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		if err := errors.Join(err, os.Remove(path)); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = reader.Close() }()
	}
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
