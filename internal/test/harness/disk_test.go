package harness

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

var (
	diskAll  = flag.Bool("diskall", false, "let every kind of file fail, instead of some at random, and fill many disks")
	diskOnly = flag.String("diskonly", "", "let only those kinds of files fail whose name contains this, 20 times each")
)

// untilSeen is how long tests wait for their load to get somewhere: to fill a file, or to have made enough calls.
const untilSeen = 2 * time.Minute

// reactionTime is how long a cluster may take to notice a fault or its end, with some elections.
func reactionTime() time.Duration {
	if testkit.Simulated() {
		return 30 * time.Second
	}
	return 2 * time.Minute // far more than a busy machine needs
}

// writePause is between two writes of one writer, and fillBytes how large those are
// that are to fill files: a crashable file in memory is copied as a whole by each
// sync, so a few large writes fill one much sooner than many small ones.
const (
	writePause = 20 * time.Millisecond
	fillBytes  = 256 << 10
)

// diskCluster is a cluster whose disks do what they are told.
type diskCluster struct {
	*Cluster
	mu     sync.Mutex
	disks  map[string]*Disk         // of the newest life of each node
	fatals map[string]*atomic.Int32 // calls of OnFatal in that life
}

func newDiskCluster(t *testing.T, cfg ClusterConfig) *diskCluster {
	d := &diskCluster{disks: map[string]*Disk{}, fatals: map[string]*atomic.Int32{}}
	tune := cfg.Tune
	cfg.Tune = func(nc *node.Config) {
		disk, fatals := NewDisk(nc.Storage.FS), new(atomic.Int32)
		nc.Storage.FS = disk
		nc.OnFatal = func(error) { fatals.Add(1) }
		d.mu.Lock()
		d.disks[nc.NodeID], d.fatals[nc.NodeID] = disk, fatals
		d.mu.Unlock()
		if tune != nil {
			tune(nc)
		}
	}
	d.Cluster = NewCluster(t, cfg)
	if err := d.Ready(testkit.Context(t)); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *diskCluster) disk(i int) *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.disks[d.peers[i].Node]
}

func (d *diskCluster) fatalCalls(i int) int32 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fatals[d.peers[i].Node].Load()
}

// keepWriting counts up in counters until stop is called: counter k through node
// k modulo the number of nodes, but for those that avoid names.
func (d *diskCluster) keepWriting(ctx context.Context, counters []*counter, avoid int) (stop func()) {
	work, cancel := context.WithCancel(ctx)
	var writers sync.WaitGroup
	for i, k := range counters {
		via := i % d.Nodes()
		if via == avoid {
			via = (via + 1) % d.Nodes()
		}
		writers.Go(func() {
			for work.Err() == nil {
				call, end := context.WithTimeout(work, time.Second)
				k.write(call, d.Client(via))
				end()
				time.Sleep(writePause)
			}
		})
	}
	return func() { cancel(); writers.Wait() }
}

func newCounters(n int) []*counter {
	counters := make([]*counter, n)
	for i := range counters {
		counters[i] = &counter{key: base.K(fmt.Sprint("counter/", i), "")}
	}
	return counters
}

func promised(counters []*counter) []uint64 {
	floors := make([]uint64, len(counters))
	for i, k := range counters {
		floors[i] = k.promised.Load()
	}
	return floors
}

// eachAdvances waits until every counter has been acknowledged anew: all shards take
// writes.
func eachAdvances(t *testing.T, what string, counters []*counter) {
	t.Helper()
	before := promised(counters)
	testkit.Eventually(t, reactionTime(), what, func() bool {
		for i, k := range counters {
			if k.promised.Load() <= before[i] {
				return false
			}
		}
		return true
	})
}

// mustHave finds through every node what was acknowledged.
func (d *diskCluster) mustHave(ctx context.Context, t *testing.T, counters []*counter) {
	t.Helper()
	if err := d.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	floors := promised(counters)
	for node := range d.Nodes() {
		for i, k := range counters {
			k.check(ctx, t, d.Client(node), floors[i])
		}
	}
}

