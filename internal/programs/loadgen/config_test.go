package loadgen

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestBadFlags(t *testing.T) {
	for _, test := range []struct{ args, want string }{
		{"--mix fly=1", `unknown operation "fly"`},
		{"--mix get=-1", "non-negative"},
		{"--mix get=NaN", "non-negative"},
		{"--mix get=x", "non-negative"},
		{"--mix get=0,put=0", "add up to 0"},
		{"--mix ,", "unknown operation"},
		{"--clients 0", "--clients is 0"},
		{"--clients -3", "--clients is -3"},
		{"--nodes 0", "--nodes is 0"},
		{"--topology solo --nodes 3", "solo runs one node"},
		{"--workload ycsb-z", `unknown workload "ycsb-z"`},
		{"--workload queue --mix get", "either --workload or --mix"},
		{"workloads --only queue,", `unknown workload ""`},
		{"workloads --mix get", "mix"},
		{"--topology moon", `one of ["solo"`},
		{"--dist normal", "--dist"},
		{"--keys 0", "--keys is 0"},
		{"--keys 99 --mix scan", "at least 100"},
		{"--value-bytes -1", "--value-bytes"},
		{"--accounts 1", "--accounts"},
		{"--beside flood", "--beside"},
		{"--beside rebalance", "requires a cluster"},
		{"--rate -1", "--rate"},
		{"--rate NaN", "--rate"},
		{"--arrivals late", "--arrivals"},
		{"--relaxed --topology processes", "requires --topology solo"},
		{"scale --relaxed", "relaxed"},
		{"--shards 0", "--shards"},
		{"--rf 0", "--rf"},
		{"--for 0s", "--for"},
		{"--warmup -1s", "--warmup"},
		{"--timeout 0s", "--timeout"},
		{"--repeat 0", "--repeat"},
		{"--no-such-flag", "no-such-flag"},
		{"x --for 1s", `unknown command "x"`},
		{"--for 1s x", `unexpected arguments ["x"]`},
		{"--clients 0 --keys 0", "--keys is 0"}, // all faults at once
		{"compare one", "two files"},
		{"scale --nodes 0", "not a node count"},
		{"scale --nodes 1,x", "not a node count"},
		{"scale --cpu 1000", "--cpu is 1e+03"},
		{"scale --cpu 0", "--cpu is 0"},
	} {
		var stdout, stderr bytes.Buffer
		if code := run(strings.Fields(test.args), &stdout, &stderr); code != exitUsage || !strings.Contains(stderr.String(), test.want) {
			t.Errorf("%s: exit code %d, want %d and %q: %s", test.args, code, exitUsage, test.want, stderr.String())
		}
	}
}

func TestHelp(t *testing.T) {
	for _, args := range [][]string{{"--help"}, {"workloads", "--help"}, {"scale", "--help"}, {"compare", "--help"}} {
		var stdout, stderr bytes.Buffer
		if code := run(args, &stdout, &stderr); code != exitFine || stderr.Len() == 0 {
			t.Errorf("%v: exit code %d, %s", args, code, stderr.String())
		}
	}
}

func TestDefaults(t *testing.T) {
	for _, test := range []struct {
		args           string
		nodes, clients int
	}{
		{"", 1, defaultClients},
		{"--topology processes", 3, defaultClients},
		{"--topology processes --nodes 5 --rate 10", 5, defaultOpenClients},
		{"--rate 10 --clients 7", 1, 7},
		{"--nodes 6 --workload payments-hot", 6, defaultClients},
	} {
		c, err := parseRun(strings.Fields(test.args), io.Discard)
		if err != nil || c.nodes != test.nodes || c.work.Clients != test.clients {
			t.Errorf("%q: %d nodes, %d clients: %v", test.args, c.nodes, c.work.Clients, err)
		}
	}
}

func TestMix(t *testing.T) {
	var m mix
	if err := m.Set(" get=1, put=0.5,cas=0 ,transfer"); err != nil {
		t.Fatal(err)
	}
	if m.String() != "get=1,put=0.5,cas=0,transfer=1" || m.has(opCAS, opScan) || !m.has(opPut) {
		t.Errorf("it is %q", m.String())
	}
	r := testkit.Rand(t)
	counts := map[string]int{}
	const draws = 100_000
	for range draws {
		counts[m.pick(r.Float64())]++
	}
	for o, want := range map[string]float64{opGet: 0.4, opPut: 0.2, opTransfer: 0.4} {
		if got := float64(counts[o]) / draws; !near(got, want, draws) {
			t.Errorf("%s: %v, want %v", o, got, want)
		}
	}
	if len(counts) != 3 {
		t.Errorf("what weighs nothing was done: %v", counts)
	}
	if m.pick(0) != opGet || m.pick(1) != opTransfer { // 1 by rounding only
		t.Error("the ends")
	}
}

// The work is the same for each node, whatever their number.
func TestStepsOfScale(t *testing.T) {
	c, err := parseScale(strings.Fields("--nodes 3,1,3 --keys 10 --rate 5 --accounts 4"), io.Discard)
	if err != nil || !slices.Equal(c.steps, []int{1, 3}) {
		t.Fatalf("%v: %v", c.steps, err)
	}
	if step := c.forNodes(3); step.work.Keys != 30 || step.work.Rate != 15 || step.work.Accounts != 12 || step.nodes != 3 {
		t.Errorf("the work is not the same for each node: %+v", step.work)
	}
}
