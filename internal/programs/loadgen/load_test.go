package loadgen

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestMain makes the test binary a node when the generator under test starts one.
// Time is real: the generator measures it, and its nodes are processes, or listen on sockets.
func TestMain(m *testing.M) {
	nodes().Main()
	testkit.VerifyNoLeaks(m)
}

// loadgen runs the program, wants it to be fine, and returns what it printed and
// the result that it wrote.
func loadgen(t *testing.T, args ...string) (string, *result) {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "result.json")
	data := filepath.Join(dir, "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	var stdout, stderr bytes.Buffer
	if code := run(append(args, "--dir", data, "--json", file), &stdout, &stderr); code != exitFine {
		t.Fatalf("exit code %d: %s\n%s", code, stderr.String(), stdout.String())
	}
	if left, err := os.ReadDir(data); err != nil || len(left) > 0 {
		t.Errorf("it left %v behind: %v", left, err)
	}
	r, err := readResult(file)
	if err != nil {
		t.Fatal(err)
	}
	return stdout.String(), r
}

// loadgenAtLeast is loadgen with as many calls in each repeat as a test needs to say anything. A
// machine that is busy with something else gets four times as long with each try; took is how long the last measured.
func loadgenAtLeast(t *testing.T, calls int64, first time.Duration, args ...string) (text string, r *result, took time.Duration) {
	t.Helper()
	for took = first; took <= 16*first; took *= 4 {
		text, r = loadgen(t, append(args, "--for", took.String())...)
		if !slices.ContainsFunc(r.Runs[0].Repeats, func(one repeat) bool { return one.All.Count < calls }) {
			return text, r, took
		}
	}
	t.Fatalf("void: fewer than %d calls three times:\n%s", calls, text)
	return text, r, took
}

func TestSolo(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	text, r, _ := loadgenAtLeast(t, 600, 500*time.Millisecond, "--warmup", "100ms", "--clients", "8", "--keys", "1000", "--accounts", "50", "--relaxed", "--mix", strings.Join(operations(), ","))
	if len(r.Runs) != 1 || len(r.Runs[0].Repeats) != 1 {
		t.Fatalf("%d runs", len(r.Runs))
	}
	rep := &r.Runs[0].Repeats[0]
	if len(rep.Ops) != len(operations()) {
		t.Errorf("%d operations were done, want all %d:\n%s", len(rep.Ops), len(operations()), text)
	}
	for _, o := range rep.Ops {
		l := o.Latency
		if o.Count == 0 || l.P50 <= 0 || l.P50 > l.P90 || l.P90 > l.P99 || l.P99 > l.P999 || l.P999 > l.Max {
			t.Errorf("%s: %d calls, %+v", o.Name, o.Count, l)
		}
		delete(o.Errors, "version_mismatch") // of cas, where clients meet
		delete(o.Errors, "conflict")
		if len(o.Errors) > 0 {
			t.Errorf("%s failed: %v", o.Name, o.Errors)
		}
		if !strings.Contains(text, o.Name) {
			t.Errorf("the table does not have %s:\n%s", o.Name, text)
		}
	}
	checkMoney(t, rep, text)
	if runtime.GOOS == "linux" && (len(rep.Processes) != 1 || rep.Processes[0].RSSBytes == 0 || rep.CPUPer1000 <= 0) {
		t.Errorf("cost: %+v, %v", rep.Processes, rep.CPUPer1000)
	}
}

func checkMoney(t *testing.T, rep *repeat, text string) {
	t.Helper()
	a := rep.Transfers
	if a == nil || !a.AddsUp || a.Confirmed == 0 {
		t.Fatalf("the money: %+v\n%s", a, text)
	}
	for _, o := range rep.Ops {
		if o.Name == opTransfer && o.Count > a.Confirmed {
			t.Errorf("%d transfers were measured, %d confirmed", o.Count, a.Confirmed)
		}
	}
	if want := int64(a.Books.Accounts) * openingBalance; a.Books.Balance != want {
		t.Errorf("there is %d in %d accounts, want %d", a.Books.Balance, a.Books.Accounts, want)
	}
	if a.Books.Sent < a.Confirmed || a.Books.Sent > a.Confirmed+a.Unknown {
		t.Errorf("%d transfers in the books, %d confirmed, %d unknown", a.Books.Sent, a.Confirmed, a.Unknown)
	}
}

