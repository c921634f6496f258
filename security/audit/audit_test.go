package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

func config(dir, node string) Config {
	cfg := Config{Dir: dir, Node: node, Clock: time.Now, Logger: slog.New(slog.DiscardHandler), OnChange: func(error) {}}
	if !testkit.Simulated() {
		cfg.timeout = time.Minute // a slow disk is no subject of most tests
	}
	return cfg
}

func mustOpen(t testing.TB, cfg Config) *Log {
	t.Helper()
	l, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

// files returns the paths of the audit files in a directory, in their order.
func files(t testing.TB, dir string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "audit-*"))
	if err != nil || len(paths) == 0 {
		t.Fatal(paths, err)
	}
	return paths
}

func verify(t testing.TB, dirs ...string) Report {
	t.Helper()
	report, err := Verify(testkit.Context(t), dirs...)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

// TestOpenOnASlowDisk: only callers give up. A disk that takes longer for the first record delays the start,
// and does not prevent it.
// Time is real: in simulated time a disk takes none.
func TestOpenOnASlowDisk(t *testing.T) {
	t.Parallel()
	for range 20 {
		cfg := config(t.TempDir(), "n")
		cfg.timeout = 1 // no disk is that fast
		l := mustOpen(t, cfg)
		l.Close()
		<-l.writerDone // Close does not wait longer than callers do
	}
}

// TestGolden pins the format of a line.
func TestGolden(t *testing.T) {
	t.Parallel()
	at := time.Date(2026, 12, 19, 22, 24, 14, 123456000, time.UTC)
	r := &Record{
		Who: "pay\"ments\n", Token: "t1", Via: "10.0.0.7:5123", Do: "put", Key: "account-1:balance", Outcome: "applied",
		Version: 1766183054123456, Request: "r1", Keys: []string{"a:", "b:\x1b"}, Count: 2, About: "n2", Seq: 5, Hash: "00",
	}
	const golden = `{"seq":7,"time":"2026-12-19T22:24:14.123456Z","node":"n1","who":"pay\"ments\u000a","token":"t1",` +
		`"via":"10.0.0.7:5123","do":"put","key":"account-1:balance","about":"n2","keys":["a:","b:\u001b"],"count":2,` +
		`"outcome":"applied","version":1766183054123456,"request":"r1","head":5,"hash":"00",` +
		`"prev":"0000000000000000000000000000000000000000000000000000000000000000"}` + "\n"
	if got := string(appendLine(nil, r, 7, new(stamp).of(at), "n1", [32]byte{})); got != golden {
		t.Errorf("got  %swant %s", got, golden)
	}
	const hashed = "6109b5b2337d7d0ef4097f9bfa1dead377fe0dbc19aef2d7f4e522f342122ccc"
	if got := HashKey([]byte("secret"), base.K("account-1", "balance")); got != hashed {
		t.Errorf("key hashed as %s", got)
	}
}

// FuzzLine: whatever a caller puts into a record, the line is one line of JSON that says so, and Verify reads
// it as any other program does.
func FuzzLine(f *testing.F) {
	f.Add("a", "b\n\"\\\u2028\x7f\xff")
	f.Add("a", strings.Repeat("\xff", base.MaxPrimaryBytes+base.MaxSecondaryBytes-1)) // the longest line of a valid key
	f.Add("a", strings.Repeat("é", maxTextBytes))                                     // a key refused for its length
	f.Fuzz(func(t *testing.T, who, key string) {
		text := appendLine(nil, &Record{Who: who, Do: "get", Key: base.K(key, who).String()}, 1, new(stamp).of(time.Now()), "n", [32]byte{})
		var quick, slow line
		prev, ok := quick.parseFast(text[:len(text)-1])
		if err := json.Unmarshal(text, &slow); err != nil || !ok || quick.Seq != slow.Seq || !quick.Time.Equal(slow.Time) || quick.Node != slow.Node || string(prev) != slow.Prev {
			t.Errorf("%s: %+v, %v, as JSON %+v, %v", text, quick, ok, slow, err)
		}
		var got struct{ Who, Key, Do string }
		if err := json.Unmarshal(text, &got); err != nil || bytes.Count(text, []byte("\n")) != 1 || got.Do != "get" ||
			got.Who != strings.ToValidUTF8(got.Who, "") {
			t.Fatalf("%s: %v", text, err)
		}
		want := base.K(key, who).String()
		if len(want) <= maxTextBytes {
			if got.Key != want {
				t.Fatalf("%s: key %q, want %q", text, got.Key, want)
			}
			return
		}
		if begin := want[:maxTextBytes-utf8.UTFMax+1]; !strings.HasPrefix(got.Key, begin) || !strings.HasSuffix(got.Key, "...") {
			t.Fatalf("%s: key %q, want %q...", text, got.Key, begin)
		}
	})
}

// TestChain: records of many callers, over restarts and files, are one chain, and any change
// is found and named.
func TestChain(t *testing.T) {
	if testkit.Simulate(t, TestChain) {
		return
	}
	dir := t.TempDir()
	cfg := config(dir, "a node/1")
	cfg.fileBytes = 1 // another file with each start, and only then, as no time passes
	want := int64(0)
	for range 3 {
		l := mustOpen(t, cfg)
		var wg sync.WaitGroup
		for w := range 4 {
			wg.Go(func() {
				for i := range 25 {
					if err := l.Append(Record{Who: fmt.Sprint(w), Do: "put", Key: l.Key(base.K("k", fmt.Sprint(i)))}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		l.Close()
		want += 102 // with start and stop
	}
	if report := verify(t, dir); report.Records != want || len(report.Problems) > 0 || report.Last.Before(report.First) {
		t.Fatalf("%+v, want %d records", report, want)
	}
	paths := files(t, dir)
	for _, path := range paths {
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		lines := bytes.SplitAfter(whole, []byte("\n"))
		swapped := bytes.Join(append(append([][]byte{}, lines[0], lines[2], lines[1]), lines[3:]...), nil)
		flipped := bytes.Clone(whole)
		flipped[len(whole)/2] ^= 1
		for name, bad := range map[string][]byte{
			"a byte changed": flipped, "two swapped": swapped, "one removed": bytes.Join(append(append([][]byte{}, lines[:5]...), lines[6:]...), nil),
		} {
			if err := os.WriteFile(path, bad, 0o600); err != nil {
				t.Fatal(err)
			}
			if report := verify(t, dir); len(report.Problems) == 0 || !strings.Contains(report.Problems[0], filepath.Base(path)) {
				t.Errorf("%s: %q", name, report.Problems)
			}
		}
		if err := os.WriteFile(path, whole, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range paths[:2] {
		moved := filepath.Join(t.TempDir(), "moved")
		if err := os.Rename(path, moved); err != nil {
			t.Fatal(err)
		}
		if report := verify(t, dir); len(report.Problems) == 0 {
			t.Errorf("%s is missing, and nothing was found", path)
		}
		if err := os.Rename(moved, path); err != nil {
			t.Fatal(err)
		}
	}
}

// TestEveryByteCounts changes each byte of an audit. Only in the last record, which no other follows, can that
// go unnoticed.
func TestEveryByteCounts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := mustOpen(t, config(dir, "n"))
	for range 3 {
		if err := l.Append(Record{Who: "ann", Do: "put", Key: "a:b"}); err != nil {
			t.Fatal(err)
		}
	}
	l.Close()
	path := files(t, dir)[0]
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 || filepath.Base(path) != "audit-n-00000000000000000001.jsonl" {
		t.Errorf("%s, %v, %v", path, info, err)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	last := bytes.LastIndexByte(whole[:len(whole)-1], '\n') + 1
	for i := range last {
		bad := bytes.Clone(whole)
		bad[i] ^= 1
		if err := os.WriteFile(path, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		if report := verify(t, dir); len(report.Problems) == 0 || !strings.Contains(report.Problems[0], path) {
			t.Errorf("byte %d, %q, changed: %q", i, whole[i], report.Problems)
		}
	}
}

// TestVerifyCopies: files that were copied elsewhere can be checked together with their originals, also if
// these have grown since. A copy that says something else is found.
func TestVerifyCopies(t *testing.T) {
	t.Parallel()
	dir, archive := t.TempDir(), t.TempDir()
	cfg := config(dir, "n")
	cfg.fileBytes = 1
	mustOpen(t, cfg).Close()
	l := mustOpen(t, cfg)
	for _, path := range files(t, dir) {
		text, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(filepath.Join(archive, filepath.Base(path)), text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	l.Close()
	if report := verify(t, archive, dir, dir); report.Records != 4 || len(report.Problems) > 0 {
		t.Errorf("%+v", report)
	}
	copied := files(t, archive)[0]
	text, err := os.ReadFile(copied)
	if err == nil {
		err = os.WriteFile(copied, bytes.Replace(text, []byte("start"), []byte("START"), 1), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if report := verify(t, archive, dir); len(report.Problems) == 0 || !strings.Contains(report.Problems[0], copied) {
		t.Errorf("a changed copy: %q", report.Problems)
	}
}

// TestAnchors: a node that writes its audit anew, with right hashes, is given away by others.
func TestAnchors(t *testing.T) {
	if testkit.Simulate(t, TestAnchors) {
		return
	}
	one, two := t.TempDir(), t.TempDir()
	a, b := mustOpen(t, config(one, "a")), mustOpen(t, config(two, "b"))
	confirm := func(of, by *Log, node string) {
		before, _ := of.Head()
		if err := of.Append(Record{Who: "somebody", Do: "put"}); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, 10*tickInterval, "a record that is on the disk", func() bool {
			seq, _ := of.Head()
			return seq > before
		})
		seq, hash := of.Head()
		if err := by.Anchor(node, seq, hash); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 {
		confirm(a, b, "a")
		confirm(b, a, "b")
	}
	a.Close()
	b.Close()
	if report := verify(t, one, two); len(report.Problems) > 0 || report.Confirmed.IsZero() {
		t.Fatalf("%+v", report)
	}
	if report := verify(t, one); !report.Confirmed.IsZero() {
		t.Errorf("%+v: one node by itself is confirmed by nobody", report)
	}
	for _, path := range files(t, one) {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	if emptied, alone := verify(t, one, two), verify(t, two); len(emptied.Problems) != 1 || len(alone.Problems) > 0 || len(alone.Notes) != 1 {
		t.Errorf("with the emptied directory: %+v; without: %+v", emptied, alone)
	}
	forged := mustOpen(t, config(one, "a"))
	for range 10 {
		if err := forged.Append(Record{Who: "somebody else", Do: "put"}); err != nil {
			t.Fatal(err)
		}
	}
	forged.Close()
	if report := verify(t, one); len(report.Problems) > 0 {
		t.Errorf("%q: the forged file is right by itself", report.Problems)
	}
	if report := verify(t, one, two); len(report.Problems) == 0 || !strings.Contains(report.Problems[0], "rewritten") {
		t.Errorf("%q", report.Problems)
	}
}

// TestTornEnd: half a record at the end is cut off, and the chain goes on.
func TestTornEnd(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	mustOpen(t, config(dir, "n")).Close()
	path := files(t, dir)[0]
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, whole[:len(whole)-10], 0o600); err != nil {
		t.Fatal(err)
	}
	mustOpen(t, config(dir, "n")).Close()
	if report := verify(t, dir); report.Records != 3 || len(report.Problems) > 0 {
		t.Errorf("%+v", report)
	}
	if err := os.WriteFile(path, []byte("{}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(config(dir, "n")); !errors.Is(err, base.ErrCorrupt) {
		t.Errorf("a file that ends with no record: %v", err)
	}
}

// TestHole: of what was not synced, a power failure may take any pages and leave others. The chain goes on before
// the first that is missing.
func TestHole(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := mustOpen(t, config(dir, "n"))
	if err := l.Append(make([]Record, 200)...); err != nil {
		t.Fatal(err)
	}
	l.Close()
	path := files(t, dir)[0]
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	const page = 4096
	for _, behind := range []int{0, 1, 100, page, 3 * page} { // bytes
		left := bytes.Clone(whole[:3*page+behind])
		clear(left[2*page : 3*page])
		if err := os.WriteFile(path, left, 0o600); err != nil {
			t.Fatal(err)
		}
		mustOpen(t, config(dir, "n")).Close()
		want := int64(bytes.Count(whole[:2*page], []byte("\n"))) + 2 // start and stop
		if report := verify(t, dir); report.Records != want || len(report.Problems) > 0 {
			t.Errorf("%d bytes behind the hole: %+v, want %d records", behind, report, want)
		}
	}
	sound := bytes.LastIndexByte(whole[:2*page], '\n') + 1
	saved, err := os.ReadFile(fmt.Sprintf("%s.%d.cut", path, sound))
	if notes := verify(t, dir).Notes; err != nil || !bytes.HasSuffix(saved, whole[3*page:6*page]) || len(notes) != 1 || !strings.Contains(notes[0], ".cut") {
		t.Errorf("the records behind the hole: %d bytes, %v; %q", len(saved), err, notes)
	}
	clear(whole[2*page : 3*page]) // in a file that was closed, and so synced
	if err := os.WriteFile(path, whole, 0o600); err != nil {
		t.Fatal(err)
	}
	mustOpen(t, config(dir, "n")).Close()
	if after, err := os.ReadFile(path); err != nil || !bytes.HasPrefix(after, whole) || len(verify(t, dir).Problems) == 0 {
		t.Errorf("damage was cut off: %d bytes of %d are left, %v", len(after), len(whole), err)
	}
}

// TestZeroInARecord: what follows a damaged byte stays, and Verify finds the damage.
func TestZeroInARecord(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := mustOpen(t, config(dir, "n"))
	if err := l.Append(make([]Record, 20)...); err != nil {
		t.Fatal(err)
	}
	l.Close()
	path := files(t, dir)[0]
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)/2] = 0
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	mustOpen(t, config(dir, "n")).Close()
	after, err := os.ReadFile(path)
	if report := verify(t, dir); err != nil || !bytes.HasPrefix(after, data) || len(report.Problems) == 0 {
		t.Errorf("%d bytes of %d are left, %+v, %v", len(after), len(data), report, err)
	}
}

// TestFileWithoutRecords: a file into which nothing came before the disk was full or the power failed is no gap
// in the chain after the next start.
func TestFileWithoutRecords(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, left := range []string{"", `{"seq":3,"ti`} {
		mustOpen(t, config(dir, "n")).Close()
		if err := os.WriteFile(filepath.Join(dir, fileName("n", 3)), []byte(left), 0o600); err != nil {
			t.Fatal(err)
		}
		mustOpen(t, config(dir, "n")).Close()
		if report := verify(t, dir); len(report.Problems) > 0 {
			t.Errorf("%q: %q", left, report.Problems)
		}
	}
}

// The chain does not begin anew, unasked, because the only file that is left has no record.
func TestOnlyFileHasNoRecord(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, fileName("n", 3)), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := Open(config(dir, "n"))
	if err == nil {
		l.Close()
	}
	if !errors.Is(err, base.ErrCorrupt) {
		t.Error(err)
	}
}

// TestFileRemoved: records do not go on into a file that is gone. The audit says so, goes on
// in another file, and Verify names the gap.
func TestFileRemoved(t *testing.T) {
	if testkit.Simulate(t, TestFileRemoved) {
		return
	}
	dir := t.TempDir()
	cfg := config(dir, "n")
	var failed, back atomic.Bool
	cfg.OnChange = func(err error) {
		if err != nil {
			failed.Store(true)
		} else {
			back.Store(failed.Load())
		}
	}
	l := mustOpen(t, cfg)
	if err := os.Remove(files(t, dir)[0]); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 10*tickInterval, "the loss is noticed and a new file begun", func() bool {
		if l.Err() != nil && !failed.Load() {
			t.Error("callers learn of the failure before OnChange")
		}
		return back.Load()
	})
	if err := errors.Join(l.Err(), l.Append(Record{Do: "put"})); err != nil {
		t.Error(err)
	}
	l.Close()
	if report := verify(t, dir); len(report.Problems) != 1 || !strings.Contains(report.Problems[0], "missing") {
		t.Errorf("%+v", report)
	}
}

// Writes succeed and fsync fails, as on a share that is full.
func TestDownWhileSyncsFail(t *testing.T) {
	if testkit.Simulate(t, TestDownWhileSyncsFail) {
		return
	}
	dir := t.TempDir()
	cfg := config(dir, "n")
	var full atomic.Bool
	var failures, changes atomic.Int32
	cfg.OnChange = func(error) { changes.Add(1) }
	cfg.fsync = func(*os.File) error {
		if !full.Load() {
			return nil
		}
		failures.Add(1)
		return errors.New("full")
	}
	l := mustOpen(t, cfg)
	full.Store(true)
	_ = l.Append(Record{Do: "put"}) // a tick may come first
	testkit.Eventually(t, 10*tickInterval, "some failures", func() bool { return failures.Load() > 3 })
	if l.Err() == nil || changes.Load() != 1 {
		t.Errorf("%v after %d changes", l.Err(), changes.Load())
	}
	full.Store(false)
	testkit.Eventually(t, 10*tickInterval, "the audit to work", func() bool { return l.Err() == nil })
	l.Close()
	if report := verify(t, dir); len(report.Problems) > 0 {
		t.Errorf("%+v", report)
	}
}

// TestRotatedByOthers: a program that copies and empties the file, or moves it away and makes an
// empty one, is noticed, the audit goes on in another file, and Verify finds what is missing.
func TestRotatedByOthers(t *testing.T) {
	t.Parallel()
	for name, rotate := range map[string]func(path string) error{
		"copied and emptied": func(path string) error { return os.Truncate(path, 0) },
		"moved and made anew": func(path string) error {
			return errors.Join(os.Rename(path, path+".1"), os.WriteFile(path, nil, 0o600))
		},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			dir := t.TempDir()
			cfg := config(dir, "n")
			l := mustOpen(t, cfg)
			for range 5 {
				if err := l.Append(Record{Do: "put"}); err != nil {
					t.Fatal(err)
				}
			}
			if err := rotate(files(t, dir)[0]); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, 10*tickInterval, "another file", func() bool {
				paths := files(t, dir)
				return filepath.Ext(paths[len(paths)-1]) == fileSuffix && len(paths) > 1 && l.Err() == nil
			})
			l.Close()
			if report := verify(t, dir); len(report.Problems) == 0 || !strings.Contains(report.Problems[0], "previous file ends with 0") {
				t.Errorf("%+v", report)
			}
		}))
	}
}

// TestFinishedOnce: a file that is finished while nothing happens is told of once.
func TestFinishedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		cfg := config(t.TempDir(), "n")
		cfg.fileBytes, cfg.Logger = 1, slog.New(slog.NewTextHandler(&log, nil))
		l := mustOpen(t, cfg)
		time.Sleep(time.Minute)
		l.Close()
		if n := strings.Count(log.String(), "file finished"); n != 1 {
			t.Errorf("told of it %d times", n)
		}
	})
}

// TestRetire: old files go, and that is no problem.
func TestRetire(t *testing.T) {
	if testkit.Simulate(t, TestRetire) {
		return
	}
	dir := t.TempDir()
	var ahead atomic.Int64
	cfg := config(dir, "n")
	cfg.Retain = 36 * time.Hour
	info, err := os.Stat(dir)
	if err != nil {
		t.Fatal(err)
	}
	toToday := time.Until(info.ModTime()) // files have real dates
	cfg.Clock = func() time.Time { return time.Now().Add(toToday + time.Duration(ahead.Load())) }
	l := mustOpen(t, cfg)
	first := files(t, dir)[0]
	for day := range 3 {
		ahead.Store(int64(time.Duration(day+1) * 25 * time.Hour))
		before := len(files(t, dir))
		testkit.Eventually(t, 10*tickInterval, "another file", func() bool {
			if err := l.Append(Record{Do: "put"}); err != nil {
				t.Fatal(err)
			}
			_, err := os.Stat(first)
			return len(files(t, dir)) > before || errors.Is(err, os.ErrNotExist)
		})
	}
	testkit.Eventually(t, 10*tickInterval, "the oldest file is removed", func() bool {
		_, err := os.Stat(first)
		return errors.Is(err, os.ErrNotExist)
	})
	l.Close()
	if report := verify(t, dir); len(report.Problems) > 0 {
		t.Errorf("%q", report.Problems)
	}
}

func TestClockThatIsAheadRetiresFewFiles(t *testing.T) {
	if testkit.Simulate(t, TestClockThatIsAheadRetiresFewFiles) {
		return
	}
	cfg := config(t.TempDir(), "n")
	cfg.fileBytes = 1
	var l *Log
	for range maxRetiredFiles + 3 {
		l = mustOpen(t, cfg)
		l.Close()
	}
	_, kept, _ := parseName(filepath.Base(files(t, cfg.Dir)[maxRetiredFiles]))
	if last := l.file.lastExpired(time.Now().AddDate(200, 0, 0), time.Hour); last != kept-1 {
		t.Errorf("records up to %d are removed, want %d", last, kept-1)
	}
}

// TestRetireInterrupted: wherever the process ends while old files are removed, the audit says that they were.
func TestRetireInterrupted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := config(dir, "n")
	cfg.fileBytes, cfg.Retain = 1, time.Hour
	var ahead time.Duration
	cfg.Clock = func() time.Time { return time.Now().Add(ahead) }
	var l *Log
	for range 3 {
		l = mustOpen(t, cfg)
		l.Close()
	}
	ahead = 2 * cfg.Retain // from here on the test is the writer
	for _, step := range []func(){func() { _, _ = l.maintainFiles() }, func() { l.lastRetention = time.Time{} }, l.tick, l.tick} {
		step()
		if report := verify(t, dir); len(report.Problems) > 0 {
			t.Errorf("%q", report.Problems)
		}
	}
	if left := files(t, dir); filepath.Base(left[0]) == fileName("n", 1) {
		t.Errorf("%q are left", left)
	}
	if err := l.file.close(); err != nil {
		t.Error(err)
	}
}

// errorBox is an error, or none, in an atomic.Value.
type errorBox struct{ error }

// TestOpenWithoutFiles: a Log that cannot make its files yet says so, and begins when it can.
func TestOpenWithoutFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		there := filepath.Join(t.TempDir(), "volume")
		cfg := config(there+"-link", "n1")
		if err := os.Symlink(there, cfg.Dir); err != nil { // to a volume that is not mounted
			t.Fatal(err)
		}
		cfg.Strict = true
		if _, err := Open(cfg); err == nil {
			t.Fatal("a strict audit begins without files")
		}
		var told atomic.Value // of errorBox
		cfg.Strict, cfg.OnChange = false, func(err error) { told.Store(errorBox{err}) }
		down := func() error { return told.Load().(errorBox).error }
		l := mustOpen(t, cfg)
		if err := l.Append(Record{Do: "put"}); !errors.Is(err, base.ErrAuditUnavailable) || down() == nil {
			t.Errorf("append: %v, told %v", err, down())
		}
		if err := os.Mkdir(there, 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * tickInterval)
		if err := l.Append(Record{Do: "put"}); err != nil || down() != nil {
			t.Errorf("append to files that are back: %v, told %v", err, down())
		}
		l.Close()
		text, err := os.ReadFile(files(t, there)[0])
		if r := verify(t, there); err != nil || len(r.Problems) > 0 || !countsLost(text) {
			t.Errorf("%+v, %v in\n%s", r, err, text)
		}
	})
}

