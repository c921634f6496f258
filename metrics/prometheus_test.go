package metrics_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
)

// gather returns the metric families by name.
func gather(t *testing.T, reg prometheus.Gatherer) map[string]*dto.MetricFamily {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	byName := map[string]*dto.MetricFamily{}
	for _, f := range families {
		byName[f.GetName()] = f
	}
	return byName
}

// value returns the number of the metric of this family that has all these
// labels, as name=value.
func value(t *testing.T, f *dto.MetricFamily, labels ...string) float64 {
	t.Helper()
	for _, m := range f.GetMetric() {
		have := map[string]bool{}
		for _, l := range m.GetLabel() {
			have[l.GetName()+"="+l.GetValue()] = true
		}
		match := true
		for _, l := range labels {
			match = match && have[l]
		}
		if match {
			return m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
		}
	}
	t.Fatalf("%s has no metric with %v", f.GetName(), labels)
	return 0
}

func nothing() (base.Stats, metrics.Parts) { return base.Stats{}, metrics.Parts{} }

func TestCollector(t *testing.T) {
	s := metrics.New(metrics.Config{Node: "n1"})
	reg := prometheus.NewPedanticRegistry()
	unregister, err := s.Register(reg, func() (base.Stats, metrics.Parts) {
		return base.Stats{InFlight: 7, Storage: base.StorageStats{WALBytes: 99, DiskBytes: 30, RaftLogBytes: 10}}, someParts()
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range []time.Duration{time.Nanosecond, time.Millisecond, 1024, time.Hour} {
		s.Observe(metrics.OpGet, d, nil)
	}
	s.Observe(metrics.OpGet, time.Second, base.ErrOverloaded)
	s.Slow(base.SlowOp{Op: "get"})
	s.Raise("disk_reserve", "low")
	s.Raise("node_silent:node2", "does not answer")
	s.Raise("replica_damaged:3", "has lost writes")

	got := gather(t, reg)
	for _, c := range []struct {
		name   string
		labels []string
		want   float64
	}{
		{"cache_operations_total", []string{"op=get", "outcome=ok", "node=n1"}, 4},
		{"cache_operations_total", []string{"op=get", "outcome=overloaded"}, 1},
		{"cache_operations_total", []string{"op=put", "outcome=ok"}, 0},
		{"cache_operation_duration_seconds", []string{"op=get"}, 5},
		{"cache_slow_operations_total", nil, 1},
		{"cache_operations_total", []string{"op=put", "outcome=unavailable"}, 0}, // or its first failure would be none to rate
		{"cache_alert_active", []string{"alert=disk_reserve", "subject="}, 1},
		{"cache_alert_active", []string{"alert=node_silent:node2", "subject=node2"}, 1},
		{"cache_alert_active", []string{"alert=replica_damaged", "subject=3"}, 1},
		{"cache_storage_disk_bytes", nil, 30},
		{"cache_storage_raft_log_bytes", nil, 10},
		{"cache_build_info", []string{"version=v1.2.3", "format=4"}, 1},
		{"cache_up_reads", nil, 1},
		{"cache_up_writes", nil, 0},
		{"cache_raft_has_leader", []string{"shard=29"}, 1},
		{"cache_raft_is_leader", []string{"shard=29"}, 0},
		{"cache_raft_applied_index", []string{"shard=29"}, 1029},
		{"cache_write_stage_seconds", []string{"stage=quorum"}, 1},
		{"cache_disk_sync_duration_seconds", []string{"file=wal"}, 1},
		{"cache_peer_round_trip_seconds", []string{"peer=node2"}, 0.25},
		{"cache_clock_offset_seconds", []string{"peer=node2"}, -0.5},
		{"cache_nodes", []string{"state=failed"}, 1},
		{"cache_repair_steps_total", []string{"result=made"}, 8},
		{"cache_certificate_expiry_timestamp_seconds", nil, 1700000000},
		{"cache_in_flight_writes", []string{"node=n1"}, 7},
		{"cache_storage_wal_bytes", nil, 99},
	} {
		if v := value(t, got[c.name], c.labels...); v != c.want {
			t.Errorf("%s%v = %v, want %v", c.name, c.labels, v, c.want)
		}
	}
	checkHistogram(t, got["cache_operation_duration_seconds"])
	unregister()
	if left := gather(t, reg); len(left) != 0 {
		t.Errorf("%d families left after unregister", len(left))
	}
}

// someParts has a value for every metric of a node with 30 shards and two peers.
func someParts() metrics.Parts {
	var timer base.Timer
	timer.Observe(time.Millisecond)
	t := timer.Read()
	p := metrics.Parts{
		Build: base.BuildInfo{Version: "v1.2.3", Revision: "abc", DataFormat: 4}, Reads: true, LeaderChanges: 3,
		Stages: map[string]base.Timings{"queue": t, "forward": t, "quorum": t, "apply": t}, Barrier: t,
		Syncs:      map[string]base.Timings{"wal": t, "data": t, "raftlog": t},
		Peers:      []metrics.PeerPart{{Node: "node2", RoundTrip: 250 * time.Millisecond, Ahead: -500 * time.Millisecond}, {Node: "node3"}},
		Nodes:      map[string]int{"active": 2, "joining": 0, "draining": 0, "failed": 1},
		Repairs:    map[string]int64{"made": 8, "refused": 0, "failed": 0},
		CertExpiry: time.Unix(1700000000, 0),
	}
	for i := range 30 {
		p.Shards = append(p.Shards, metrics.ShardPart{Shard: i, HasLeader: true, Applied: uint64(1000 + i)})
	}
	return p
}

// TestSeries counts what a node with 30 shards shows when all has happened that can, but for watches, and again
// what it shows when little has. The scan cache adds three series once it is used, and request IDs add one.
func TestSeries(t *testing.T) {
	s := metrics.New(metrics.Config{Node: "n1"})
	reg := prometheus.NewPedanticRegistry()
	var stats base.Stats
	if _, err := s.Register(reg, func() (base.Stats, metrics.Parts) { return stats, someParts() }); err != nil {
		t.Fatal(err)
	}
	count := func() (series int) {
		for _, f := range gather(t, reg) {
			for _, m := range f.GetMetric() {
				if h := m.GetHistogram(); h != nil {
					series += len(h.GetBucket()) + 3 // +Inf, sum and count
				} else {
					series++
				}
			}
		}
		return series
	}
	few := count()
	errs := []error{base.ErrUnauthenticated, base.ErrPermission, base.ErrConflict, base.ErrInvalid, base.ErrTooLarge, base.ErrNotFound, base.ErrVersionMismatch}
	for _, op := range []metrics.Op{metrics.OpGet, metrics.OpPut, metrics.OpUpdate, metrics.OpRangeScan, metrics.OpMultiPut} {
		for _, err := range errs {
			s.Observe(op, time.Millisecond, err)
		}
	}
	many := count()
	t.Logf("%d series, %d after many kinds of errors", few, many)
	if many > 700 {
		t.Errorf("%d series of a node with 30 shards, want at most 700", many)
	}
	stats.Storage.ScanCacheMisses = 1
	if added := count() - many; added != 3 {
		t.Errorf("the scan cache adds %d series, want 3", added)
	}
	stats.RequestBytes = 1
	if added := count() - many - 3; added != 1 {
		t.Errorf("request IDs add %d series, want 1", added)
	}
}

// checkHistogram wants the buckets of "get" to rise and to hold what
// TestCollector observed.
func checkHistogram(t *testing.T, f *dto.MetricFamily) {
	t.Helper()
	for _, m := range f.GetMetric() {
		if !strings.Contains(m.String(), `"get"`) {
			continue
		}
		last := uint64(0)
		for i, b := range m.GetHistogram().GetBucket() {
			if b.GetCumulativeCount() < last {
				t.Errorf("bucket %d falls", i)
			}
			last = b.GetCumulativeCount()
			if i == 0 && last != 2 { // 1 ns and exactly 1024 ns
				t.Errorf("first bucket le=%v holds %d, want 2", b.GetUpperBound(), last)
			}
		}
		if last != 4 { // not the hour
			t.Errorf("buckets hold %d, want 4", last)
		}
		return
	}
	t.Error("no histogram of get")
}

func TestRegisterTwoNodes(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	one, two, twin := metrics.New(metrics.Config{Node: "1"}), metrics.New(metrics.Config{Node: "2"}), metrics.New(metrics.Config{Node: "1"})
	un1, err := one.Register(reg, nothing)
	if err != nil {
		t.Fatal(err)
	}
	un2, err := two.Register(reg, nothing)
	if err != nil {
		t.Fatalf("a second node in one registry: %v", err)
	}
	if _, err := twin.Register(reg, nothing); !errors.Is(err, base.ErrInvalid) {
		t.Fatalf("a second node of one name: %v", err)
	}
	two.Observe(metrics.OpPut, time.Second, nil)
	ops := gather(t, reg)["cache_operations_total"]
	if value(t, ops, "node=1", "op=put", "outcome=ok") != 0 || value(t, ops, "node=2", "op=put", "outcome=ok") != 1 {
		t.Error("the two nodes are mixed up")
	}
	un1()
	if un3, err := twin.Register(reg, nothing); err != nil {
		t.Errorf("the name is not free after unregister: %v", err)
	} else {
		un3()
	}
	un2()
	if un, err := one.Register(nil, nothing); err != nil {
		t.Error(err)
	} else {
		un()
	}
}

// A program may add labels to all of its metrics, also ones that the cache has itself. Two caches can share them.
func TestRegistererWithLabels(t *testing.T) {
	all := prometheus.NewPedanticRegistry()
	reg := prometheus.WrapRegistererWith(prometheus.Labels{"node": "host7", "version": "1.4", "service": "payments"}, all)
	for _, node := range []string{"1", "2"} {
		s := metrics.New(metrics.Config{Node: node})
		unregister, err := s.Register(reg, func() (base.Stats, metrics.Parts) { return base.Stats{}, someParts() })
		if err != nil {
			t.Fatal(err)
		}
		defer unregister()
		s.Observe(metrics.OpPut, time.Second, nil)
	}
	got := gather(t, all)
	for _, node := range []string{"1", "2"} {
		if value(t, got["cache_operations_total"], "node=host7", "cache_node="+node, "service=payments", "op=put", "outcome=ok") != 1 {
			t.Errorf("node %s: %v", node, got["cache_operations_total"])
		}
	}
	value(t, got["cache_build_info"], "version=1.4", "cache_version=v1.2.3")
	for name := range got {
		if strings.HasPrefix(name, "cache_has_label") {
			t.Errorf("%s is collected", name)
		}
	}
}
