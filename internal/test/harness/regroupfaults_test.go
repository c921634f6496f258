package harness

import (
	"context"
	"flag"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var regroupFaults = flag.Int("regroupfaults", 4, "how many times a node, its disk or its network fails under load while shards get other groups")

// smallDisks is a cluster under load whose disks can be full.
type smallDisks struct {
	*directories
	mu    sync.Mutex       // protects disks
	disks map[string]*Disk // by node
}

// regroupReserve is the space on its disk below which a node takes no writes.
const regroupReserve = 64 << 20

func newSmallDisks(t *testing.T, tune func(*node.Config)) *smallDisks {
	t.Helper()
	r := &smallDisks{disks: map[string]*Disk{}}
	r.directories = newDirectories(t, func(cfg *node.Config) {
		disk := NewDisk(cfg.Storage.FS)
		cfg.Storage.FS, cfg.Storage.DiskReserveBytes = disk, regroupReserve
		tune(cfg)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.disks[cfg.NodeID] = disk
	})
	return r
}

func (r *smallDisks) disk(i int) *Disk {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.disks[r.peers[i].Node]
}

// TestRegroupFaults has a fault strike at a random moment of a regrouping, under load. Whichever node ran
// the regrouping, the shards get their groups in the end; the history can be explained, no money is lost,
// and the replicas agree.
func TestRegroupFaults(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestRegroupFaults) {
		return
	}
	r := newSmallDisks(t, func(*node.Config) {})
	stop := r.load()
	defer stop()
	groups := 1
	for range *regroupFaults {
		groups = 1 + (groups+r.rng.IntN(2))%3 // another number than before
		r.strike(groups)
		if t.Failed() {
			return
		}
	}
	r.explain(stop, *regroupFaults)
}

// strike begins to divide the shards into so many groups, has something fail, and waits for the end.
func (r *smallDisks) strike(groups int) {
	victim := r.rng.IntN(3)
	var older testdisk.CrashFS
	faults := []struct {
		name string
		do   func()
	}{
		{"killed", func() { r.Crash(r.rng, 50*r.rng.IntN(3), victim); r.pause(); r.Start(victim) }},
		{"cut off", func() { r.Net.Isolate(r.Address(victim)); r.pause(); r.Net.Heal() }},
		{"full disk", func() {
			disk := r.disk(victim)
			disk.Limit(regroupReserve - 1)
			r.pause()
			disk.Limit(1 << 40)
		}},
		{"older copy", func() { r.Crash(r.rng, 0, victim); r.members[victim].disk = older; r.Start(victim) }},
	}
	fault := faults[r.rng.IntN(len(faults))]
	r.done[fault.name]++
	if fault.name == "older copy" { // the cluster detects only copies from before the last boot number
		older = r.copyOf(victim)
		r.Stop(victim)
		r.Start(victim)
		r.whole("a restart")
	}
	call, cancel := context.WithTimeout(r.ctx, settlePatience)
	defer cancel()
	began := time.Now()
	by := r.rng.IntN(3)
	var asked sync.WaitGroup
	asked.Go(func() {
		if by != victim {
			_ = r.node(by).Regroup(call, groups) // what counts is the number below
		}
	})
	delay := time.Duration(r.rng.Int64N(int64(400 * time.Millisecond)))
	time.Sleep(delay)
	struck := now()
	fault.do()
	r.whole(fault.name)
	if err := r.node(0).Regroup(call, groups); err != nil {
		r.t.Errorf("%s: %v", fault.name, err)
	}
	asked.Wait()
	r.t.Logf("%d groups, node %d %s at %d, after %v: regrouped after %v", groups, victim, fault.name, struck, delay.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
}

// pause lasts as long as a fault.
func (r *smallDisks) pause() { time.Sleep(time.Duration(r.rng.Int64N(int64(2 * time.Second)))) }
