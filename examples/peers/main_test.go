package main

import (
	"bytes"
	"errors"
	"flag"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/programs/common/childprocess"
)

// TestMain is a node if it is started as one.
// Time is real: the stores are other processes.
func TestMain(m *testing.M) {
	childprocess.Main(nodeCommand, serveNode)
	os.Exit(m.Run())
}

func TestParse(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string // in the error; "" = none
	}{
		{nil, ""},
		{[]string{"-shards", "-1"}, "-shards"},
		{[]string{"-standalone", "-read-cache", "-1"}, "-read-cache"},
		{[]string{"-read-cache", "160"}, "needs -standalone"},
		{[]string{"-systems", "etcd"}, ""},
		{[]string{"-standalone", "-systems", "cache,bbolt", "-dir", ".,.."}, ""},
		{[]string{"workloads", "--for", "1s"}, ""},
		{[]string{"-standalone", "workloads"}, "omit -standalone"},
		{[]string{"-systems", "redis"}, `"redis" is unknown`},
		{[]string{"-systems", "etcd,etcd"}, "repeated"},
		{[]string{"-systems", "badger"}, "-standalone"},
		{[]string{"-dir", ".,missing"}, `"missing" is not a directory`},
		{[]string{"-standalone", "-only", "batch"}, "matches no operation"},
		{[]string{"-systems", "etcd", "-repeat", "0"}, "at least 1"},
		{[]string{"-systems", "etcd", "x"}, "unexpected argument"},
		{[]string{"-systems", "etcd", "-only", "("}, "-only"},
	} {
		_, err := parse(c.args, io.Discard)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v", c.args, err)
		}
	}
	if _, err := parse([]string{"-h"}, io.Discard); !errors.Is(err, flag.ErrHelp) {
		t.Error(err)
	}
}

func TestReleasedCommandLines(t *testing.T) {
	parsed(t, "-standalone -details -keys 10 -warmup 0s")
	for pattern, want := range map[string]string{
		"^put$":         "put-1 put-64 put-256",
		"linearizable":  "get",
		"atomic.batch":  "batch batch-primary",
		"on.all.shards": "scan batch",
		"^scan.*in.one": "scan-primary",
		"^scan$|put-1$": "scan put-1",
		"batch-primary": "batch-primary",
	} {
		var ids []string
		for _, w := range parsed(t, "-loadgen bin/loadgen -for 1s -repeat 1 -shards 3 -systems cache -only "+pattern).workloads() {
			ids = append(ids, w.id)
		}
		if got := strings.Join(ids, " "); got != want {
			t.Errorf("-only %s selects %q, want %q", pattern, got, want)
		}
	}
}

func TestParseReport(t *testing.T) {
	f, err := parseReport([]byte(`{"runs":[{"repeats":[{"all":{"count":9,"per_second":3,"latency":{"p50_ms":1,"p99_ms":2}},"cpu_seconds_per_1000":0.5}]}]}`))
	if err != nil || f != (figures{3, 1, 2, 0.5}) {
		t.Errorf("%v, %v", f, err)
	}
	for _, bad := range []string{`{}`, `x`, `{"runs":[{"repeats":[{"all":{"count":9,"failed":1}}]}]}`} {
		if _, err := parseReport([]byte(bad)); err == nil {
			t.Errorf("%q has figures", bad)
		}
	}
}

func parsed(t *testing.T, args string) settings {
	t.Helper()
	s, err := parse(append([]string{"-dir", t.TempDir()}, strings.Fields(args)...), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestTable(t *testing.T) {
	s, all := parsed(t, "-systems cache,etcd -only put -details"), make(table)
	at, put := s.setups()[0], s.workloads()[0]
	all[cell{at, put, "cache"}] = []figures{{perSecond: 2000}, {perSecond: 12345, p50: 1, p99: 2, cpuPer1000: 3}, {perSecond: 30000, p50: 9, p99: 9, cpuPer1000: 9}}
	all[cell{at, put, "etcd"}] = []figures{{perSecond: 1000}, {perSecond: 12345}, {perSecond: 10000}}
	var out bytes.Buffer
	all.print(&out, s)
	for _, want := range []string{
		"| Operation | Clients | Cache | etcd | Cache / etcd |", "| Put | 1 | 12,300 | 10,000 | 2.00 (1.00 to 3.00) |", "| Put | 64 | - | - | - |",
		"| Put | 1 | Cache | 1 | 2 | 3 |",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, out.String())
		}
	}
	if strings.Contains(out.String(), "Scan") {
		t.Errorf("more than was asked for:\n%s", out.String())
	}
}

func TestFileSystem(t *testing.T) {
	const mounts = "/dev/vda / ext4 rw 0 0\ntmpfs /mem/shm tmpfs rw 0 0\nudev /mem devtmpfs rw 0 0\n"
	for dir, want := range map[string]string{"/mem/shm": "tmpfs", "/mem/shm/a": "tmpfs", "/memory": "ext4"} {
		if got := fileSystem(mounts, dir); got != want {
			t.Errorf("%s is on %s, want %s", dir, got, want)
		}
	}
}

// Each system begins in turn, and does what it can under its own name.
func TestOrderAndTasks(t *testing.T) {
	s := settings{systems: []string{"cache", "etcd", "nats"}}
	for repeat, want := range []string{"cache etcd nats", "etcd nats cache", "nats cache etcd", "cache etcd nats"} {
		if got := strings.Join(s.order(repeat), " "); got != want {
			t.Errorf("repeat %d: %s, want %s", repeat, got, want)
		}
	}
	scans := workload{op: "scan-primary", clients: 16}
	for _, c := range []struct {
		system string
		want   task
		can    bool
	}{
		{"cache", task{"cache", "scan-primary", 16}, true}, {"etcd", task{"etcd", "scan", 16}, true}, {"nats", task{"nats", "scan", 16}, false},
	} {
		if got := s.task(scans, c.system); got != c.want || got.can() != c.can {
			t.Errorf("%+v, %v; want %+v", got, got.can(), c.want)
		}
	}
}

// Every system runs all operations that it has, without a failed call or a short scan.
func TestPeers(t *testing.T) {
	if testing.Short() {
		t.Skip("starts clusters")
	}
	for args, wantEmpty := range map[string]int{"": 8, "-standalone": 0} { // NATS lacks four operations and their ratios
		var out bytes.Buffer
		if err := run(t.Context(), parsed(t, args+" -keys 1000 -for 300ms -warmup 0s -repeat 1"), &out, io.Discard); err != nil {
			t.Fatal(err)
		}
		if text := out.String(); strings.Count(text, " - ") != wantEmpty || !strings.Contains(text, "| Put | 64 |") {
			t.Error(text)
		}
	}
}

// etcd runs every named workload without a failed call.
func TestWorkloadsOnEtcd(t *testing.T) {
	if testing.Short() {
		t.Skip("starts clusters")
	}
	s := settings{dirs: []string{t.TempDir()}, suite: strings.Fields("--keys 100 --accounts 10 --clients 2 --warmup 0s --for 100ms --timeout 1m")}
	var out bytes.Buffer
	if err := run(t.Context(), s, &out, io.Discard); err != nil {
		t.Fatal(err)
	}
	if text := out.String(); !strings.Contains(text, "| `sessions` |") || strings.Contains(text, "calls failed") {
		t.Error(text)
	}
}
