package replication

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/config"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/leasefault"
	"github.com/distributedcache/cache/internal/mux"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/lease"
	"github.com/distributedcache/cache/replication/internal/raftnode"
	"github.com/distributedcache/cache/replication/internal/reads"
	"github.com/distributedcache/cache/replication/internal/recovery"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

// Router sends requests to the nodes that lead shards.
type Router = transport.Router

// Network opens and accepts the connections between nodes.
type Network = mux.Network

const (
	// raftTick is the unit of Raft's clock. Each tick wakes the node, so ticks are as long as fast elections allow. A leader
	// sends heartbeats every heartbeatTicks, and is replaced after electionTicks without a heartbeat.
	raftTick       = 100 * time.Millisecond
	electionTicks  = 5
	heartbeatTicks = 1
	// waitUnit is the unit of the timeouts of this package: a fifteenth of an election timeout.
	waitUnit = raftTick * electionTicks / 15
	// requestTimeout is the time after which an undecided write fails with an unknown outcome.
	requestTimeout = 30 * time.Second
)

// RaftConfig says how the shards of a node are replicated.
type RaftConfig struct {
	// Dir is the directory of the Raft log, on FS. A nil FS means the operating system's file system.
	Dir string
	FS  storage.FS
	// NotesDir holds small files about this node's replicas. They distinguish a replica that has lost its log from a new one, so
	// they must survive the loss of Dir. The default is a sibling directory of Dir.
	NotesDir string
	// Node is the ID of this node. Address is what other nodes pass to Network.Dial to reach it.
	Node    string
	Address string
	Network Network
	// Router sends requests to the nodes that lead shards.
	Router Router
	// Holders returns the nodes that should have a replica of a shard. If it is nil, this node starts no replica comparisons.
	Holders func(base.ShardID) []string
	// ViewSnapshot calls Host.ViewSnapshot with all nodes that may serve. If it is nil, views of several groups cannot be pinned.
	ViewSnapshot func(context.Context) (*Snapshot, error)
	// Replicaless returns the nodes that take part without replicas, and so have no Raft address. It may be nil.
	Replicaless func() []string
	// LogBytes is the target size of the node's Raft log. The log may grow to half the size of the data if that is more.
	LogBytes int64 // 0 = 64 MiB
	// SnapshotEntries is the number of entries after which a group's log is compacted regardless of its size. The newest
	// KeepEntries entries are retained.
	SnapshotEntries uint64 // 0 = by size only
	KeepEntries     uint64
	// SnapshotBytesPerSecond bounds the rate at which shards are copied to other nodes; 0 = no bound.
	SnapshotBytesPerSecond int64
	// MaxClockOffset is how far another node may advance the clock of a shard ahead of its leader's.
	MaxClockOffset time.Duration // 0 = 500 ms
	// ReadLeases makes this node take and grant read leases.
	ReadLeases bool
	// LeaseFaults is nil outside the tests of this module.
	LeaseFaults *leasefault.Faults
	// Format reports which formats all members support. If it is nil, they support all formats.
	Format Format
	// OnFail is called once, on a goroutine of the Host, when this node has failed, for example because of a disk error. It must
	// not call Close.
	OnFail func(error)

	tune      func(*config.NodeHostConfig) // lets benchmarks adjust dragonboat's configuration
	fullBatch int                          // 0 = fullBatchCommands
	// applyDuringSnapshot makes cluster snapshots inconsistent on purpose, to show that tests detect that.
	applyDuringSnapshot bool
	// applyLock and unapplied let tests make a replica lag. applyLock, if set, is held while entries are applied. unapplied
	// sets raftnode.Config.MaxUnappliedBytes.
	applyLock sync.Locker
	unapplied uint64
}

// notesSuffix is appended to Dir to form the default NotesDir.
const notesSuffix = "-replicas"

func (c RaftConfig) withDefaults() RaftConfig {
	if c.FS == nil {
		c.FS = storage.OSFS()
	}
	c.NotesDir = cmp.Or(c.NotesDir, c.Dir+notesSuffix)
	c.LogBytes = cmp.Or(c.LogBytes, raftnode.DefaultLogBytes)
	c.MaxClockOffset = cmp.Or(c.MaxClockOffset, 500*time.Millisecond)
	c.fullBatch = cmp.Or(c.fullBatch, fullBatchCommands)
	return c
}

// validate returns an error if OpenRaft cannot work with c.
func (c RaftConfig) validate() error {
	if c.Network == nil || c.Dir == "" || c.Router == nil || c.Node == "" || c.Address == "" {
		return fmt.Errorf("%w: a replicated node requires a name, an address, a directory, a network and a peer transport", base.ErrInvalid)
	}
	return raftnode.CheckSettingsFiles()
}

// node returns the configuration of internal/raftnode.
func (c RaftConfig) node(cfg Config) raftnode.Config {
	return raftnode.Config{
		Store: cfg.Store, Logger: cfg.Logger, Dir: c.Dir, NotesDir: c.NotesDir, FS: c.FS, Node: c.Node, Address: c.Address, Network: c.Network,
		Tick: raftTick, ElectionTicks: electionTicks, HeartbeatTicks: heartbeatTicks,
		LogBytes: c.LogBytes, SnapshotEntries: c.SnapshotEntries, KeepEntries: c.KeepEntries, SnapshotBytesPerSecond: c.SnapshotBytesPerSecond,
		OnFail: c.OnFail, Tune: c.tune,
	}
}

