package harness

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var (
	directoryFaults = flag.Int("directories", 1, "how many times data directories are put back, copied, cut or lost under load")
	directoryOnly   = flag.String("directoriesonly", "", "only the faults whose names contain this")
)

// directoryCall bounds the calls of clients while directories fail: some nodes are cut off.
const directoryCall = 500 * time.Millisecond

// directories is a cluster of three nodes whose data directories fail under load, and a
// fourth machine, for copies.
type directories struct {
	*Cluster
	t        *testing.T
	ctx      context.Context
	rng      *rand.Rand
	workload Workload
	rec      *Recorder
	bank     *Bank
	follow   followers
	counters []*counter
	done     map[string]int
}

// copyMachine is the index of the fourth machine.
const copyMachine = 3

// TestDirectoriesFail has data directories put back to an older copy, started twice, cut,
// lost, and removed from the cluster, while clients use it. The history can be explained, no
// money is lost, and the replicas agree. In the end two of three disks are gone, and the last
// one has all that was acknowledged.
func TestDirectoriesFail(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDirectoriesFail) {
		return
	}
	d := newDirectories(t, func(*node.Config) {})
	stop := d.load()
	defer stop()
	for range *directoryFaults {
		d.next()
		if t.Failed() {
			return
		}
	}
	d.explain(stop, *directoryFaults)
	d.recoverAll()
}

// explain ends the load once there was enough, and checks what clients have seen.
func (d *directories) explain(stop func(), faults int) {
	d.t.Helper()
	testkit.Eventually(d.t, untilSeen, "enough transfers, and a sum", d.bank.shown)
	stop()
	d.check(0)
	h := d.rec.History()
	mustBeExplained(d.t, h)
	d.MustAgree(d.ctx)
	d.t.Logf("%v; %v; %d faults (%v)", h.Stats(), d.bank.Stats(), faults, d.done)
}