// TestStalledDisk lets the disk of each node stand still in turn, for longer than an
// election takes: that of the leader of some shards and of a follower of others.
// Writes to all shards go on through the others meanwhile; then the node catches up.
// After that each disk is slow for a while. The history of all clients, also of those
// at the slow node, can be explained. Time is real: a storage engine that waits for the
// disk keeps a mutex, and simulated time stands still while another goroutine wants that.
func TestStalledDisk(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	rng := testkit.Rand(t)
	d := newDiskCluster(t, ClusterConfig{Nodes: 3, Shards: 4, Seed: rng.Uint64()})
	ctx := testkit.Context(t)
	rec := NewRecorder(2_000_000)
	w := Workload{Clients: 12, Keys: Keys(100), Timeout: 500 * time.Millisecond, Rand: testkit.Fork(rng)}
	work, end := context.WithCancel(ctx)
	var clients sync.WaitGroup
	clients.Go(func() { w.Run(work, rec, d.Client) })
	counters := newCounters(16) // keys of all shards
	for i := range d.Nodes() {
		stop := d.keepWriting(ctx, counters, i)
		resume := d.disk(i).Stall()
		stalled := time.Now()
		eachAdvances(t, "writes while a disk stands still", counters)
		first := time.Since(stalled)
		for time.Since(stalled) < 1500*time.Millisecond { // elections begin after 0.5 to 1 s
			eachAdvances(t, "more writes while a disk stands still", counters)
		}
		t.Logf("node %d: all shards were written %v after its disk had stopped", i, first)
		resume()
		if err := d.node(i).Ready(ctx); err != nil {
			t.Fatalf("node %d after its disk has moved again: %v", i, err)
		}
		d.disk(i).Slow(20 * time.Millisecond)
		for range 3 {
			eachAdvances(t, "writes while a disk is slow", counters)
		}
		d.disk(i).Slow(0)
		stop()
		d.mustHave(ctx, t, counters)
		if err := d.node(i).Err(); err != nil {
			t.Errorf("node %d was only slow: %v", i, err)
		}
	}
	end()
	clients.Wait()
	if err := errors.Join(d.Ready(ctx), w.ReadFinally(ctx, rec, d.Client(0))); err != nil {
		t.Fatal(err)
	}
	h := rec.History()
	t.Log(h.Stats())
	mustBeExplained(t, h)
	d.MustAgree(ctx)
}

// raftFiles is where a node keeps what its raft groups need.
const raftFiles = "/data/raft/"

type diskFault struct {
	name  string
	fault DiskFault
	fills bool // files have to be filled first, which takes long with the race detector
}

// diskFaults are what can fail of a node: each kind of file that it writes.
var diskFaults = []diskFault{
	{"raft log: log write", DiskFault{Dir: raftFiles + "log/", File: ".log"}, false},
	{"raft log: log sync", DiskFault{Dir: raftFiles + "log/", File: ".log", Sync: true}, false},
	{"raft log: table write", DiskFault{Dir: raftFiles + "log/", File: ".sst"}, true},
	{"raft log: table sync", DiskFault{Dir: raftFiles + "log/", File: ".sst", Sync: true}, true},
	{"raft log: manifest write", DiskFault{Dir: raftFiles + "log/", File: "MANIFEST"}, true},
	{"raft log: manifest sync", DiskFault{Dir: raftFiles + "log/", File: "MANIFEST", Sync: true}, true},
	{"raft: write", DiskFault{Dir: raftFiles + "host/"}, false},
	{"raft: sync", DiskFault{Dir: raftFiles + "host/", Sync: true}, false},
	{"data: table write", DiskFault{Dir: "/data/data/", File: ".sst"}, true},
	{"data: table sync", DiskFault{Dir: "/data/data/", File: ".sst", Sync: true}, true},
	{"data: manifest write", DiskFault{Dir: "/data/data/", File: "MANIFEST"}, true},
	{"data: manifest sync", DiskFault{Dir: "/data/data/", File: "MANIFEST", Sync: true}, true},
	{"data: seal write", DiskFault{Dir: "/data/SEAL"}, true},
	{"data: seal sync", DiskFault{Dir: "/data/SEAL", Sync: true}, true},
}

