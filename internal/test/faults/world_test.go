package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

const (
	// callTimeout bounds each call, and maxAttempts their repetitions.
	callTimeout, maxAttempts = 30 * time.Second, 4
	// settleTime is longer than a write of unknown outcome can be under way.
	settleTime = 7 * time.Second
	// victimName is the name of the first node, whose disk is the only one that fails.
	victimName = "victim"
)

// world is one run of a scenario: the victim, whose disk fails, further nodes, and the data that they should have.
type world struct {
	*injector
	books
	t      *testing.T
	rng    *rand.Rand
	net    *faultnet.Net
	victim *machine
	shards int
	others []*machine
	added  int                                // machines so far
	keys   cryptfs.Provider                   // nil: directories are not encrypted
	files  sync.Map                           // see trackedFS
	tune   func(*machine, *node.Config)       // changes the configuration of a node; may be nil
	cancel atomic.Pointer[context.CancelFunc] // of the latest call
}

// machine is a disk, and the node that runs on it.
type machine struct {
	*node.Node // nil while it is down
	name, dir  string
	ip         string // its place in the network; the name, but in TestOperator
	disk       testdisk.CrashFS
	clustered  bool
	peers      []string
	endpoint   *faultnet.Endpoint
	full       atomic.Bool // see mayFill
	hang       testdisk.Hang
	skew       atomic.Int64 // of the clock, in nanoseconds; only in TestOperator
	dark       atomic.Bool  // the node has lost power, and is being closed

	mu      sync.Mutex // protects running
	running *node.Node // Node, while another goroutine may close it
	closing sync.WaitGroup
}

func (m *machine) setRunning(n *node.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = n
}

// beginClose closes the node in the background, and reports whether one runs.
func (m *machine) beginClose() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := m.running; n != nil {
		m.closing.Go(func() { _ = n.Close() }) // stop gets the error too
	}
	return m.running != nil
}

// newWorld returns a world in which no node runs yet. An odd seed has the directories encrypted.
func newWorld(t *testing.T, in *injector, seed uint64) *world {
	w := &world{injector: in, t: t, rng: testkit.NewRand(seed ^ xxhash.Sum64String(t.Name())), net: faultnet.New(seed), victim: newMachine(victimName)}
	w.values, w.shards = map[base.Key]string{}, 2
	w.net.SetLatency(200 * time.Microsecond)
	if seed%2 == 1 {
		w.keys = testkit.Keys(1)
	}
	return w
}

func newMachine(name string) *machine {
	return &machine{name: name, ip: name, dir: "/data", disk: testdisk.NewCrashFS()}
}

func (w *world) all() []*machine { return append(slices.Clone(w.others), w.victim) }

// config returns the configuration of a node by itself. The caches are so small that reads go to the disk.
func (w *world) config(m *machine) node.Config {
	disk := testdisk.Faulty(trackedFS{m.disk, &w.files}, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if m.name != victimName || m.dark.Load() {
			return nil
		}
		err := w.before(op)
		if err != nil && w.fault.interrupt != nil {
			w.interrupt()
			return nil
		}
		return err
	}))
	return node.Config{
		Dir: m.dir, NodeID: m.name, Shards: w.shards, Limits: base.DefaultLimits(),
		Requests: node.RequestConfig{Retention: time.Hour, MaxPerShard: 1000},
		Storage:  storage.Config{FS: disk, Keys: w.keys, DiskReserveBytes: -1, MemTableBytes: 1 << 20, BlockCacheBytes: 1, ReadCacheBytes: -1},
	}
}

// interrupt cancels the call or closes the victim, and lets that get as far as it can while the caller is in an operation of the
// disk. The caller may hold locks, so it cannot wait for simulated time.
func (w *world) interrupt() {
	if !errors.Is(w.fault.interrupt, base.ErrClosed) || !w.victim.beginClose() {
		(*w.cancel.Load())()
	}
	for range 2000 {
		runtime.Gosched()
	}
}

// open opens the node of a machine.
func (w *world) open(ctx context.Context, m *machine) (err error) {
	cfg := w.config(m)
	m.endpoint = w.net.Node(m.ip)
	if m.clustered {
		cfg.Cluster = &node.ClusterConfig{
			Advertise: m.name, Name: "bank", Peers: m.peers, Replication: 3, Network: m.endpoint,
			DeadNodeGrace: time.Hour,
			Raft:          replication.RaftConfig{MaxClockOffset: time.Second, SnapshotEntries: 20, KeepEntries: 5, LogBytes: 4 << 20},
		}
	}
	if w.tune != nil {
		w.tune(m, &cfg)
	}
	cfg.Storage.FS = testdisk.Faulty(cfg.Storage.FS, &m.hang)
	if m.Node, err = node.Open(ctx, cfg); err != nil {
		_ = m.endpoint.Close()
	}
	m.setRunning(m.Node)
	return err
}

// stop closes the node of a machine, if it runs.
func (w *world) stop(m *machine) {
	m.hang.End()
	if m.Node == nil {
		return
	}
	m.setRunning(nil)
	m.closing.Wait() // simulated time would stand still for a second Close
	if err := m.Close(); err != nil {
		w.excuse("close", err)
	}
	_ = m.endpoint.Close()
	m.Node = nil
}

