package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/alerting"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/storage"
)

// slowDisk is a disk on which operations of some kinds take long, on files whose names end so.
type slowDisk struct {
	ext   string
	kinds []errorfs.OpKind
	took  atomic.Int64 // a time.Duration; 0: the disk is fast
}

// MaybeError implements errorfs.Injector.
func (d *slowDisk) MaybeError(op errorfs.Op) error {
	if took := time.Duration(d.took.Load()); took > 0 && slices.Contains(d.kinds, op.Kind) && strings.HasSuffix(op.Path, d.ext) {
		time.Sleep(took)
	}
	return nil
}

// String implements errorfs.Injector.
func (d *slowDisk) String() string { return "a slow disk" }

// writers has so many callers write over all keys in turn, until stop is called. The disk must be slow, or no time would pass.
func writers(t *testing.T, n *Node, many, keys, bytes int) (stop func()) {
	ctx, cancel := context.WithCancel(testkit.Context(t))
	var all sync.WaitGroup
	var next atomic.Int64
	value := strings.Repeat("v", bytes)
	for range many {
		all.Go(func() {
			for ctx.Err() == nil {
				key := numbered(int(next.Add(1)) % keys)
				w := base.Write{Key: key, Value: []byte(value), KeepTTL: true} // which has to be read first
				if _, err := n.Write(ctx, w, base.RequestID{}); err != nil && ctx.Err() == nil {
					t.Errorf("write: %v", err)
					return
				}
			}
		})
	}
	return func() { cancel(); all.Wait() }
}

func numbered(i int) base.Key { return base.K(fmt.Sprint("k", i/100), fmt.Sprint(i%100)) }

// Writers whose syncs follow one another keep the disk busy, and nothing is wrong with that.
func TestBusyNodeIsHealthy(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestBusyNodeIsHealthy) {
		return
	}
	disk := &slowDisk{ext: ".log", kinds: []errorfs.OpKind{errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo}}
	disk.took.Store(int64(20 * time.Millisecond))
	cfg := testConfig(testdisk.Faulty(vfs.NewMem(), disk), storage.Synced)
	cfg.Alerts.For = 10 * time.Second
	n := openTest(t, cfg)
	defer writers(t, n, 64, 1000, 10)()
	time.Sleep(30 * time.Second)
	if alerts := n.metrics.Alerts(); len(alerts) > 0 {
		t.Errorf("alerts of a healthy node: %+v", alerts)
	}
}

