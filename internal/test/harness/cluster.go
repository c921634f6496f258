package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// Cluster is nodes in this process, on a faulty network, on disks that lose power
// and under clocks that jump.
type Cluster struct {
	shortcuts shortcutTotals // of the nodes that have stopped

	t       testing.TB
	cfg     ClusterConfig
	Net     *faultnet.Net
	peers   []peer
	members []*member
	closing sync.WaitGroup   // of nodes that have crashed
	keys    cryptfs.Provider // of all disks; nil: they are not encrypted
	settled func()           // returns once no replica moves; nil if that does not matter
	// through makes a call of a client, for instance with its token; nil makes it as the process does.
	through func(n *node.Node, call func(*node.Node) error) error
}

// peer is the name and the address of a node.
type peer struct{ Node, Address string }

// ClusterConfig says what a cluster is like.
type ClusterConfig struct {
	Nodes, Shards int
	// Spare is how many more nodes there are, which do not run at first.
	Spare int
	Seed  uint64
	// Grace is how long a node may be dead before it is replaced; 0 = 5 min, as users have it.
	Grace time.Duration
	// Encrypted has the disks encrypted; a seed that is odd does so too.
	Encrypted bool
	// Large has the cluster act as if each shard had 5 GiB of data: groups are divided before they are copied. One seed
	// in six does so too, and another has 3 GiB in all, which are divided only if a whole transfer fails.
	Large bool
	// Tune may change the configuration of a node before it opens.
	Tune func(*node.Config)
}

// member is a node over all its instances.
type member struct {
	disk       testdisk.CrashFS
	offset     atomic.Int64 // of its clock
	syncTime   atomic.Int64 // see Cluster.SlowSyncs
	hang       testdisk.Hang
	later      bool // it joins the others
	noReplicas bool // it is a peer without replicas
	instance   atomic.Pointer[instance]
	trap       atomic.Pointer[trap]
	ghosts     sync.WaitGroup // instances that have lost power and still end
}

// instance is a node from one start to the next stop.
type instance struct {
	*node.Node
	endpoint *faultnet.Endpoint
	// over says that the node has lost power or is about to: its later answers
	// count as lost.
	over atomic.Bool
}

// netLatency is about how long a message takes from node to node. A sync takes no simulated time: the raft
// engine starts replicas under a lock that its clock needs, so a sync that waits would halt all.
const netLatency = 200 * time.Microsecond

// NewCluster starts a cluster, which ends with the test. In a bubble of testing/synctest it has
// simulated time.
func NewCluster(t testing.TB, cfg ClusterConfig) *Cluster {
	t.Helper()
	c := newCluster(t, cfg)
	var founding sync.WaitGroup
	for i := range cfg.Nodes {
		founding.Go(func() { c.Start(i) })
	}
	founding.Wait()
	return c
}

// newCluster returns a cluster of which no node runs.
func newCluster(t testing.TB, cfg ClusterConfig) *Cluster {
	t.Helper()
	cfg.Grace = cmp.Or(cfg.Grace, 5*time.Minute)
	c := &Cluster{t: t, cfg: cfg, Net: faultnet.New(cfg.Seed)}
	c.Net.SetLatency(netLatency)
	if cfg.Encrypted || cfg.Seed%2 == 1 {
		c.keys = testkit.Keys(1)
	}
	for i := range cfg.Nodes + cfg.Spare {
		c.peers = append(c.peers, peer{Node: fmt.Sprint("node-", i), Address: fmt.Sprint("address-", i)})
		c.members = append(c.members, &member{disk: testdisk.NewCrashFS()})
	}
	t.Cleanup(c.close)
	return c
}

func (c *Cluster) close() {
	for i := range c.members {
		c.Stop(i)
	}
	c.closing.Wait()
	c.Net.Close()
}

// Nodes returns how many nodes there are, up or down.
func (c *Cluster) Nodes() int { return len(c.members) }

// Address returns where a node is on the network.
func (c *Cluster) Address(i int) string { return c.peers[i].Address }

// Start starts a node that is down.
func (c *Cluster) Start(i int) {
	c.t.Helper()
	if err := c.open(context.Background(), i); err != nil {
		c.t.Errorf("node %d does not start: %v", i, err)
	}
}