// TestSecondLog: the chain of a node has one writer.
func TestSecondLog(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, config(dir, "n1"))
	mustOpen(t, config(dir, "n2")).Close() // nodes may share a directory
	if _, err := Open(config(dir, "n1")); !errors.Is(err, base.ErrInUse) {
		t.Errorf("a second log of a node: %v", err)
	}
	l.Close()
	mustOpen(t, config(dir, "n1")).Close()
}

// TestDayWithRestarts: a restart each night does not keep a file from ending after a day.
func TestDayWithRestarts(t *testing.T) {
	testkit.CITier(t)
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for range 6 {
			l := mustOpen(t, config(dir, "n1"))
			time.Sleep(23*time.Hour + 50*time.Minute)
			l.Close()
			time.Sleep(10 * time.Minute)
		}
		if n := len(files(t, dir)); n < 5 {
			t.Errorf("%d files of six days", n)
		}
		if r := verify(t, dir); len(r.Problems) > 0 {
			t.Error(r.Problems)
		}
	})
}

// BenchmarkAppend writes records from 64 callers.
func BenchmarkAppend(b *testing.B) {
	l := mustOpen(b, config(b.TempDir(), "n"))
	b.SetParallelism(32)
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		r := Record{Who: "payments", Token: "0123456789abcdef", Via: "10.0.0.7:5123", Do: "put", Key: "account-1:balance", Outcome: "applied", Version: 1766183054123456}
		for pb.Next() {
			if err := l.Append(r); err != nil {
				b.Error(err)
			}
		}
	})
}

func countsLost(text []byte) bool {
	return bytes.Contains(text, []byte(`"do":"lost"`)) && bytes.Contains(text, []byte(`"count":`))
}

// A file that a wrong clock has dated years ahead is as old as the next one.
func TestFileOfTheFutureIsRetired(t *testing.T) {
	if testkit.Simulate(t, TestFileOfTheFutureIsRetired) {
		return
	}
	cfg := config(t.TempDir(), "n")
	cfg.fileBytes = 1
	var l *Log
	for range 3 {
		l = mustOpen(t, cfg)
		l.Close()
	}
	for i, path := range files(t, cfg.Dir) { // they have real dates
		date := time.Now()
		if i == 0 {
			date = date.AddDate(10, 0, 0)
		}
		if err := os.Chtimes(path, time.Time{}, date); err != nil {
			t.Fatal(err)
		}
	}
	if early, due := l.file.lastExpired(time.Now().Add(time.Minute), time.Hour), l.file.lastExpired(time.Now().Add(2*time.Hour), time.Hour); early != 0 || due == 0 {
		t.Errorf("records up to %d are removed after a minute, up to %d after two hours", early, due)
	}
}