// next does what has been done least so far.
func (d *directories) next() {
	type fault struct {
		name string
		do   func()
	}
	faults := slices.DeleteFunc([]fault{
		{"older copy", d.putBack}, {"started twice", d.startTwice}, {"log truncated", d.truncateLog}, {"removed", d.removeOne}, {"last disk", d.loseTwo},
	}, func(f fault) bool { return !strings.Contains(f.name, *directoryOnly) })
	d.rng.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	least := faults[0]
	for _, f := range faults {
		if d.done[f.name] < d.done[least.name] {
			least = f
		}
	}
	d.done[least.name]++
	began := time.Now()
	least.do()
	took := time.Since(began)
	d.whole(least.name)
	d.t.Logf("%s: %v, whole after %v", least.name, took.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
}

// whole waits until every shard has all its replicas again.
func (d *directories) whole(what string) {
	d.t.Helper()
	why := ""
	defer func() {
		if d.t.Failed() {
			d.t.Logf("%s: %s", what, why)
		}
	}()
	testkit.Eventually(d.t, settlePatience, what+": all replicas", func() bool {
		why = d.missing()
		return why == ""
	})
}

func newDirectories(t *testing.T, tune func(*node.Config)) *directories {
	t.Helper()
	rng := testkit.Rand(t)
	d := &directories{t: t, ctx: testkit.Context(t), rng: testkit.Fork(rng), done: map[string]int{}, counters: newCounters(9)}
	d.Cluster = NewCluster(t, ClusterConfig{Nodes: 3, Spare: 2, Shards: 3, Seed: rng.Uint64(), Tune: func(cfg *node.Config) {
		cfg.Cluster.Raft.SnapshotEntries, cfg.Cluster.Raft.KeepEntries = 500, 50
		tune(cfg)
	}})
	if err := d.Ready(d.ctx); err != nil {
		t.Fatal(err)
	}
	callers, tellers := 8, 6
	if testkit.Race {
		callers, tellers = 3, 2
	}
	d.rec = NewRecorder(1_000_000)
	d.workload = Workload{Clients: callers, Keys: Keys(100), Timeout: directoryCall, Rand: testkit.Fork(rng)}
	d.bank = &Bank{
		Cluster: d.Cluster, Accounts: 50, Balance: 100, Tellers: tellers, Auditors: 1, AtLeast: 10, Timeout: directoryCall, Rand: testkit.Fork(rng),
	}
	if err := d.bank.Open(d.ctx); err != nil {
		t.Fatal(err)
	}
	return d
}

// load has clients use the cluster until stop is called.
func (d *directories) load() (stop func()) {
	work, end := context.WithCancel(d.ctx)
	var clients sync.WaitGroup
	clients.Go(func() { d.workload.Run(work, d.rec, d.VariedClient) })
	clients.Go(func() { d.bank.Run(work) })
	d.follow = newFollowers(d.t, d.Cluster, d.rng, accountsIn(), base.All())
	d.follow[0].Total = d.bank.Accounts * d.bank.Balance
	for _, f := range d.follow { // which a recovery from the last disk makes necessary
		f.MayReset = true
	}
	d.follow.start(work, &clients)
	for i, k := range d.counters {
		clients.Go(func() {
			for n := i; work.Err() == nil; n++ {
				call, cancel := context.WithTimeout(work, directoryCall)
				k.write(call, d.Client(n))
				cancel()
				time.Sleep(writePause)
			}
		})
	}
	return func() { end(); clients.Wait() }
}

// check reads, without load, all that clients have been told, through one node.
func (d *directories) check(i int) {
	d.t.Helper()
	if err := errors.Join(d.Ready(d.ctx), d.workload.ReadFinally(d.ctx, d.rec, d.Client(i)), d.bank.Check(d.ctx)); err != nil {
		d.t.Error(err)
	}
	for _, k := range d.counters {
		k.check(d.ctx, d.t, d.Client(i), k.promised.Load())
	}
	d.follow.check(d.ctx)
}

// missing says what the cluster lacks.
func (d *directories) missing() string {
	shards, err := d.node(0).Shards(d.ctx)
	if err != nil {
		return err.Error()
	}
	for _, s := range shards {
		if len(s.Replicas) != 3 || s.State != "serving" || s.Missing > 0 { // a damaged replica is listed until it is replaced
			return fmt.Sprintf("%+v", s)
		}
	}
	for i := range 3 {
		if n := d.node(i); n.Err() != nil || !n.Current() {
			return fmt.Sprintf("node %d is behind: %v", i, n.Err())
		}
		if check, err := d.node(i).CanStop(d.ctx, d.peers[i].Node); err != nil || !check.OK { // also for the catalog
			return fmt.Sprintf("node %d is needed: %+v, %v", i, check, err)
		}
	}
	return ""
}

// halt ends a node, in good order or by a loss of power.
func (d *directories) halt(i int) {
	if d.rng.IntN(2) == 0 {
		d.Stop(i)
		return
	}
	d.Crash(d.rng, 50*d.rng.IntN(3), i)
}

// clone returns a copy of a disk.
func (d *directories) clone(disk testdisk.CrashFS) testdisk.CrashFS {
	return disk.Crash(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: testkit.Fork(d.rng)})
}

// copyOf returns a copy of the disk of a node, which may run.
func (d *directories) copyOf(i int) testdisk.CrashFS {
	return d.members[i].disk.Crash(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * d.rng.IntN(3), RNG: testkit.Fork(d.rng)})
}

