package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/examples/resp"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
	"github.com/distributedcache/cache/metrics"
)

// libraryCollector returns the library's collector in a state in which every metric has a series.
func libraryCollector() prometheus.Collector {
	set := metrics.New(metrics.Config{Node: "a"})
	set.Raise("slow_disk", "")
	return metrics.NewCollector(set, func() (base.Stats, metrics.Parts) {
		return base.Stats{RequestBytes: 1, Storage: base.StorageStats{ScanCacheMisses: 1}}, metrics.Parts{
			Shards: []metrics.ShardPart{{}}, Peers: []metrics.PeerPart{{Node: "b"}}, CertExpiry: time.Now(), Watched: true, ZoneDependent: 1, RegroupWaits: 1,
			Stages: map[string]base.Timings{"queue": {}}, Syncs: map[string]base.Timings{"wal": {}},
			Nodes: map[string]int{"active": 1}, Repairs: map[string]int64{"made": 0}, Eviction: []base.EvictionStatus{{}},
			Transient: true, WithoutReplicas: 1,
			Archive: &metrics.ArchivePart{}, LeaseReads: map[string]uint64{"hit": 0},
		}
	})
}

// exported returns the type and labels of each metric of the library and the server, as the reference writes them.
func exported(t *testing.T) map[string]string {
	t.Helper()
	c, err := cache.Open(cache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	in := instruments.New()
	in.Observe("/healthz", "GET", 200, time.Millisecond)
	in.ObserveBudget(memory.NewBudget(memory.DefaultBytes))
	in.Registry.MustRegister(libraryCollector())
	redis, err := resp.New(c, resp.Options{Registerer: in.Registry})
	if err != nil {
		t.Fatal(err)
	}
	defer redis.Shutdown(t.Context())
	families, err := in.Registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for _, family := range families {
		if !strings.HasPrefix(family.GetName(), "cache_") {
			continue
		}
		var labels []string
		for _, label := range family.GetMetric()[0].GetLabel() {
			if label.GetName() != "node" {
				labels = append(labels, "`"+label.GetName()+"`")
			}
		}
		all[family.GetName()] = strings.TrimSpace(fmt.Sprintf("%s | %s", strings.ToLower(family.GetType().String()), strings.Join(labels, ", ")))
	}
	return all
}

func TestMetricsReference(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	want, known := exported(t), described{}
	known.MustRegister(libraryCollector())
	for name := range known {
		if want[name] == "" {
			t.Errorf("%s has no series; extend libraryCollector", name)
		}
	}
	var documented []string
	for _, row := range regexp.MustCompile("(?m)^\\| `(cache_\\w+)` \\| (\\w+ \\|[^|]*)\\| \\S.* \\|$").FindAllStringSubmatch(string(page), -1) {
		name, got := row[1], strings.TrimSpace(row[2])
		if got != want[name] || slices.Contains(documented, name) {
			t.Errorf("%s must be listed once as %q, not as %q", name, want[name], got)
		}
		documented = append(documented, name)
	}
	for name, row := range want {
		if !slices.Contains(documented, name) {
			t.Errorf("the reference lacks this row: | `%s` | %s | meaning |", name, row)
		}
	}
	for _, op := range metrics.New(metrics.Config{}).Ops() {
		if !strings.Contains(string(page), "`"+op.Op+"`") {
			t.Errorf("the reference lacks the operation %s", op.Op)
		}
	}
}
