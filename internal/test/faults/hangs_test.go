package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/alerting"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestHangOfALeader lets the disk of the only leader hang. Time is real: see testdisk.HangKind.
func TestHangOfALeader(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	seed := testkit.Seed(t)
	for _, kind := range []testdisk.HangKind{testdisk.HangReads, testdisk.HangFlushes, testdisk.HangAll} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, new(injector), seed)
			defer w.close()
			hung := w.foundThree()
			hung.hang.Begin(kind, w.rng)
			for range 10 { // more than the memtables hold
				w.put("cold", 300)
			}
			w.awaitWithdrawal(hung)
			w.do("a backup", backupCall(w).run)
			w.grantAndRevoke()
			w.mustServeOn(hung)
			w.addNode(w.victim.name)
			w.do("drain", func(ctx context.Context, n *node.Node) error {
				return n.Drain(ctx, hung.name, false, func(base.Progress) {})
			})
			w.audit()
		})
	}
}

// Reads that return, but late, stop the writes of a leader as well. Time is real here too.
func TestHangOfEachRead(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	w := newWorld(t, new(injector), testkit.Seed(t))
	defer w.close()
	slow := w.foundThree()
	slow.hang.Begin(testdisk.HangEachRead, w.rng)
	update := func() { // of keys that are in files only
		w.put("cold", 100)
		w.do("flush", func(ctx context.Context, _ *node.Node) error { return slow.Flush(ctx) })
	}
	w.await("the alert", func() bool {
		update()
		alerts, _ := slow.Alerts(t.Context())
		return slices.ContainsFunc(alerts, func(a base.Alert) bool { return a.Name == "slow_node:disk" })
	})
	w.await("another leader", func() bool { return w.infoOf(slow).Leaders == 0 })
	w.total() // whose check reads all blocks, one after the other
	w.do("a backup", backupCall(w).run)
	w.audit()
}

// foundThree starts three nodes with one raft group, and with data in files. It returns the leader, which is not the victim.
func (w *world) foundThree() (leader *machine) {
	w.victim.clustered = true
	w.start()
	w.addNode(w.victim.name)
	w.addNode(w.victim.name)
	w.settle()
	w.put("cold", 300)
	all := w.all()
	w.do("the leader", func(ctx context.Context, n *node.Node) error {
		return errors.Join(n.TransferLeader(ctx, 0, w.victim.name), n.Flush(ctx))
	})
	leader, w.victim, w.others = w.victim, all[0], all[1:]
	return leader
}

// infoOf returns a node as the victim describes it.
func (w *world) infoOf(m *machine) (info base.NodeInfo) {
	w.do("nodes", func(ctx context.Context, n *node.Node) error {
		nodes, err := n.Nodes(ctx)
		if i := slices.IndexFunc(nodes, func(info base.NodeInfo) bool { return info.ID == m.name }); i >= 0 {
			info = nodes[i]
		}
		return err
	})
	return info
}

// await is testkit.Eventually for a condition that takes requests to all nodes.
func (w *world) await(what string, holds func() bool) {
	w.t.Helper()
	testkit.Eventually(w.t, 2*time.Minute, what, func() bool { time.Sleep(time.Second); return holds() })
}

// awaitWithdrawal waits until a node counts as failed, and the diagnosis names its disk as the cause.
func (w *world) awaitWithdrawal(m *machine) {
	w.t.Helper()
	w.await("a failed node", func() bool { return w.infoOf(m).State == "failed" })
	w.await("the diagnosis", func() bool {
		found, _ := w.victim.Diagnose(w.t.Context())
		return len(found.Problems) > 0 && found.Problems[0].Name == alerting.DiskHangs && found.Problems[0].Node == m.name
	})
	if health, err := m.Health(w.t.Context()); err != nil || health.OK {
		w.t.Errorf("wrong health: %+v, %v", health, err)
	}
}

// mustServeOn makes each kind of call about data on a machine.
func (w *world) mustServeOn(m *machine) {
	defer func(before *machine) { w.victim = before }(w.victim)
	w.victim = m
	for _, name := range []string{"batch", "update", "get", "scan", "view", "watch"} {
		stuck := time.AfterFunc(2*callTimeout, func() {
			w.t.Errorf("wrong delay: %s waits for the disk", name)
			m.hang.End()
		})
		func() {
			defer stuck.Stop()
			w.do(name, clusterCalls[name](w).run)
		}()
	}
	w.audit()
}

// A node whose disk hangs is replaced like a dead one, and takes part again when the disk answers.
func TestHangOutlastsTheGrace(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	onACluster(t, testkit.Seed(t), func(w *world) {
		w.shortenGrace()
		hung := w.anyOther()
		w.beginHang(hung)
		w.await("new replicas", func() bool { return w.infoOf(hung).Shards == 0 })
		w.do("regroup", regroupCall(w).run)
		w.mustServeOn(hung)
		hung.hang.End()
		w.await("a node that leads again", func() bool { return w.infoOf(hung).Leaders > 0 && hung.Current() })
		w.mustServeOn(hung)
	})
}

func (w *world) shortenGrace() {
	w.do("grace", func(ctx context.Context, n *node.Node) error {
		_, err := n.ChangeSettings(ctx, base.ClusterSettings{DeadNodeGrace: 20 * time.Second})
		return err
	})
}