// A log that cannot apply writes as fast as they come is named, and the disk is not; and the other way around.
func TestAlertOfTheLimit(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestAlertOfTheLimit) {
		return
	}
	alone := func(disk storage.FS) Config { return testConfig(disk, storage.Volatile) }
	member := func(disk storage.FS) Config { return memberConfig(t, newNet(t), disk, "a:1") }
	for _, c := range []struct {
		name, want, message, other string
		config                     func(storage.FS) Config
		disk                       *slowDisk
		took                       time.Duration
		bytes                      int // of a value
	}{
		{"what writes replace is read slowly", "apply_busy", "; use larger batches", "slow_disk", alone,
			&slowDisk{ext: ".sst", kinds: []errorfs.OpKind{errorfs.OpFileReadAt}}, 20 * time.Millisecond, 10},
		{"the same in a cluster", "apply_busy", "cachectl regroup 4", "slow_disk", member,
			&slowDisk{ext: ".sst", kinds: []errorfs.OpKind{errorfs.OpFileReadAt}}, 20 * time.Millisecond, 10},
		{"flushes lag behind", "slow_disk", "compactions are falling behind", "apply_busy", alone,
			&slowDisk{ext: ".sst", kinds: []errorfs.OpKind{errorfs.OpFileWrite}}, 200 * time.Millisecond, 10_000},
	} {
		testkit.Part(t, c.name, func(t *testing.T) {
			n := withOldData(t, c.config(testdisk.Faulty(vfs.NewMem(), c.disk)))
			c.disk.took.Store(int64(c.took))
			stop := writers(t, n, 16, oldKeys, c.bytes)
			testkit.Eventually(t, time.Hour, "the alert "+c.want, func() bool { return n.alerted(c.want) })
			alerts := n.metrics.Alerts()
			if !slices.ContainsFunc(alerts, func(a base.Alert) bool { return a.Name == c.want && strings.Contains(a.Message, c.message) }) || n.alerted(c.other) {
				t.Errorf("%+v", alerts)
			}
			stop()
			c.disk.took.Store(0)
			testkit.Eventually(t, time.Hour, "its end", func() bool { return !n.alerted(c.want) })
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// oldKeys is the number of keys of withOldData: more than the writers of a test get to.
const oldKeys = 30_000

// withOldData opens a node with keys that are in no cache.
func withOldData(t *testing.T, cfg Config) *Node {
	cfg.Storage.BlockCacheBytes, cfg.Storage.ReadCacheBytes = 1, -1
	n, ctx := openTest(t, cfg), testkit.Context(t)
	const batch = 500
	for i := 0; i < oldKeys; i += batch {
		var writes []base.Write
		for j := range batch {
			writes = append(writes, put(numbered(i+j), "v"))
		}
		if _, err := n.MultiWrite(ctx, writes, base.TxOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := n.store.Flush(ctx); err != nil {
		t.Fatal(err)
	}
	return n
}

// A node that joins gets its data at the bandwidth that was set, which takes minutes. For the alerts of the node that sends
// them, time passes ten times as fast.
func TestAlertOfSlowCopies(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestAlertOfSlowCopies) {
		return
	}
	net, rng := newNet(t), testkit.Rand(t)
	config := func(addr string, peers ...string) Config {
		cfg := memberConfig(t, net, vfs.NewMem(), addr, peers...)
		cfg.Cluster.Raft.SnapshotBytesPerSecond, cfg.Cluster.Replication = 16<<10, 2
		cfg.Cluster.Raft.SnapshotEntries, cfg.Cluster.Raft.KeepEntries = 10, 1 // so that the log does not have all data
		return cfg
	}
	first := openUnwatched(t, config("a:1"))
	for i := range 50 {
		mustWrite(t, first, base.Write{Key: numbered(i), Value: testkit.Bytes(rng, 100_000)})
	}
	second := openTest(t, config("b:1", "a:1"))
	now, seen := time.Now(), &clusterTracker{}
	watch := alerting.New(first.cfg.Alerts, first.metrics, now)
	look := func() bool {
		now = now.Add(10 * time.Second)
		watch.Evaluate(now, first.sample(1, seen))
		return first.alerted("copies_slow")
	}
	began := time.Now()
	for !look() {
		if time.Since(began) > 10*time.Minute {
			t.Fatalf("no alert; the sample is %+v", first.sample(1, seen))
		}
		time.Sleep(time.Second)
	}
	if i := slices.IndexFunc(first.metrics.Alerts(), func(a base.Alert) bool {
		return strings.Contains(a.Message, "6 of 6 shards") && strings.Contains(a.Message, "the bottleneck is SnapshotBytesPerSec")
	}); i < 0 {
		t.Errorf("%+v", first.metrics.Alerts())
	}
	if d, err := second.Diagnose(testkit.Context(t)); err != nil || len(d.Problems) != 1 || d.Problems[0].Name != "copies_slow" {
		t.Errorf("the diagnosis is %+v, %v", d, err)
	}
	for look() {
		if time.Since(began) > time.Hour {
			t.Fatalf("the alert does not end; the sample is %+v", first.sample(1, seen))
		}
		time.Sleep(time.Second)
	}
	if took := time.Since(began); took < 4*time.Minute {
		t.Errorf("the alert has ended after %v, before all was copied", took)
	}
}

// While a node of a cluster has goroutines left that could apply writes, more groups are what helps.
func TestMoreGroups(t *testing.T) {
	if testkit.Simulate(t, TestMoreGroups) {
		return
	}
	n := openTest(t, memberConfig(t, newNet(t), vfs.NewMem(), "a:1"))
	more := n.member.cluster.MoreGroups()
	if more != 4 {
		t.Fatalf("%d groups would help", more)
	}
	if err := n.Regroup(testkit.Context(t), more); err != nil {
		t.Fatal(err)
	}
	if more := n.member.cluster.MoreGroups(); more != 0 {
		t.Errorf("%d groups would help, though each goroutine has one", more)
	}
}

func TestApplyTime(t *testing.T) {
	var a applyTime
	a.add(metrics.Work{Apply: []time.Duration{5, 0}})
	if got := a.add(metrics.Work{Apply: []time.Duration{6, 7}, Store: metrics.DiskWork{Stalled: 3}}); got != 5+7-3 {
		t.Error(got)
	}
}