// putBack puts the directory of a node back to a copy from before its last start. In the
// worst case only that node and one that lacks the newest writes can see one another then:
// they are a majority, and must not lead anything.
func (d *directories) putBack() {
	order := d.rng.Perm(3)
	victim, behind, other := order[0], order[1], order[2]
	running, worst := d.rng.IntN(2) == 0, d.rng.IntN(2) == 0
	d.t.Logf("older copy, taken while node %d ran: %v; others cut off: %v", victim, running, worst)
	var older testdisk.CrashFS
	if running {
		older = d.copyOf(victim)
	}
	d.Stop(victim)
	if !running {
		older = d.copyOf(victim)
	}
	d.Start(victim)
	if err := d.Ready(d.ctx); err != nil {
		d.t.Fatal(err)
	}
	if _, err := d.node(behind).Nodes(d.ctx); err != nil { // it knows of the start
		d.t.Fatal(err)
	}
	if worst {
		d.Net.Isolate(d.Address(behind))
	}
	eachAdvances(d.t, "writes that the older copy lacks", d.counters)
	d.Crash(d.rng, 0, victim)
	d.members[victim].disk = older
	if worst {
		d.Net.Isolate(d.Address(other))
		wait, cancel := context.WithTimeout(d.ctx, time.Second)
		defer cancel()
		err := d.open(wait, victim)
		if err == nil {
			<-wait.Done() // in which clients use it
		}
		d.t.Logf("an older copy that is needed: %v", err)
		d.Net.Heal()
	}
	d.Start(victim)
}

// startTwice starts the directory of a node on two machines: while the node runs, or both at
// once. Only one may go on.
func (d *directories) startTwice() {
	victim := d.rng.IntN(3)
	atOnce := d.rng.IntN(2) == 0
	if atOnce {
		d.halt(victim)
	}
	d.peers[copyMachine].Node = d.peers[victim].Node
	d.members[copyMachine].disk = d.copyOf(victim)
	if atOnce {
		d.startBoth(victim)
		return
	}
	if err := d.open(d.ctx, copyMachine); !errors.Is(err, base.ErrInUse) {
		d.t.Errorf("a copy of the directory of a node that runs: %v", err)
	}
	if err := d.node(victim).Err(); err != nil {
		d.t.Errorf("the node that ran first: %v", err)
	}
}

// startBoth starts a directory and its copy at once, waits until one of them has ended, and
// goes on with the other.
func (d *directories) startBoth(victim int) {
	both := []int{victim, copyMachine}
	ended := make([]error, len(both))
	var starting sync.WaitGroup
	for i, machine := range both {
		starting.Go(func() { ended[i] = d.open(d.ctx, machine) })
	}
	starting.Wait()
	testkit.Eventually(d.t, settlePatience, "the end of one of two nodes with the same directory", func() bool {
		for i, machine := range both {
			if l := d.members[machine].instance.Load(); l != nil {
				ended[i] = l.Err()
			}
		}
		return errors.Join(ended...) != nil
	})
	d.t.Logf("started at once on two machines: %v; %v", ended[0], ended[1])
	for _, err := range ended {
		if err != nil && !errors.Is(err, base.ErrInUse) {
			d.t.Errorf("one of two nodes with the same directory: %v", err)
		}
	}
	d.Crash(d.rng, 100, both...)
	if ended[0] != nil && ended[1] == nil {
		d.members[victim].disk = d.members[copyMachine].disk
	}
	d.Start(victim)
}

// removeOne removes a node that is down, which then comes back with what it had: it must not
// serve. With an empty directory it may.
func (d *directories) removeOne() {
	victim := d.rng.IntN(3)
	d.halt(victim)
	var err error
	testkit.Eventually(d.t, settlePatience, "the removal of a node", func() bool {
		err = d.node((victim+1)%3).Remove(d.ctx, d.peers[victim].Node, true)
		return err == nil
	})
	eachAdvances(d.t, "writes without the node", d.counters)
	if err := d.open(d.ctx, victim); !errors.Is(err, base.ErrRemoved) {
		d.t.Errorf("a node that was removed comes back: %v", err)
	}
	d.Stop(victim)
	d.empty(victim)
}

// empty starts a node that is down with an empty disk.
func (d *directories) empty(i int) {
	d.members[i].disk, d.members[i].later = testdisk.NewCrashFS(), true
	d.Start(i)
}