// TestDiskErrors lets the disk of one node of three fail, at some write or sync of
// each kind of file, or of some at random: the node fences itself and says so once,
// the others go on, and when it starts again on a disk that works, everything that
// was acknowledged is there, on every node.
func TestDiskErrors(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDiskErrors) {
		return
	}
	rng := testkit.Rand(t)
	d := newDiskCluster(t, ClusterConfig{Nodes: 3, Shards: 3, Seed: rng.Uint64(), Tune: func(cfg *node.Config) {
		cfg.Cluster.Raft.SnapshotEntries, cfg.Cluster.Raft.KeepEntries = 100, 10
		cfg.Cluster.Raft.LogBytes = 4 << 20 // so that the tables of the raft log, a quarter of it, are soon full
	}})
	counters := newCounters(9)
	some, every := rng.IntN(3), 3
	if *diskAll {
		every = 1
	}
	quick := testing.Short() || testkit.Race
	faults := diskFaults
	if *diskOnly != "" {
		faults = slices.DeleteFunc(slices.Repeat(faults, 20), func(f diskFault) bool { return !strings.Contains(f.name, *diskOnly) })
		every = 1
	}
	for at, c := range faults {
		if at%every != some%every || quick && c.fills {
			continue
		}
		c.fault.Nth = 1 + rng.IntN(5)
		c.fault.Err = syscall.EIO
		valueBytes := 1 << 10 // many entries
		if c.fills {
			valueBytes = fillBytes
		}
		d.failDisk(t, rng, c.name, c.fault, at%3, valueBytes, counters)
		if t.Failed() {
			return
		}
	}
	d.MustAgree(testkit.Context(t))
}

// failDisk makes the disk of a node fail and repairs it.
func (d *diskCluster) failDisk(t *testing.T, rng *rand.Rand, name string, fault DiskFault, victim, valueBytes int, counters []*counter) {
	t.Helper()
	ctx := testkit.Context(t)
	if err := d.Ready(ctx); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	n, disk := d.node(victim), d.disk(victim)
	stop := d.keepWriting(ctx, counters, victim)
	began := time.Now()
	disk.Fail(fault)
	d.fillUntil(ctx, t, n.Done(), valueBytes)
	t.Logf("%s, %v at the %d.: node %d is fenced after %v", name, fault.Err, fault.Nth, victim, time.Since(began).Round(time.Millisecond))
	if d.node(victim) != n || disk.Hits() == 0 {
		t.Errorf("%s: nothing has failed", name)
	}
	if err := n.Err(); !errors.Is(err, base.ErrUnavailable) || !errors.Is(err, fault.Err) {
		t.Errorf("%s: the node ended with %v", name, err)
	}
	_, err := n.Get(ctx, counters[0].key, base.ReadOptions{Stale: true, MaxStale: time.Hour})
	var e *base.Error
	if !errors.As(err, &e) || e.Outcome != base.OutcomeNotApplied {
		t.Errorf("%s: the fenced node answers a read with %v", name, err)
	}
	_, err = n.Write(ctx, base.Write{Key: counters[0].key, Value: []byte("fenced")}, base.RequestID{})
	if !errors.As(err, &e) || e.Outcome != base.OutcomeNotApplied {
		t.Errorf("%s: the fenced node answers a write with %v", name, err)
	}
	testkit.Eventually(t, reactionTime(), "OnFatal", func() bool { return d.fatalCalls(victim) == 1 })
	eachAdvances(t, name+": writes without the failed node", counters)
	stop()
	d.Crash(rng, 50*rng.IntN(3), victim)
	d.Start(victim)
	if calls := d.fatalCalls(victim); calls > 1 {
		t.Errorf("%s: OnFatal was called %d times", name, calls)
	}
	d.mustHave(ctx, t, counters)
}