// beginHang lets the disk of a machine hang in simulated time, and waits for the withdrawal of its node.
func (w *world) beginHang(m *machine) {
	kind := testdisk.SomeHang(w.rng)
	w.t.Logf("the disk of %s hangs: %s", m.name, kind)
	w.do("flush", func(ctx context.Context, _ *node.Node) error { return m.Flush(ctx) })
	m.hang.Begin(kind, w.rng)
	for range 6 { // which reads, writes and flushes on all nodes
		w.do("an update", updateCall(w).run)
	}
	m.closing.Go(func() { _ = m.Flush(w.t.Context()) })
	w.awaitWithdrawal(m)
}

// Nodes that all hang, or that have the only copies, serve as far as their disks let them.
func TestHangOfNodesThatAreNeeded(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	for _, copies := range []int{1, 3} {
		t.Run(fmt.Sprint(copies), func(t *testing.T) {
			onACluster(t, testkit.Seed(t), func(w *world) {
				w.do("copies", func(ctx context.Context, n *node.Node) error {
					_, err := n.ChangeSettings(ctx, base.ClusterSettings{ReplicationFactor: copies})
					return err
				})
				time.Sleep(patience)
				for _, m := range w.all() {
					m.hang.Begin(testdisk.HangFreeSpace, w.rng)
					time.Sleep(time.Duration(w.rng.Int64N(int64(patience))))
					w.mustServeOn(m)
				}
				time.Sleep(patience)
				w.do("a backup", backupCall(w).run)
				for _, m := range w.all() {
					w.mustServeOn(m)
				}
			})
		})
	}
}

// Nodes that have withdrawn may still vote, so raft would agree to remove a majority of them. No group gives up such copies.
func TestHangOfAMajorityCostsNoCopy(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	onACluster(t, testkit.Seed(t), func(w *world) {
		w.shortenGrace()
		for _, m := range w.others[w.rng.IntN(2):] {
			m.hang.Begin(testdisk.HangFreeSpace, w.rng)
		}
		time.Sleep(90 * time.Second)
		w.mustServeOn(w.victim)
		shards, err := w.victim.Shards(w.t.Context())
		if err != nil || slices.ContainsFunc(shards, func(s base.ShardInfo) bool { return len(s.Replicas) < 3 }) {
			w.t.Errorf("wrong replicas: %+v, %v", shards, err)
		}
		w.heal()
	})
}

// A watch that has begun before a hang goes on, on every other node.
func TestHangUnderWatches(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	onACluster(t, testkit.Seed(t), func(w *world) {
		ctx, cancel := context.WithCancel(w.t.Context())
		var watches sync.WaitGroup
		hung, seen := w.anyOther(), map[*machine]map[base.Key]string{}
		defer func() { cancel(); hung.hang.End(); watches.Wait() }()
		for _, m := range slices.DeleteFunc(w.all(), func(m *machine) bool { return m == hung }) {
			values := map[base.Key]string{}
			seen[m] = values
			watches.Go(func() {
				for e, err := range m.Watch(ctx, base.All(), base.ReadOptions{Snapshot: true}) {
					if err == nil && e.Kind == base.EventPut {
						values[e.Item.Key] = string(e.Item.Value)
					}
				}
			})
		}
		time.Sleep(time.Second)
		w.beginHang(hung)
		w.do("a batch", batchCall(w).run)
		time.Sleep(patience)
		synctest.Wait()
		for m, values := range seen {
			if !maps.Equal(values, w.values) {
				w.t.Errorf("wrong data in the watch on %s", m.name)
			}
		}
	})
}

// Close does not wait for ever. The directory stays locked until the disk answers, and then has all data.
func TestHangAtClose(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestHangAtClose) {
		return
	}
	w := newWorld(t, new(injector), testkit.Seed(t))
	defer w.close()
	w.start()
	w.put("account", 3)
	m := w.victim
	m.hang.Begin(testdisk.HangFreeSpace, w.rng)
	for _, want := range []bool{true, false} { // a busy disk takes no node from its callers
		time.Sleep(40 * time.Second)
		if health, _ := m.Health(t.Context()); health.OK != want || len(health.Problems) != 1 {
			t.Errorf("wrong health: %+v", health)
		}
	}
	if err := m.Close(); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("wrong result of Close: %v", err)
	}
	_ = m.endpoint.Close()
	if err := w.open(t.Context(), m); !errors.Is(err, base.ErrInUse) {
		t.Errorf("wrong result of Open: %v", err)
	}
	m.hang.End()
	time.Sleep(time.Second)
	w.audit()
}

// Nor does Open wait for ever, whether the disk hangs before the directory is locked or afterwards.
func TestHangAtOpen(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestHangAtOpen) {
		return
	}
	w := newWorld(t, new(injector), testkit.Seed(t))
	defer w.close()
	for _, kind := range []testdisk.HangKind{testdisk.HangAll, testdisk.HangFreeSpace} {
		w.put("account", 3)
		w.crash(w.victim)
		w.victim.hang.Begin(kind, w.rng)
		stuck := time.AfterFunc(time.Minute, w.victim.hang.End)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		err := w.open(ctx, w.victim)
		if cancel(); !stuck.Stop() || !errors.Is(err, base.ErrUnavailable) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("wrong or late result of Open: %v", err)
		}
		w.victim.hang.End()
		time.Sleep(time.Second)
		w.audit()
	}
}