// OpenRaft opens a store whose shards are replicas of raft groups. The store must be Volatile, as
// the raft log makes writes durable. The node has no replicas until StartReplica is called.
func OpenRaft(cfg Config, rc RaftConfig) (*Host, error) {
	rc = rc.withDefaults()
	if err := rc.validate(); err != nil {
		return nil, err
	}
	h, l := newHost(cfg, base.NewSteadyClock(cfg.Clock)), &raftLog{cfg: rc}
	h.Catalog, h.Remote = reads.NewShard(cfg.Store, base.CatalogShard), transport.NewClient(rc.Router, l.groupIDOf, cfg.CallTimeout)
	h.Near, h.unknownOutcomes.Node = reads.NewNearCache(), rc.Node
	h.Own = reads.NewOwnWrites()
	h.KeptViews = reads.NewKeptViews(&h.Reader, rc.Node, func() bool { return h.UsesFormat(base.Format060) })
	h.RemoteViews = reads.NewRemoteViews(&h.Reader, h.UsesFormat)
	h.snapshots = recovery.NewParticipant(cfg.Store, replicas{h})
	if err := h.openChecker(l); err != nil {
		return nil, err
	}
	nc := rc.node(cfg)
	nc.ApplyLock, nc.Markers, nc.Pins = h.snapshots.Applying(), &h.Checker.Markers, h.snapshots
	if rc.applyDuringSnapshot {
		nc.ApplyLock = nil
	}
	if rc.applyLock != nil {
		nc.ApplyLock = rc.applyLock
	}
	nc.MaxUnappliedBytes = rc.unapplied
	if rc.ReadLeases {
		nc.Leases = lease.NewKeeper(rc.LeaseFaults)
		h.Leases = reads.NewLeaseReads()
	}
	// These callbacks are not called until a replica has started, so l need not be open yet.
	nc.ProposeNoop = l.appendEmptyEntry
	nc.Avoided = func(id base.GroupID) bool { return h.withholdsSnapshot(l.group(id)) }
	nc.ConfirmLeader = func(ctx context.Context, id base.GroupID) bool { return l.group(id).ConfirmLeader(ctx) }
	nc.OnLeaderChange = func(id base.GroupID) { l.group(id).LeaderChanges.Notify() }
	nc.OnRemoved = func(id base.GroupID) { l.group(id).Removed() }
	nc.OnRegroup = func(id base.GroupID) { l.group(id).Regrouped() }
	nc.OnApplied = l.applied.Notify
	nc.OnDamage = func(r LocalReplica, _ error) { l.group(r.Group).Drop(r.Replica) }
	engine, err := raftnode.Open(nc)
	if err != nil {
		return nil, err
	}
	l.open(h, engine)
	h.cuts = recovery.NewCuts(h.takeCut, func() int { return len(h.raft.replicaless()) })
	h.raft, h.minRequestAge = l, 2*requestTimeout // a write may be proposed for this long after its caller has given up
	h.workers.Go(engine.Watch)
	h.start(l)
	return h, nil
}

func (l *raftLog) open(h *Host, engine *raftnode.Node) {
	cfg := h.cfg
	l.engine = engine
	l.reads = reads.NewNode(reads.Config{
		Name: l.cfg.Node, Reader: &h.Reader, Engine: engine, Clock: h.clock, CallTimeout: cfg.CallTimeout,
		GroupByID: func(id base.GroupID) *reads.Group { return l.group(id).Group },
		Finalized: l.finalized,
		Tick:      waitUnit, AttemptTimeout: 25 * waitUnit, MaxAttemptTimeout: 250 * waitUnit, RequestTimeout: requestTimeout, MaxClockOffset: l.cfg.MaxClockOffset,
	})
	if !l.cfg.ReadLeases { // a replica with a lease responds in one round trip anyway
		h.Remote = h.Remote.WithQuorumGets(transport.QuorumConfig{
			Self: l.cfg.Node, Spawn: l.reads.Tasks.Spawn, Background: l.reads.Background(),
			Enabled:      func() bool { return l.usesFormat(base.Format040) },
			TrustLeaders: l.cfg.LeaseFaults != nil && l.cfg.LeaseFaults.TrustLeaders,
		})
	}
	l.fence = engine.Fence()
	l.origin = newOrigin()
	l.admission = h.admission
	l.admission.Decided = func(id base.ShardID, taken time.Time) {
		engine.Instruments.ObserveWrite(l.groupIDOf(id), taken, l.Leads(id))
	}
	l.routes = make([]atomic.Pointer[groupLog], len(h.Shards)+1)
	for _, s := range h.withCatalog() {
		l.route(s, l.group(s.ID.OwnGroup()))
	}
	l.followUpSlots = make(chan struct{}, maxFollowUps)
	l.recordGC = inflight.NewRecordGC(&l.followUps, l.dropCommitRecords)
	l.txns = inflight.Coordinator{Shards: shards{l}, CallTimeout: l.reads.CallTimeout, Holding: &inflight.Holding{}, Hot: &inflight.HotKeys{}, CommitTime: l.commitTime}
	l.turnQueue = inflight.NewClusterQueue()
	l.txns.Turns = inflight.NewTurns(shards{l}, l.reads.CallTimeout)
}

// newOrigin returns a random number that identifies the entries which this node proposes until it closes its log.
func newOrigin() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:])
}