// TestDiskFailsUnderASnapshot has a node that was cut off get a snapshot, and its disk fail
// while it takes that over. Entries from after the snapshot follow, which the node cannot
// apply: it has to leave them, and the process has to live on.
func TestDiskFailsUnderASnapshot(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDiskFailsUnderASnapshot) {
		return
	}
	rng := testkit.Rand(t)
	d := newDiskCluster(t, ClusterConfig{Nodes: 3, Shards: 2, Seed: rng.Uint64(), Tune: func(cfg *node.Config) {
		cfg.Cluster.Raft.SnapshotEntries, cfg.Cluster.Raft.KeepEntries = 20, 5
	}})
	ctx := testkit.Context(t)
	counters := newCounters(6)
	for victim, sync := range []bool{false, true} {
		n := d.node(victim)
		stop := d.keepWriting(ctx, counters, victim)
		d.Net.Isolate(d.Address(victim))
		for range 2 * 20 {
			eachAdvances(t, "writes without the node that is cut off", counters)
		}
		d.disk(victim).Fail(DiskFault{Dir: "/data/data/", File: ".sst", Sync: sync, Nth: 1, Err: syscall.EIO})
		d.Net.Heal()
		select {
		case <-n.Done():
		case <-time.After(reactionTime()):
			t.Fatal("the disk has failed and the node has not noticed")
		}
		for range 5 { // of which the node hears, too
			eachAdvances(t, "writes without the node that has failed", counters)
		}
		stop()
		d.Crash(rng, 0, victim)
		d.Start(victim)
		d.mustHave(ctx, t, counters)
	}
	d.MustAgree(ctx)
}

// fillUntil writes much to all shards until done is closed.
func (d *diskCluster) fillUntil(ctx context.Context, t *testing.T, done <-chan struct{}, valueBytes int) {
	t.Helper()
	work, cancel := context.WithTimeout(ctx, untilSeen)
	defer cancel()
	var writers sync.WaitGroup
	for w := range 6 {
		writers.Go(func() {
			value := bytes.Repeat([]byte{byte(w)}, valueBytes)
			for i := 0; ; i++ {
				select {
				case <-done:
					return
				case <-work.Done():
					return
				default:
				}
				call, end := context.WithTimeout(work, time.Second)
				binary.BigEndian.PutUint64(value, uint64(i))
				_, _ = d.Client(w).Put(call, base.Write{Key: base.K(fmt.Sprintf("fill/%d/%d", w, i%8), ""), Value: value})
				end()
				time.Sleep(5 * writePause)
			}
		})
	}
	writers.Wait()
	select {
	case <-done:
	default:
		t.Fatal("the disk has failed and the node has not noticed")
	}
}

// TestFullDiskEndsNoNode has no space for each kind of file that a node writes, in turn, also where a sync says so: the
// node lives, and writes again once there is room. Then it starts on a full disk and answers reads.
// Time is real: the engine of the raft log keeps a mutex while it waits for room, which would stop simulated time.
func TestFullDiskEndsNoNode(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	rng := testkit.Rand(t)
	var full atomic.Bool
	d := newDiskCluster(t, ClusterConfig{Nodes: 1, Shards: 1, Seed: rng.Uint64(), Tune: func(cfg *node.Config) {
		cfg.Cluster.Raft.SnapshotEntries, cfg.Cluster.Raft.KeepEntries, cfg.Cluster.Raft.LogBytes = 20, 5, 256<<10
		cfg.Storage.MemTableBytes, cfg.Storage.DiskReserveBytes = 1<<20, 8<<20
		disk := cfg.Storage.FS.(*Disk)
		if disk.Hold(256 << 10); full.Load() {
			disk.Limit(0)
		}
	}})
	ctx, counters := testkit.Context(t), newCounters(1)
	n, disk := d.node(0), d.disk(0)
	for at, c := range diskFaults {
		c.fault.Nth, c.fault.Err = 1, [...]error{syscall.ENOSPC, syscall.EDQUOT}[at%2]
		disk.Fail(c.fault)
		met := make(chan struct{})
		go func() {
			defer close(met)
			testkit.Eventually(t, untilSeen, c.name, func() bool { return disk.Hits() > 1 || n.Err() != nil })
		}()
		d.fillUntil(ctx, t, met, 32<<10)
		disk.Fail(DiskFault{Dir: "no file"})
		if err := n.Err(); err != nil {
			t.Fatalf("%s: the disk was only full: %v", c.name, err)
		}
		testkit.Eventually(t, reactionTime(), c.name+": writes go on", func() bool {
			call, end := context.WithTimeout(ctx, time.Second)
			defer end()
			before := counters[0].promised.Load()
			counters[0].write(call, d.Client(0))
			return counters[0].promised.Load() > before
		})
	}
	full.Store(true)
	d.Stop(0)
	d.Start(0)
	d.mustHave(ctx, t, counters)
	if _, err := d.Client(0).Put(ctx, base.Write{Key: counters[0].key}); !errors.Is(err, base.ErrNoSpace) {
		t.Errorf("write on a full disk: %v", err)
	}
	d.disk(0).Limit(1 << 40)
	testkit.Eventually(t, reactionTime(), "writes with room again", func() bool {
		_, err := d.Client(0).Put(ctx, base.Write{Key: base.K("room", "")})
		return err == nil
	})
}