// crash takes the power from a machine.
func (w *world) crash(m *machine) { w.crashKeeping(m, 0) }

// crashKeeping is crash for a disk that keeps a percentage of the changes that were not synced.
func (w *world) crashKeeping(m *machine, percent int) {
	if m.Node != nil {
		m.endpoint.Cut()
	}
	m.dark.Store(true)
	m.disk = m.disk.Crash(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: w.rng})
	w.stop(m)
	m.dark.Store(false)
}

// excuse fails the test unless the fault explains an error, and repairs the disk.
func (w *world) excuse(call string, err error) {
	w.t.Helper()
	if !w.repair() {
		w.t.Fatalf("%s fails on a sound disk: %v", call, err)
	}
	w.t.Logf("%s: %v", call, err)
	passes := errors.Is(err, base.ErrUnavailable) || errors.Is(err, base.ErrNoSpace) || errors.Is(err, base.ErrIndeterminate)
	if w.fault.interrupt != nil {
		passes = errors.Is(err, w.fault.interrupt) || errors.Is(err, context.Canceled) || errors.Is(err, base.ErrIndeterminate)
	}
	if !passes || errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrInvalid) {
		w.t.Errorf("%s has the wrong kind of error: %v", call, err)
	}
}

// insist repeats a call until it succeeds.
func (w *world) insist(call string, fn func(context.Context) error) {
	w.t.Helper()
	for range maxAttempts {
		w.restorePower(func() { w.crashKeeping(w.victim, 50*w.rng.IntN(2)) })
		ctx, cancel := context.WithTimeout(w.t.Context(), callTimeout)
		w.cancel.Store(&cancel)
		err := fn(ctx)
		cancel()
		if err == nil {
			return
		}
		w.excuse(call, err)
		time.Sleep(time.Second)
	}
	w.t.Fatalf("%s keeps failing on a disk that works again", call)
}

// revive starts the victim if it is down or has failed, as a supervisor does.
func (w *world) revive(ctx context.Context) error {
	m := w.victim
	if m.Node != nil && m.Err() != nil {
		cause := m.Err()
		w.stop(m) // on the disk as it is
		w.excuse("the node", cause)
	}
	if m.Node == nil {
		return w.open(ctx, m)
	}
	return nil
}

// do is insist for a call of the victim.
func (w *world) do(call string, fn func(context.Context, *node.Node) error) {
	w.t.Helper()
	w.insist(call, func(ctx context.Context) error {
		if err := w.revive(ctx); err != nil {
			return err
		}
		return fn(ctx, w.victim.Node)
	})
}

// start starts the victim, and waits until it serves.
func (w *world) start() {
	w.t.Helper()
	w.do("start", func(ctx context.Context, n *node.Node) error { return n.Ready(ctx) })
}

// addMachine adds a machine for a node of a cluster, with a name that none has had.
func (w *world) addMachine(peers ...string) *machine {
	m := newMachine(fmt.Sprint("other-", w.added))
	m.clustered, m.peers = true, peers
	w.others, w.added = append(w.others, m), w.added+1
	return m
}

// addNode starts a further node, which joins the cluster of its peers or founds one.
func (w *world) addNode(peers ...string) *machine {
	m := w.addMachine(peers...)
	w.insist("a further node", func(ctx context.Context) error {
		if slices.Contains(peers, w.victim.name) {
			if err := w.revive(ctx); err != nil {
				return err
			}
		}
		err := w.open(ctx, m)
		if err != nil && w.victim.Node != nil {
			return cmp.Or(w.victim.Err(), err)
		}
		return err
	})
	return m
}

// replicated waits until each node has a voting and current replica of all shards.
func (w *world) replicated() {
	w.t.Helper()
	w.do("replication", func(ctx context.Context, n *node.Node) error {
		for {
			shards, err := n.Shards(ctx)
			if err = cmp.Or(n.Err(), err); err != nil {
				return err
			}
			lacks := func(s base.ShardInfo) bool { return len(s.Replicas) <= len(w.others) || s.State != "serving" }
			if !slices.ContainsFunc(shards, lacks) && n.Current() && len(n.Applied()) == len(shards) {
				return nil
			}
			if deadline, _ := ctx.Deadline(); time.Until(deadline) < time.Second {
				return fmt.Errorf("%w: the shards are %+v", base.ErrUnavailable, shards)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// mustBeWhole checks the books on the victim as it is, and again after a power loss.
func (w *world) mustBeWhole() {
	w.t.Helper()
	w.arm(false)
	if w.victim.Node != nil {
		w.audit()
	}
	w.crash(w.victim)
	w.repair()
	w.start()
	if w.victim.clustered {
		w.replicated()
	}
	w.audit()
	w.put("last", 1)
	for path := range testdisk.Files(w.victim.disk, w.victim.dir+"/raft-replicas/damaged") {
		w.t.Errorf("a sound replica counts as damaged: %s", path)
	}
}

// close ends all nodes.
func (w *world) close() {
	for _, m := range w.all() { // after a failure one node may wait for the disk of another
		m.hang.End()
	}
	for _, m := range w.all() {
		w.stop(m)
	}
	w.net.Close()
	for _, path := range w.files.Range {
		w.t.Errorf("%s is left open", path)
	}
}
