package history

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache"
)

var start = time.Date(2031, 1, 2, 3, 0, 0, 0, time.UTC)

func report(node string, uptime time.Duration, ops ...cache.OpStats) cache.NodeReport {
	return cache.NodeReport{Node: node, Stats: cache.Stats{Uptime: uptime, Ops: ops}}
}

func TestClusterCountsKeysOfEachNode(t *testing.T) {
	var c Cluster
	batches := cache.OpStats{Op: "multiput", Count: 120, Keys: 120_000}
	oldRelease := cache.OpStats{Op: "get", Count: 660, Errors: 60} // without Keys
	c.Add(start, []cache.NodeReport{report("a", time.Hour), report("b", time.Hour)})
	c.Add(start.Add(time.Second), nil) // too soon
	c.Add(start.Add(Every), []cache.NodeReport{report("a", time.Hour+Every, batches), report("b", time.Hour+Every, oldRelease)})
	c.Add(start.Add(2*Every), []cache.NodeReport{report("a", 30*time.Second, batches), {Node: "b", Error: "no response"}})

	want := [][]Load{
		{{Node: "a", KeysWritten: 2000}, {Node: "b", KeysRead: 10, Errors: 1}},
		{{Node: "a", KeysWritten: 4000}}, // a has restarted, and b is down
	}
	got := c.Since(start.Add(2*Every), time.Hour)
	if !slices.EqualFunc(got, want, func(s ClusterSample, nodes []Load) bool { return slices.Equal(s.Nodes, nodes) }) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := c.Since(start.Add(2*Every), time.Second); len(got) != 1 {
		t.Errorf("the last second has %d samples", len(got))
	}
}

func TestClusterMergesAndDropsOldSamples(t *testing.T) {
	var c Cluster
	var now time.Time
	const end, spikeAt = 26 * time.Hour, 25*time.Hour + 10*time.Second
	for passed := time.Duration(0); passed <= end; {
		r := report("a", passed, cache.OpStats{Op: "update", Keys: 7 * int64(passed.Seconds())})
		if passed == spikeAt {
			r.Stats.Storage.SyncP99 = time.Second
		}
		now = start.Add(passed)
		c.Add(now, []cache.NodeReport{r})
		if passed < 25*time.Hour {
			passed += 5 * Every
		} else { // a console is open
			passed += 5 * time.Second
		}
	}
	if n, want := len(c.intervals), 23*12+45+15*12; n > want+2 || now.Sub(c.intervals[0].At) > ClusterRetention {
		t.Errorf("%d samples from %v on are kept, want about %d", n, c.intervals[0].At, want)
	}
	day := c.Since(now, 48*time.Hour)
	if len(day) > maxPoints+1 || len(day) < maxPoints/2 {
		t.Errorf("a day has %d samples", len(day))
	}
	for _, s := range day {
		if math.Abs(s.Nodes[0].KeysWritten-7) > 1e-6 {
			t.Fatalf("merging changed the rate: %+v", s)
		}
	}
	if !slices.ContainsFunc(day, func(s ClusterSample) bool { return s.Nodes[0].SyncP99 == time.Second }) {
		t.Error("merging lost the latency spike")
	}
}

func TestPeersWithoutReplicasAreOneSeries(t *testing.T) {
	var c Cluster
	for minute := range 2 {
		uptime, puts := time.Duration(1+minute)*Every, cache.OpStats{Op: "put", Count: int64(minute) * 60}
		reports := []cache.NodeReport{report("a", uptime), report("p1", uptime, puts), report("p2", uptime, puts)}
		reports[1].NoReplicas, reports[2].NoReplicas = true, true
		c.Add(start.Add(uptime), reports)
	}
	got := c.Since(start.Add(2*Every), time.Hour)
	if want := []Load{{Node: "a"}, {Node: withoutReplicas, KeysWritten: 2}}; len(got) != 1 || !slices.Equal(got[0].Nodes, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