// TestFullDisks gives one node of three a disk of random size that fills up. At its reserve
// it refuses writes, answers reads and leads nothing any more; the others go on. What they
// write does not fill it to the end: it lives on, and has everything soon after there is room.
func TestFullDisks(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFullDisks) {
		return
	}
	const reserve = 256 << 20
	rng := testkit.Rand(t)
	d := newDiskCluster(t, ClusterConfig{Nodes: 3, Shards: 3, Seed: rng.Uint64(), Tune: func(cfg *node.Config) {
		cfg.Storage.DiskReserveBytes = reserve
		cfg.Cluster.Raft.SnapshotEntries, cfg.Cluster.Raft.KeepEntries = 100, 10
	}})
	ctx := testkit.Context(t)
	counters := newCounters(9)
	rounds := 1
	if *diskAll {
		rounds = 20
	}
	var refused int
	for range rounds {
		victim := rng.IntN(3)
		n, disk := d.node(victim), d.disk(victim)
		stop := d.keepWriting(ctx, counters, victim)
		disk.Limit(reserve + rng.Int64N(4<<20))
		refused += d.fillThrough(ctx, t, n)
		if _, err := n.Get(ctx, counters[0].key, base.ReadOptions{}); err != nil && !errors.Is(err, base.ErrNotFound) {
			t.Errorf("a node without space does not answer reads: %v", err)
		}
		disk.Limit(reserve/4 + rng.Int64N(8<<20))
		full := make(chan struct{})
		time.AfterFunc(4*time.Second, func() { close(full) })
		d.fillUntil(ctx, t, full, fillBytes) // through the others, too
		eachAdvances(t, "writes without the node whose disk is full", counters)
		stop()
		if err := n.Err(); err != nil {
			t.Errorf("the node ended with %v; %d bytes of its disk were left", err, disk.Left())
		}
		disk.Limit(1 << 40)
		d.mustHave(ctx, t, counters)
		if t.Failed() {
			return
		}
	}
	t.Logf("%d rounds, %d writes refused for want of space", rounds, refused)
	d.MustAgree(ctx)
}

// TestFullDisksCanBeEmptied has all nodes at their reserve: they refuse to write, and let
// what is there be deleted, whichever node leads.
func TestFullDisksCanBeEmptied(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFullDisksCanBeEmptied) {
		return
	}
	const reserve = 64 << 20
	d := newDiskCluster(t, ClusterConfig{Nodes: 3, Shards: 3, Seed: testkit.Seed(t), Tune: func(cfg *node.Config) {
		cfg.Storage.DiskReserveBytes = reserve
	}})
	ctx := testkit.Context(t)
	keys := acknowledged(ctx, t, d.Client(0), "before", 12)
	for i := range 3 {
		d.disk(i).Limit(reserve - 1)
	}
	for i := range 3 {
		testkit.Eventually(t, reactionTime(), "a full disk", func() bool {
			_, err := d.Client(i).Put(ctx, base.Write{Key: keys[0], Value: []byte("more")})
			return errors.Is(err, base.ErrNoSpace)
		})
	}
	for i, key := range keys {
		if _, err := d.Client(i).Delete(ctx, key, base.Cond{}); err != nil {
			t.Errorf("on a full disk: %v", err)
		}
	}
}

var errPaid = errors.New("paid already")

