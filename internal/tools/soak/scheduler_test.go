package main

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// fakeSoak has the rows a, b and c, each of which takes a minute. Each run reads the results from their file again.
type fakeSoak struct {
	t           *testing.T
	path        string
	code        string
	failing     string // names of the rows that fail
	interruptAt string
	leavingOut  string // names of the rows that skip a test
	fixes       *lateFixes
	waiver      waiver
	printed     strings.Builder // by the last command
}

func newFakeSoak(t *testing.T) *fakeSoak {
	return &fakeSoak{t: t, path: filepath.Join(t.TempDir(), "results.json"), code: "first"}
}

// expect calls a command, and checks which rows it starts and whether it succeeds.
func (f *fakeSoak) expect(command func(*scheduler, context.Context) error, wantRows string, succeeds bool) {
	f.t.Helper()
	results, err := loadResults(f.path)
	if err != nil {
		f.t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(f.t.Context())
	defer interrupt()
	started := ""
	rows := []row{{name: "a", pkg: "a"}, {name: "b", pkg: "b"}, {name: "c", pkg: "c"}}
	f.printed.Reset()
	s := &scheduler{rows: rows, fixes: f.fixes, waiver: f.waiver, results: results, seed: 7, out: &f.printed}
	s.revision = func(context.Context) (revision, error) { return revision{commit: "abc", code: f.code}, nil }
	s.execute = func(_ context.Context, r row, _ uint64) (outcome, error) {
		started += r.name
		time.Sleep(time.Minute)
		if r.name == f.interruptAt {
			interrupt()
		}
		if strings.Contains(f.failing, r.name) {
			return outcome{}, errors.New("failed")
		}
		if strings.Contains(f.leavingOut, r.name) {
			return outcome{skipped: []string{"TestWine"}}, nil
		}
		return outcome{took: time.Minute}, nil
	}
	if err := command(s, ctx); started != wantRows || (err == nil) != succeeds {
		f.t.Errorf("started %q, want %q; error: %v", started, wantRows, err)
	}
}

func soakFor(d time.Duration) func(*scheduler, context.Context) error {
	return func(s *scheduler, ctx context.Context) error { return s.runOldest(ctx, time.Now().Add(d)) }
}

func TestSoakResumesWithTheOldestRow(t *testing.T) {
	if testkit.Simulate(t, TestSoakResumesWithTheOldestRow) {
		return
	}
	f := newFakeSoak(t)
	f.expect(soakFor(2*time.Minute), "ab", true)
	f.expect(soakFor(2*time.Minute), "ca", true)
	f.failing = "b"
	f.expect(soakFor(4*time.Minute), "bcac", false)
	f.failing = "abc"
	f.expect(soakFor(time.Hour), "bac", false)
}

func TestReleaseRunsWhatHasNotPassed(t *testing.T) {
	if testkit.Simulate(t, TestReleaseRunsWhatHasNotPassed) {
		return
	}
	f, pending := newFakeSoak(t), (*scheduler).runPending
	f.interruptAt = "b"
	f.expect(pending, "ab", false)
	f.interruptAt, f.failing = "", "b"
	f.expect(pending, "bc", false)
	f.failing = ""
	f.expect(pending, "b", true)
	f.expect(pending, "", true)

	results, err := loadResults(f.path)
	if p := results.Passes["c"]; err != nil || p.Commit != "abc" || p.Seed != 8 || p.Seconds != 60 {
		t.Errorf("recorded %+v, %v", p, err)
	}

	f.failing = "c" // a soak finds a bug with another seed
	f.expect((*scheduler).runAll, "abc", false)
	f.expect(pending, "c", false)
	f.failing, f.code = "", "second"
	f.expect(pending, "abc", true)

	f.code, f.fixes = "third", &lateFixes{changed: map[string][]string{"abcdef": {"b/fix.go"}}}
	f.expect(pending, "b", true)
	f.expect(pending, "", true)
	f.fixes = nil
	f.expect(pending, "ac", true)
}

func TestOnlyCodeChangesTheHash(t *testing.T) {
	hashWith := func(changed string) string {
		tree := fstest.MapFS{"a.go": {}, "README.md": {}, "docs/a.png": {}, "a/testdata/b.md": {}}
		if changed != "" {
			tree[changed] = &fstest.MapFile{Data: []byte("changed")}
		}
		hash, err := hashCode(tree, append(slices.Collect(maps.Keys(tree)), "deleted.go"))
		if err != nil {
			t.Fatal(err)
		}
		return hash
	}
	for name, want := range map[string]bool{"a.go": true, "new.go": true, "a/testdata/b.md": true, "README.md": false, "docs/a.png": false, "a/NEW.md": false} {
		if got := hashWith(name) != hashWith(""); got != want {
			t.Errorf("%s changes the hash: %v", name, got)
		}
	}
}

func TestDamagedResultsAreReported(t *testing.T) {
	path := filepath.Join(t.TempDir(), "results.json")
	for _, text := range []string{"", `{"version":1,"passes":`, `{"version":2}`} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := loadResults(path); err == nil || !strings.Contains(err.Error(), "delete it") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// A release prints the reports of rows that have passed in earlier runs too.
func TestReportOutlastsItsRun(t *testing.T) {
	path := filepath.Join(t.TempDir(), "results.json")
	start := func(out io.Writer) *scheduler {
		results, err := loadResults(path)
		if err != nil {
			t.Fatal(err)
		}
		s := &scheduler{rows: []row{{name: "a"}}, results: results, seed: 7, out: out}
		s.revision = func(context.Context) (revision, error) { return revision{commit: "abc"}, nil }
		s.execute = func(context.Context, row, uint64) (outcome, error) {
			return outcome{report: reportIn("=== RUN\nREPORT: one shape is slower\nPASS\n")}, nil
		}
		return s
	}
	if err := start(io.Discard).runAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	var printed strings.Builder
	start(&printed).report()
	if want := "a, on abc, seed 7, 0 s\n      one shape is slower\n"; printed.String() != want {
		t.Errorf("the report is %q, want %q", printed.String(), want)
	}
}
