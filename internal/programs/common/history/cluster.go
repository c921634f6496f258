package history

import (
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache"
)

// ClusterRetention is the maximum time for which samples of the whole cluster are kept.
const ClusterRetention = 24 * time.Hour

const (
	minInterval = 4 * time.Second  // between two samples, however many consoles are open
	fineFor     = 15 * time.Minute // older samples are merged into one per minute
	maxPoints   = 240              // Since merges samples to return about this many at most
)

// withoutReplicas stands for all nodes without replicas, which are many and keep changing. No node ID has a space.
const withoutReplicas = "peers without replicas"

// Load is the activity of one node since the previous sample. Rates are per second.
type Load struct {
	Node        string        `json:"node"`
	KeysRead    float64       `json:"keys_read"`
	KeysWritten float64       `json:"keys_written"`
	Errors      float64       `json:"errors"`
	InFlight    int64         `json:"in_flight"`   // the maximum, if samples were merged
	SyncP99     time.Duration `json:"sync_p99_ns"` // likewise
	DiskBytes   int64         `json:"disk_bytes"`
}

// ClusterSample is the load of the nodes that responded.
type ClusterSample struct {
	At    time.Time `json:"at"`
	Nodes []Load    `json:"nodes"`
}

// interval is a sample and the time that it covers.
type interval struct {
	ClusterSample
	seconds float64
}

// counters are the totals of a node since its start.
type counters struct {
	uptime                time.Duration
	read, written, errors int64
}

func countersOf(stats *cache.Stats) counters {
	c := counters{uptime: stats.Uptime}
	for _, op := range stats.Ops {
		c.errors += op.Errors
		switch op.Op {
		case "get": // counted without Keys, which nodes of older releases do not report
			c.read += op.Count - op.Errors
		case "put", "delete":
			c.written += op.Count - op.Errors
		case "multiget", "rangescan", "view":
			c.read += op.Keys
		case "multiput", "update":
			c.written += op.Keys
		}
	}
	return c
}

// Cluster holds the recent load of all nodes, as seen by one server. It keeps the samples of a node
// that has gone down. The zero value is empty, and its methods are safe for concurrent use.
type Cluster struct {
	mu        sync.Mutex // protects the rest
	intervals []interval // oldest first
	lastAt    time.Time
	last      map[string]counters // of the nodes that responded at lastAt
}

// Due reports whether enough time has passed for another sample.
func (c *Cluster) Due(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Sub(c.lastAt) >= minInterval
}

// Add records a sample if one is due. Rates need two reports, so a node appears from its second one.
func (c *Cluster) Add(now time.Time, reports []cache.NodeReport) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.lastAt) < minInterval {
		return
	}
	next := interval{ClusterSample{At: now.UTC().Truncate(time.Second), Nodes: []Load{}}, now.Sub(c.lastAt).Seconds()}
	current := make(map[string]counters, len(reports))
	var peers []Load
	for i := range reports {
		r := &reports[i]
		if r.Error != "" {
			continue
		}
		after := countersOf(&r.Stats)
		current[r.Node] = after
		switch before, known := c.last[r.Node]; {
		case known && r.NoReplicas:
			peers = append(peers, loadOf(r, before, after))
		case known:
			next.Nodes = append(next.Nodes, loadOf(r, before, after))
		}
	}
	if len(peers) > 0 {
		next.Nodes = append(next.Nodes, sumOfPeers(peers))
	}
	if c.last != nil {
		c.intervals = append(c.intervals, next)
	}
	c.last, c.lastAt = current, now
	kept, fine := c.after(now.Add(-ClusterRetention)), c.after(now.Add(-fineFor))
	c.intervals = append(mergeBy(c.intervals[kept:fine], Every), c.intervals[fine:]...)
}

// loadOf measures time by the node's uptime, so a report that arrives late does not distort the rates.
func loadOf(r *cache.NodeReport, before, after counters) Load {
	if after.uptime < before.uptime {
		before = counters{} // the node has restarted
	}
	seconds := max(after.uptime-before.uptime, time.Second).Seconds()
	rate := func(n int64) float64 { return float64(max(n, 0)) / seconds }
	return Load{
		Node: r.Node, KeysRead: rate(after.read - before.read), KeysWritten: rate(after.written - before.written), Errors: rate(after.errors - before.errors),
		InFlight: r.Stats.InFlight, SyncP99: r.Stats.Storage.SyncP99, DiskBytes: r.Stats.Storage.DiskBytes,
	}
}

// sumOfPeers adds up the loads of nodes without replicas, which have no disk.
func sumOfPeers(peers []Load) Load {
	sum := Load{Node: withoutReplicas}
	for _, p := range peers {
		sum.KeysRead += p.KeysRead
		sum.KeysWritten += p.KeysWritten
		sum.Errors += p.Errors
		sum.InFlight += p.InFlight
	}
	return sum
}

// after returns the index of the first sample after t, or the number of samples. The caller holds mu.
func (c *Cluster) after(t time.Time) int {
	if i := slices.IndexFunc(c.intervals, func(v interval) bool { return v.At.After(t) }); i >= 0 {
		return i
	}
	return len(c.intervals)
}

// Since returns the samples of the period that ends now, oldest first. The caller must not modify their Nodes.
func (c *Cluster) Since(now time.Time, period time.Duration) []ClusterSample {
	c.mu.Lock()
	defer c.mu.Unlock()
	intervals := c.intervals[c.after(now.Add(-period)):]
	if len(intervals) > maxPoints {
		intervals = mergeBy(intervals, now.Sub(intervals[0].At)/maxPoints)
	}
	samples := make([]ClusterSample, len(intervals))
	for i := range intervals {
		samples[i] = intervals[i].ClusterSample
	}
	return samples
}

// mergeBy returns a new slice with at most one sample per step.
func mergeBy(intervals []interval, step time.Duration) []interval {
	var merged []interval
	for _, next := range intervals {
		if last := len(merged) - 1; last >= 0 && merged[last].At.Truncate(step).Equal(next.At.Truncate(step)) {
			merged[last] = merge(merged[last], next)
		} else {
			merged = append(merged, next)
		}
	}
	return merged
}

// merge averages the rates of two consecutive samples and keeps their peaks. It has the nodes of the later one.
func merge(a, b interval) interval {
	mean := func(x, y float64) float64 { return (x*a.seconds + y*b.seconds) / (a.seconds + b.seconds) }
	nodes := slices.Clone(b.Nodes)
	for i := range nodes {
		n := &nodes[i]
		if j := slices.IndexFunc(a.Nodes, func(l Load) bool { return l.Node == n.Node }); j >= 0 {
			old := a.Nodes[j]
			n.KeysRead, n.KeysWritten, n.Errors = mean(old.KeysRead, n.KeysRead), mean(old.KeysWritten, n.KeysWritten), mean(old.Errors, n.Errors)
			n.InFlight, n.SyncP99 = max(old.InFlight, n.InFlight), max(old.SyncP99, n.SyncP99)
		}
	}
	return interval{ClusterSample{b.At, nodes}, a.seconds + b.seconds}
}