// TestErrorsRestOnWhatIsDurable has a transaction find a write that is not on disk yet, and
// fail for that: no caller may learn of the write before it is durable.
func TestErrorsRestOnWhatIsDurable(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestErrorsRestOnWhatIsDurable) {
		return
	}
	disk := NewDisk(testdisk.NewCrashFS())
	ctx := testkit.Context(t)
	n, err := node.Open(ctx, node.Config{Dir: "/data", Limits: base.DefaultLimits(), Storage: storage.Config{FS: disk, DiskReserveBytes: -1}})
	if err != nil {
		t.Fatal(err)
	}
	key, seen := base.K("payment", ""), false
	find := func(tx *node.Tx) error {
		it, err := tx.Get(key)
		if seen = it.Exists(); seen {
			return errPaid
		}
		return err
	}
	resume := disk.Stall()
	var writer sync.WaitGroup
	writer.Go(func() { _, err = n.Write(ctx, base.Write{Key: key}, base.RequestID{}) })
	testkit.Eventually(t, reactionTime(), "the write to be visible", func() bool {
		call, end := context.WithTimeout(ctx, 20*time.Millisecond)
		defer end()
		if err := n.View(call, find, base.TxOptions{}); errors.Is(err, errPaid) {
			t.Error("it was told of a write that a loss of power can undo")
		}
		return seen
	})
	resume()
	writer.Wait()
	if told := n.View(ctx, find, base.TxOptions{}); err != nil || !errors.Is(told, errPaid) {
		t.Errorf("%v, %v", err, told)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}

// A repetition hears of a refusal only once no crash can take that back: its caller goes on with another request.
func TestRememberedRefusalIsDurable(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRememberedRefusalIsDurable) {
		return
	}
	disk, ctx := NewDisk(testdisk.NewCrashFS()), testkit.Context(t)
	n, err := node.Open(ctx, node.Config{
		Dir: "/data", Limits: base.DefaultLimits(), Storage: storage.Config{FS: disk, DiskReserveBytes: -1},
		Requests: node.RequestConfig{Retention: time.Hour, MaxPerShard: 100},
	})
	if err != nil {
		t.Fatal(err)
	}
	debit := base.Unbounded(-100)
	debit.Min = 0
	pay := func(id base.RequestID) error {
		call, end := context.WithTimeout(ctx, 100*time.Millisecond)
		defer end()
		_, err := n.Update(call, func(tx *node.Tx) error {
			return tx.Write(base.Write{Kind: base.WriteAdd, Key: base.K("balance", ""), Add: &debit})
		}, base.TxOptions{RequestID: id})
		return err
	}
	if err := pay(base.RequestID{1}); !errors.Is(err, base.ErrBounds) {
		t.Errorf("on a sound disk: %v", err)
	}
	resume := disk.Stall()
	for i := range 2 {
		if err := pay(base.RequestID{2}); !errors.Is(err, base.ErrIndeterminate) {
			t.Errorf("call %d while the disk stalls: %v", i, err)
		}
	}
	resume()
	if err := pay(base.RequestID{2}); !errors.Is(err, base.ErrBounds) {
		t.Errorf("afterwards: %v", err)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}

// fillThrough writes through one node until it refuses for want of space or has
// failed. Every error is a typed one.
func (d *diskCluster) fillThrough(ctx context.Context, t *testing.T, n *node.Node) (refused int) {
	t.Helper()
	value := bytes.Repeat([]byte("full"), fillBytes/8)
	deadline := time.Now().Add(untilSeen)
	for i := 0; refused < 3 && n.Err() == nil; i++ {
		if time.Now().After(deadline) {
			t.Fatal("the disk is full and writes do not fail with ErrNoSpace")
		}
		call, end := context.WithTimeout(ctx, time.Second)
		_, err := n.Write(call, base.Write{Key: base.K(fmt.Sprint("full/", i%20), ""), Value: value}, base.RequestID{})
		end()
		var e *base.Error
		switch {
		case err == nil:
		case !errors.As(err, &e):
			t.Fatalf("untyped error %v", err)
		case errors.Is(err, base.ErrNoSpace) && e.Outcome == base.OutcomeNotApplied:
			refused++
		}
	}
	return refused
}