// open starts a node that is down, or returns why it cannot be.
func (c *Cluster) open(ctx context.Context, i int) error {
	m := c.members[i]
	if m.instance.Load() != nil {
		return nil
	}
	l := &instance{endpoint: c.Net.Node(c.peers[i].Address)}
	cfg := node.Config{
		Dir: "/data", NodeID: c.peers[i].Node, Shards: c.cfg.Shards, Limits: base.DefaultLimits(),
		Clock: func() time.Time { return time.Now().Add(time.Duration(m.offset.Load())) },
		Storage: storage.Config{
			FS: m.disk, Keys: c.keys, DiskReserveBytes: -1, MemTableBytes: 2 << 20, BlockCacheBytes: 4 << 20, ReadCacheBytes: 2 << 20,
		},
		Requests: node.RequestConfig{Retention: 10 * time.Minute, MaxPerShard: 100_000},
		Cluster:  c.membership(i, l),
	}
	if m.noReplicas {
		cfg.Dir, cfg.Cluster.Transient, cfg.Cluster.NoReplicas = "", true, true
	}
	if os.Getenv(logEnv) != "" {
		cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil)).With("on", c.peers[i].Node)
	}
	if c.cfg.Tune != nil {
		c.cfg.Tune(&cfg)
	}
	if cfg.Audit != nil { // which is on a real disk, that keeps what a ghost writes
		m.ghosts.Wait()
	}
	cfg.Storage.FS = beforeSyncs(testdisk.Faulty(cfg.Storage.FS, &m.hang), func() {
		if trap := m.trap.Load(); trap != nil && trap.syncs.Add(-1) == 0 {
			trap.spring()
		}
		if took := m.syncTime.Load(); took > 0 && !l.over.Load() {
			time.Sleep(time.Duration(took))
		}
	})
	var err error
	if l.Node, err = node.Open(ctx, cfg); err != nil {
		_ = l.endpoint.Close()
		return err
	}
	m.instance.Store(l)
	return nil
}

// membership says how a node finds the others: those that found the cluster, or, if it
// comes later, those that run.
func (c *Cluster) membership(i int, l *instance) *node.ClusterConfig {
	cc := &node.ClusterConfig{
		Advertise: c.peers[i].Address, Name: "harness", Replication: 3, Network: l.endpoint,
		DeadNodeGrace: c.cfg.Grace,
		Raft:          replication.RaftConfig{MaxClockOffset: 500 * time.Millisecond, SnapshotEntries: 2000, KeepEntries: 200}, // so that light loads, too, make lagging nodes need snapshots
	}
	switch {
	case c.cfg.Large || c.cfg.Seed%6 == 0:
		cc.ShardBytes = func() int64 { return 5 << 30 }
	case c.cfg.Seed%6 == 3:
		cc.ShardBytes = func() int64 { return 3 << 30 / int64(max(c.cfg.Shards, 1)) }
	}
	if c.members[i].later {
		for _, j := range c.running() {
			cc.Peers = append(cc.Peers, c.peers[j].Address)
		}
		return cc
	}
	cc.Expect = c.cfg.Nodes
	for _, p := range c.peers[:c.cfg.Nodes] {
		cc.Peers = append(cc.Peers, p.Address)
	}
	return cc
}

// running returns the nodes that run.
func (c *Cluster) running() (up []int) {
	for i, m := range c.members {
		if m.instance.Load() != nil {
			up = append(up, i)
		}
	}
	return up
}

// Stop stops a node in an orderly way.
func (c *Cluster) Stop(i int) {
	l := c.members[i].instance.Swap(nil)
	if l == nil {
		return
	}
	c.shortcuts.add(l.Node)
	if err := l.Close(); err != nil {
		c.t.Errorf("node %d: close: %v", i, err)
	}
	_ = l.endpoint.Close()
}

// Crash takes the power from some nodes at once, right before one of them syncs its disk, if
// that happens soon. Their disks keep the given percentage of what was not synced.
func (c *Cluster) Crash(rng *rand.Rand, keep int, nodes ...int) {
	gone := make(chan struct{})
	darkness := sync.OnceFunc(func() {
		c.darken(rng, keep, nodes)
		close(gone)
	})
	trap := &trap{spring: darkness}
	trap.syncs.Store(1 + rng.Int64N(maxTrappedSyncs))
	victim := c.members[nodes[rng.IntN(len(nodes))]]
	if victim.instance.Load() != nil {
		victim.trap.Store(trap)
		select {
		case <-gone:
		case <-time.After(trapPatience):
		}
		victim.trap.Store(nil)
	}
	darkness()
	for _, i := range nodes {
		if l := c.members[i].instance.Swap(nil); l != nil {
			c.shortcuts.add(l.Node)
			_ = l.endpoint.Close()
			c.members[i].ghosts.Add(1)
			c.closing.Go(func() {
				defer c.members[i].ghosts.Done()
				_ = l.Close()
			})
		}
	}
}

const (
	// maxTrappedSyncs is how many syncs later the power goes at most.
	maxTrappedSyncs = 5
	// trapPatience is how long it waits for them.
	trapPatience = 20 * time.Millisecond
)

// trap does something before a sync of a disk.
type trap struct {
	syncs  atomic.Int64 // until then
	spring func()
}

// darken takes the power. Nobody hears of nodes without power, whatever they go on to do; then
// their disks stay as they are.
func (c *Cluster) darken(rng *rand.Rand, keep int, nodes []int) {
	for _, i := range nodes {
		if l := c.members[i].instance.Load(); l != nil {
			l.over.Store(true)
			l.endpoint.Cut()
		}
	}
	for _, i := range nodes {
		m := c.members[i]
		m.disk = m.disk.Crash(vfs.CrashCloneCfg{UnsyncedDataPercent: keep, RNG: testkit.Fork(rng)})
	}
}

