package loadgen

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// Where control groups can be made it measures, else it says that it cannot.
// Either way it leaves nothing behind.
func TestScale(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "scale.json")
	dir, err := os.MkdirTemp(memoryDir, "scale-")
	if err != nil {
		dir = t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	var stdout, stderr bytes.Buffer
	code := run(strings.Fields("scale --nodes 1,2 --shards 2 --for 200ms --warmup 100ms --clients 2 --keys 100 --dir "+dir+" --json "+file), &stdout, &stderr)
	for _, pattern := range []string{"/sys/fs/cgroup/loadgen-*", "/sys/fs/cgroup/*/loadgen-*", "/sys/fs/cgroup/*/*/loadgen-*", dir + "/*"} {
		left, err := filepath.Glob(pattern)
		for _, name := range left {
			if strings.HasSuffix(name, strconv.Itoa(os.Getpid())) || strings.HasPrefix(name, dir) {
				t.Errorf("it left %s behind: %v", name, err)
			}
		}
	}
	if code == exitFailed && strings.Contains(stderr.String(), "control groups") {
		t.Skip(stderr.String())
	}
	if code != exitFine {
		t.Fatalf("exit code %d: %s\n%s", code, stderr.String(), stdout.String())
	}
	for _, want := range []string{"is limited to", "1 to 2 nodes, of linear", "Quota used", "| get, routed |", "| put, unrouted |"} {
		if !strings.Contains(stdout.String(), want) {
			t.Errorf("no %q in\n%s", want, stdout.String())
		}
	}
	r, err := readResult(file)
	if err != nil || len(r.Runs) != 8 || r.Runs[4].Nodes != 2 {
		t.Fatalf("%+v: %v", r, err)
	}
	for i := range r.Runs {
		rep := &r.Runs[i].Repeats[0]
		if rep.All.Count == 0 || len(rep.Processes) != r.Runs[i].Nodes {
			t.Errorf("%d nodes: %d calls, %+v", r.Runs[i].Nodes, rep.All.Count, rep.Processes)
		}
	}
}

func TestLinear(t *testing.T) {
	r := &result{}
	for n, rate := range map[int]float64{1: 100, 3: 270, 10: 800} {
		r.Runs = append(r.Runs, runs{Nodes: n, Repeats: []repeat{{All: outcome{Name: "all", PerSecond: rate}}}})
	}
	for i := range r.Runs {
		s := &r.Runs[i]
		want := map[int][2]string{1: {"1.000", "-"}, 3: {"0.900", "1.000"}, 10: {"0.800", "0.889"}}[s.Nodes]
		if got := [2]string{r.linear(1, s), r.linear(3, s)}; got != want {
			t.Errorf("%d nodes: %v, want %v", s.Nodes, got, want)
		}
	}
}

// With repeats a part of linear growth has its interval.
func TestLinearInterval(t *testing.T) {
	r := &result{}
	for n, rates := range map[int][]float64{1: {100, 100}, 3: {270, 300}} {
		run := runs{Nodes: n}
		for _, rate := range rates {
			run.Repeats = append(run.Repeats, repeat{All: outcome{Name: "all", PerSecond: rate}})
		}
		r.Runs = append(r.Runs, run)
	}
	for i := range r.Runs {
		s := &r.Runs[i]
		want := map[int]string{1: "1.000", 3: "0.949 (0.486..1.853)"}[s.Nodes] // t(0.975, 1) = 12.7
		if got := r.linear(1, s); got != want {
			t.Errorf("%d nodes: %s, want %s", s.Nodes, got, want)
		}
	}
}

func TestScaleRows(t *testing.T) {
	for args, want := range map[string]string{
		"":                          "get, routed; get, unrouted; put, routed; put, unrouted",
		"--mix put":                 "put, routed; put, unrouted",
		"--dist local":              "get, routed; put, routed",
		"--mix transfer":            "transfer, unrouted",
		"--mix get,put --dist zipf": "get=1,put=1, unrouted, zipf",
		"--workload queue":          "queue",
	} {
		c, err := parseScale(strings.Fields("--nodes 1 "+args), io.Discard)
		var names []string
		for _, row := range c.rows {
			names = append(names, row.name)
		}
		if got := strings.Join(names, "; "); err != nil || got != want {
			t.Errorf("%q: %s, want %s: %v", args, got, want, err)
		}
	}
}

// Each row's ratio is relative to its own rate on three nodes. The last measurement is missing, as after an interrupt.
func TestScaleTable(t *testing.T) {
	r := &result{}
	for _, m := range []struct {
		nodes int
		row   string
		rate  float64
	}{{1, "a", 9000}, {1, "b", 500}, {3, "a", 3000}, {3, "b", 600}, {3, "c", 1}, {10, "a", 7000}, {10, "b", 1000}} {
		r.add(runs{Workload: m.row, Nodes: m.nodes}, repeat{All: outcome{Name: "all", PerSecond: m.rate}})
	}
	var out bytes.Buffer
	r.printScale(&out, 0.18)
	const want = `| Operation | 1 node | 3 nodes | 10 nodes | 3 to 10 nodes, of linear |
|---|--:|--:|--:|--:|
| a | 9,000 | 3,000 | 7,000 | 0.700 |
| b | 500 | 600 | 1,000 | 0.500 |
| c | - | 1 | - | - |
`
	if !strings.Contains(out.String(), want) {
		t.Error(out.String())
	}
}

// Cluster sizes take turns, and each cluster serves all rows.
func TestRunsTakeTurns(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	c, err := parseScale(strings.Fields("--nodes 1,2 --mix put --for 100ms --warmup 0s --keys 10 --clients 1 --shards 1 --repeat 2"), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	c.dir, c.topology = t.TempDir(), topologySolo // nodes that know nothing of one another start faster
	var progress bytes.Buffer
	r, err := c.measure(t.Context(), nil, &progress)
	if err != nil || len(r.Runs) != 4 || len(r.Runs[0].Repeats) != 2 || len(r.Runs[3].Repeats) != 2 || r.Runs[3].Nodes != 2 {
		t.Fatalf("%d configurations: %v", len(r.Runs), err)
	}
	const want = "repeat 1 of 2: 1 node\nrepeat 1 of 2: 2 nodes\nrepeat 2 of 2: 1 node\nrepeat 2 of 2: 2 nodes\n"
	if progress.String() != want {
		t.Errorf("%s", progress.String())
	}
}