func TestProcesses(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	text, r, took := loadgenAtLeast(t, 100, 2*time.Second, "--topology", "processes", "--shards", "6", "--warmup", "100ms", "--all-call", "--rate", "100",
		"--arrivals", "even", "--keys", "500", "--accounts", "60", "--mix", "get=4,put=2,transfer=2,stale-get=1,scan=1")
	rep := &r.Runs[0].Repeats[0]
	checkMoney(t, rep, text)
	if got, want := rep.All.Count+rep.All.Failed+rep.Missed, int64(100*took.Seconds()); got < want-3 || got > want+3 { // each of three may begin one more or less
		t.Errorf("%d starts in %v, want %d:\n%s", got, took, want, text)
	}
	led := 0
	for _, n := range rep.Leaders {
		led += n
	}
	if led != 6 {
		t.Errorf("leaders: %v", rep.Leaders)
	}
	if runtime.GOOS == "linux" && len(rep.Processes) != 3 {
		t.Errorf("cost: %+v", rep.Processes)
	}
}

func TestRepeats(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	profiled := filepath.Join(t.TempDir(), "cpu.prof")
	_, r, _ := loadgenAtLeast(t, 1, 200*time.Millisecond, "--topology", "processes", "--nodes", "2", "--shards", "4", "--warmup", "0s", "--keys", "100",
		"--clients", "4", "--repeat", "2", "--dist", "zipf", "--cpuprofile", profiled)
	if info, err := os.Stat(profiled); err != nil || info.Size() == 0 {
		t.Errorf("the profile: %v", err)
	}
	if n := len(r.Runs[0].Repeats); n != 2 {
		t.Fatalf("%d repeats", n)
	}
	var out bytes.Buffer
	if err := compare(&out, r, r); err != nil || !strings.Contains(out.String(), "no difference shown") || strings.Contains(out.String(), "DIFFER") {
		t.Errorf("compared with itself: %v\n%s", err, out.String())
	}
}

// Backups are made, a node comes and goes, and a watch follows all, while it measures.
func TestBeside(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	// A busy machine may not come to it, and the rate of an idle one would overload it however long it ran.
	for _, run := range []struct{ length, rate string }{{"12s", "200"}, {"60s", "15"}, {"3m", "6"}} {
		text, r := loadgen(t, "--topology", "processes", "--shards", "4", "--for", run.length, "--keys", "100", "--accounts", "10",
			"--rate", run.rate, "--mix", "get=2,transfer=1", "--beside", "backup,rebalance,watch")
		beside := strings.Join(r.Runs[0].Repeats[0].Background, "\n")
		if strings.Contains(beside, "failed") {
			t.Errorf("%s", beside)
		}
		if strings.Contains(beside, "a backup of") && strings.Contains(beside, "was drained") && strings.Contains(beside, "a watch had") && strings.Contains(text, "took less than 10ms") {
			return
		}
		t.Log(text)
	}
	t.Error("void: no backup, no node that came and went, or no watch, three times")
}

// An interrupt ends the run, its processes and its files.
func TestInterrupt(t *testing.T) {
	dir := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	var stdout, stderr bytes.Buffer
	done := make(chan error)
	go func() {
		done <- commandRun(ctx, []string{"--topology", "processes", "--nodes", "2", "--shards", "2", "--for", "1h", "--keys", "100", "--dir", dir}, &stdout, &stderr)
	}()
	testkit.Eventually(t, time.Minute, "both nodes have files", func() bool {
		found, _ := filepath.Glob(filepath.Join(dir, "*", "node-*", "*"))
		return len(found) > 1
	})
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("it ended with %v", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("it left %v behind", left)
	}
}
