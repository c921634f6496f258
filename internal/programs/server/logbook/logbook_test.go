package logbook

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func open(t *testing.T, o Options) *Logs {
	t.Helper()
	if o.Stderr == nil {
		o.Stderr = &bytes.Buffer{}
	}
	l, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func read(t *testing.T, dir, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// What operators look for with grep is there as a word, in both formats.
func TestLines(t *testing.T) {
	if testkit.Simulate(t, TestLines) {
		return
	}
	for _, json := range []bool{false, true} {
		dir, stderr := t.TempDir(), &bytes.Buffer{}
		l := open(t, Options{Dir: dir, Stderr: stderr, JSON: json, MaxBytes: 1 << 20, MaxFiles: 2})
		l.Logger().Error("broken", "error", errors.New("no disk"))
		l.Logger().With("node", "node1").Warn("SLOW operation", "key", "account/4711:balance")
		l.Logger().Debug("not shown")
		l.Metrics("puts=7 gets=8")
		if err := l.Close(); err != nil { // the lines are written by now
			t.Fatal(err)
		}
		for _, text := range []string{stderr.String(), read(t, dir, "cache_server.log")} {
			if !strings.Contains(text, "ERROR") || !strings.Contains(text, "SLOW") || strings.Count(text, "\n") != 2 {
				t.Errorf("json %v: %s", json, text)
			}
		}
		if got := read(t, dir, "metrics.log"); got != "puts=7 gets=8\n" {
			t.Errorf("metrics.log: %q", got)
		}
		if tail := string(l.Since(time.Time{})); !strings.Contains(tail, "SLOW") || strings.Contains(tail, "/4711") || !strings.Contains(tail, "node1") {
			t.Errorf("the last lines: %s", tail)
		}
		if late := l.Since(time.Now().Add(time.Hour)); len(late) != 0 {
			t.Errorf("lines of the future: %s", late)
		}
	}
}

func TestRotation(t *testing.T) {
	if testkit.Simulate(t, TestRotation) {
		return
	}
	dir := t.TempDir()
	l := open(t, Options{Dir: dir, MaxBytes: 1000, MaxFiles: 3})
	for i := range 100 {
		l.Metrics(fmt.Sprintf("line=%03d %s", i, strings.Repeat("x", 90)))
	}
	l.toMetrics.close() // its lines are written by now
	var all string
	for _, name := range []string{"metrics.log.2", "metrics.log.1", "metrics.log"} {
		text := read(t, dir, name)
		if len(text) > 1000 || len(text) == 0 {
			t.Errorf("%s has %d bytes", name, len(text))
		}
		all += text
	}
	if lines := strings.Count(all, "\n"); !strings.Contains(all, "line=099") || !strings.Contains(all, fmt.Sprintf("line=%03d", 100-lines)) {
		t.Errorf("%d lines are not the last ones", lines)
	}
	if _, err := os.Stat(filepath.Join(dir, "metrics.log.3")); err == nil {
		t.Error("one file too many")
	}
}

// A log that logrotate has moved, removed or emptied is gone on with where people look for it.
func TestMovedByOthers(t *testing.T) {
	if testkit.Simulate(t, TestMovedByOthers) {
		return
	}
	dir := t.TempDir()
	l := open(t, Options{Dir: dir, MaxBytes: 1000, MaxFiles: 3})
	path := filepath.Join(dir, "metrics.log")
	l.toMetrics.close() // so that lines are written at once
	for name, change := range map[string]func() error{
		"moved": func() error { return os.Rename(path, path+".old") }, "removed": func() error { return os.Remove(path) },
		"emptied":  func() error { return os.Truncate(path, 0) },
		"replaced": func() error { return errors.Join(os.Rename(path, path+"-1"), os.WriteFile(path, nil, 0o640)) },
	} {
		l.Metrics("before")
		if err := change(); err != nil {
			t.Fatal(err)
		}
		l.Metrics(name)
		if got := read(t, dir, "metrics.log"); got != name+"\n" {
			t.Errorf("%s: the log has %q", name, got)
		}
	}
}

// Servers that are started in one directory do not write into one another's files.
func TestSharedDirectory(t *testing.T) {
	if testkit.Simulate(t, TestSharedDirectory) {
		return
	}
	dir := t.TempDir()
	first := open(t, Options{Dir: dir, MaxBytes: 1000, MaxFiles: 2})
	second := open(t, Options{Dir: dir, MaxBytes: 1000, MaxFiles: 2})
	if filepath.Base(first.main.path) != "cache_server.log" || filepath.Base(second.main.path) != "cache_server-2.log" {
		t.Errorf("%s and %s", first.main.path, second.main.path)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	first.Logger().Info("after the end")
	if again := open(t, Options{Dir: dir, MaxBytes: 1000, MaxFiles: 2}); again.main.path != first.main.path {
		t.Errorf("after the first has ended: %s", again.main.path)
	}
}

// Without a place for files, stderr has the lines.
func TestNoPlace(t *testing.T) {
	if testkit.Simulate(t, TestNoPlace) {
		return
	}
	blocked := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(blocked, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	stderr := &bytes.Buffer{}
	l, err := Open(Options{Dir: blocked, Stderr: stderr, MaxBytes: 1000, MaxFiles: 2})
	if err == nil {
		t.Error("a file was taken for a directory")
	}
	l.Logger().Info("still here")
	l.Metrics("x=1")
	if l.Close() != nil || !strings.Contains(stderr.String(), "still here") {
		t.Errorf("stderr: %s", stderr)
	}
}

func TestWithoutKey(t *testing.T) {
	key := cache.K("account/4711", "balance")
	err := fmt.Errorf("while it was read: %w", &cache.Error{Op: "get", Key: key, Err: cache.ErrUnavailable})
	text := withoutKeys(nil, slog.Any("error", err)).Value.String()
	if strings.Contains(text, "4711") || !strings.Contains(text, "unavailable") {
		t.Error(text)
	}
	for _, a := range []slog.Attr{
		slog.String("error", err.Error()),
		slog.Any("error", &cache.Error{Op: "multiput", Err: &cache.VersionError{Key: key}}),
		slog.Any("error", &cache.Error{Op: "multiput", Err: fmt.Errorf("%w: %v", cache.ErrBounds, key)}),
		slog.Any("error", &cache.Error{Op: "get", Key: cache.K(strings.Repeat("4711", 100), ""), Err: cache.ErrUnavailable}),
	} {
		if text := withoutKeys(nil, a).Value.String(); strings.Contains(text, "4711") {
			t.Error(text)
		}
	}
	if text := errorWithoutKeys(fmt.Errorf("%w: another key file", cache.ErrInvalid)); !strings.Contains(text, "key file") {
		t.Errorf("an error that is of no call: %s", text)
	}
	var none slog.Attr
	if got := withoutKeys(nil, none); !got.Equal(none) {
		t.Errorf("an attribute without a name: %v", got)
	}
}

func TestDiskThatHangs(t *testing.T) {
	if testkit.Simulate(t, TestDiskThatHangs) {
		return
	}
	dir := t.TempDir()
	l := open(t, Options{Dir: dir, MaxBytes: 1000, MaxFiles: 2})
	l.main.mu.Lock() // as a write holds it
	l.metrics.mu.Lock()
	l.Logger().Info("meanwhile")
	l.Metrics("meanwhile")
	l.metrics.mu.Unlock()
	l.main.mu.Unlock()
	if err := l.Close(); err != nil || !strings.Contains(read(t, dir, "cache_server.log"), "meanwhile") {
		t.Errorf("%v, %q", err, read(t, dir, "cache_server.log"))
	}
}