// RotateKeys gives encrypted disks new data keys, one after the other, until the context ends.
func (c *Cluster) RotateKeys(ctx context.Context) {
	for i := 0; c.keys != nil && ctx.Err() == nil; i++ {
		_ = c.on(i, func(n *node.Node) error {
			err := n.RotateKeys(ctx, nil)
			if errors.Is(err, base.ErrUnavailable) || errors.Is(err, base.ErrClosed) { // the node is going down
				return nil
			}
			return err
		})
		select {
		case <-ctx.Done():
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Jump sets the clock of a node ahead or back.
func (c *Cluster) Jump(i int, offset time.Duration) { c.members[i].offset.Store(int64(offset)) }

// SlowSyncs makes each sync of a node take so long, also after a restart. See testdisk.DisksMayBlock.
func (c *Cluster) SlowSyncs(i int, took time.Duration) { c.members[i].syncTime.Store(int64(took)) }

// Ready waits until every node that is up answers for every shard.
func (c *Cluster) Ready(ctx context.Context) error {
	for i, m := range c.members {
		if l := m.instance.Load(); l != nil {
			if err := l.Ready(ctx); err != nil {
				return fmt.Errorf("node %d: %w", i, err)
			}
		}
	}
	return nil
}

// down is what a caller knows whose nodes are all down.
func down() error {
	return &base.Error{Op: "call", Shard: -1, Outcome: base.OutcomeNotApplied, Err: fmt.Errorf("%w: the node is down", base.ErrUnavailable)}
}

// crashed is what a caller knows whose node lost power before it answered.
func crashed() error {
	return &base.Error{Op: "call", Shard: -1, Err: fmt.Errorf("%w: the node has crashed", base.ErrIndeterminate)}
}

// mustBeClear wants an error to be of one kind, and of one that healthy disks and valid calls
// can have.
func (c *Cluster) mustBeClear(err error) {
	if e := (*base.Error)(nil); !errors.As(err, &e) {
		return
	}
	var kinds []error
	for code := base.CodeNone + 1; code < base.NumCodes; code++ {
		if errors.Is(err, code.Err()) {
			kinds = append(kinds, code.Err())
		}
	}
	if len(kinds) != 1 || errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrInvalid) || errors.Is(err, base.ErrRequestReused) {
		c.t.Errorf("an error of the kinds %v: %v", kinds, err)
	}
}

// on calls fn with a node, or with the next one that is up.
func (c *Cluster) on(i int, fn func(*node.Node) error) error {
	if c.through == nil {
		return c.reach(i, fn)
	}
	return c.reach(i, func(n *node.Node) error { return c.through(n, fn) })
}

// reach is on, but the call is always that of the process.
func (c *Cluster) reach(i int, fn func(*node.Node) error) error {
	for j := range c.members {
		l := c.members[(i+j)%len(c.members)].instance.Load()
		if l == nil {
			continue
		}
		err := fn(l.Node)
		c.mustBeClear(err)
		if l.over.Load() {
			return crashed()
		}
		return err
	}
	time.Sleep(10 * time.Millisecond) // all are down: do not spin
	return down()
}

// Client returns a client that talks to one node as long as that is up.
func (c *Cluster) Client(i int) Client { return clusterClient{c, i % len(c.members)} }

type clusterClient struct {
	*Cluster
	home int
}

// Get implements Client.
func (c clusterClient) Get(ctx context.Context, key base.Key) (value []byte, version base.Version, err error) {
	err = c.on(c.home, func(n *node.Node) error {
		it, err := n.Get(ctx, key, base.ReadOptions{})
		value, version = it.Value, it.Version
		return err
	})
	if errors.Is(err, base.ErrNotFound) {
		return nil, 0, nil
	}
	return value, version, err
}

// Put implements Client.
func (c clusterClient) Put(ctx context.Context, w base.Write) (base.Version, error) {
	return c.write(ctx, w)
}

// Delete implements Client.
func (c clusterClient) Delete(ctx context.Context, key base.Key, cond base.Cond) (base.Version, error) {
	return c.write(ctx, base.Write{Kind: base.WriteDelete, Key: key, Cond: cond})
}

func (c clusterClient) write(ctx context.Context, w base.Write) (version base.Version, err error) {
	err = c.on(c.home, func(n *node.Node) (err error) {
		version, err = n.Write(ctx, w, base.RequestID{})
		return err
	})
	return version, err
}

// node returns a node, which must be up.
func (c *Cluster) node(i int) *node.Node {
	l := c.members[i].instance.Load()
	if l == nil {
		c.t.Helper()
		c.t.Fatalf("node %d is down", i)
		return nil
	}
	return l.Node
}
