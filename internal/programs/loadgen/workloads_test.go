package loadgen

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestPresets(t *testing.T) {
	for _, p := range allPresets() {
		var want mix
		if err := want.Set(p.mix); err != nil {
			t.Fatalf("%s: %v", p.name, err)
		}
		c, err := parseRun([]string{"--workload", p.name}, io.Discard)
		if err != nil || !slices.Equal(c.work.Mix, want) || c.work.Distribution != p.distribution {
			t.Errorf("%s: %+v, %v", p.name, c.work, err)
		}
	}
	if c, err := parseRun(strings.Fields("--workload ycsb-a --dist uniform"), io.Discard); err != nil || c.work.Distribution != distUniform {
		t.Errorf("--dist did not override the workload: %q, %v", c.work.Distribution, err)
	}
}

func TestLatestPrefersTheNewestKey(t *testing.T) {
	random, latest := testkit.Rand(t), newRecent(100)
	latest.add(777)
	picks := map[int]int{}
	for range 10_000 {
		picks[latest.pick(random)]++
	}
	if picks[777] <= picks[99] || picks[99] <= picks[50] || picks[0] != 0 {
		t.Errorf("newest %d, second %d, middle %d, dropped %d", picks[777], picks[99], picks[50], picks[0])
	}
}

// Every workload runs without errors on an aged store, leaves the queues empty and keeps the total of the accounts.
func TestWorkloadsOnAnAgedStore(t *testing.T) {
	ctx := t.Context()
	store, err := cache.Open(cache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	s, err := parseSuite(strings.Fields("--keys 100 --accounts 10"), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	s.work.Aged = true
	counted := &countingStore{Store: store}
	if err := newTarget(counted, &s.work).preload(ctx, &task{OutOf: 1}); err != nil {
		t.Fatal(err)
	}
	if counted.writes != 1+agePasses {
		t.Errorf("the first key was written %d times, want %d", counted.writes, 1+agePasses)
	}
	const calls = 100
	for _, p := range s.presets {
		w := p.applyTo(s.work)
		c := newClient(newTarget(store, &w), 1)
		for range calls {
			if o := c.next(); c.call(ctx, o) != nil {
				t.Fatalf("%s: %s failed", p.name, o)
			}
		}
	}
	for job, err := range store.RangeScan(ctx, cache.PrimaryPrefix(queuePrefix)) {
		t.Errorf("job %v was left behind: %v", job.Key, err)
	}
	if item, err := store.Get(ctx, counterKey()); err != nil || string(item.Value) != "100" {
		t.Errorf("counter is %q after %d updates: %v", item.Value, calls, err)
	}
	if err := checkPayments(ctx, store, 10); err != nil {
		t.Error(err)
	}
	if _, _, err := store.Add(ctx, shopOf(0), 1); err != nil {
		t.Fatal(err)
	}
	if err := checkPayments(ctx, store, 10); !errors.Is(err, errWrongSum) {
		t.Errorf("created money went unnoticed: %v", err)
	}
}

// countingStore counts the batches that start with the first key.
type countingStore struct {
	cache.Store
	writes int
}

func (s *countingStore) MultiPut(ctx context.Context, ops []cache.Op, opts ...cache.TxOption) ([]cache.Result, error) {
	if first, err := cache.DescribeOps(ops[0]); err == nil && first[0].Key == keyOf(0) {
		s.writes++
	}
	return s.Store.MultiPut(ctx, ops, opts...)
}

func TestWorkloadsTable(t *testing.T) {
	r := newResult()
	r.add(runs{Nodes: 1, Workload: "queue"}, repeat{All: outcome{Name: "all", PerSecond: 1234567, Latency: latency{P99: 1.234}}})
	r.add(runs{System: "etcd", Nodes: 3, Aged: true, Workload: "ycsb-a"}, repeat{All: outcome{Name: "all", PerSecond: 512, Errors: map[string]*failure{"timeout": {2, "late"}}}})
	var out bytes.Buffer
	r.printWorkloads(&out)
	for _, want := range []string{
		"| Workload | 1 node | etcd, 3 nodes, aged |", "| `queue` | 1,230,000 | - |", "| `ycsb-a` | - | 512 |", "| `queue` | 1.23 | - |",
		"ycsb-a on etcd, 3 nodes, aged: 2 calls failed as timeout, such as: late",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("missing %q in\n%s", want, out.String())
		}
	}
}

func TestTPCCCommand(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	text, r := loadgen(t, strings.Fields("--workload tpcc --warehouses 2 --keys 200 --clients 4 --warmup 0s --for 1s")...)
	if run := r.Runs[0].Repeats[0]; run.All.Count == 0 || run.All.Failed > 0 || !strings.Contains(text, "not tpmC") {
		t.Error(text)
	}
}

func TestWorkloadsCommand(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	text, r := loadgen(t, strings.Fields("workloads --nodes 1 --only ycsb-d,payments-hot2 --keys 100 --accounts 10 --clients 4 --warmup 0s --for 200ms")...)
	if len(r.Runs) != 4 || r.find("1 node, aged", "payments-hot2") == nil || strings.Contains(text, "calls failed") {
		t.Errorf("%d runs:\n%s", len(r.Runs), text)
	}
}
