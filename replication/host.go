package replication

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/eviction"
	"github.com/distributedcache/cache/replication/internal/changes"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/reads"
	"github.com/distributedcache/cache/replication/internal/recovery"
	"github.com/distributedcache/cache/replication/internal/sololog"
	"github.com/distributedcache/cache/storage"
)

// Config says how a Host runs its shards. The caller owns the store, and closes it after the Host.
type Config struct {
	Store  *storage.Store
	Clock  base.Clock
	Logger *slog.Logger
	// Synced and SyncInterval are for a node without peers: whether a write is answered after its
	// fsync, and if not, how often to sync; 0 = never.
	Synced       bool
	SyncInterval time.Duration
	MaxInFlight  int              // writes that may wait at once
	MemoryBytes  int64            // that large writes may take while they wait, and small ones again; at most 64 MiB
	CallTimeout  base.CallTimeout // of calls without a deadline
	// RequestRetention and MaxRequests say how long and how many requests each shard remembers.
	RequestRetention time.Duration
	MaxRequests      int
	// RequestsBeforeFormat070 replaces both until the cluster uses that format, unless it is zero.
	RequestsBeforeFormat070 base.RequestLimits
	History                 History
}

// Host runs the shards of one node. Its methods may be called concurrently.
type Host struct {
	reads.Reader
	Checker     *Checker         // nil without peers
	Evictor     eviction.Evictor // its owner configures and runs it
	cfg         Config
	clock       *base.SteadyClock // of versions and expiry; Reader.Now is its Now
	log         log
	raft        *raftLog            // the same as log; nil without peers
	admission   *inflight.Admission // to log
	updateQueue *inflight.Queue
	conflicts   conflictRate
	shortcuts   shortcutCounters
	pipeline    *inflight.Pipeline
	snapshots   *recovery.Participant // nil without peers
	cuts        *recovery.Cuts        // nil without peers
	longReads   atomic.Int32          // scans for other nodes, and pinned views without a cut
	changes     *changes.Service
	soloLineage *sololog.Lineage     // nil with peers
	site        atomic.Pointer[Site] // see noteSite

	maxRequestAge   time.Duration // requests are remembered for so long at least, even if the clock jumps
	drafts          sync.Pool     // of *inflight.Draft
	unknownOutcomes inflight.UnknownOutcomes
	due             []kvfsm.ExpiredFinder // by shard; used by the sweeper only
	trims           []historyTrim         // as due
	room            historyRoom
	requestDrop     atomic.Pointer[RequestDrop]
	leastRequests   atomic.Pointer[base.RequestLimits] // see KeepRequests
	clusterRequests atomic.Pointer[base.RequestLimits] // see RequireRequests

	requestsFull        atomic.Bool // see SetRequestsFull
	clusterRequestsFull atomic.Bool // see SetClusterRequestsFull
	stopSweeper         context.CancelFunc
	workers             sync.WaitGroup
	handlers            inflight.Tasks // calls of HandleRequest and HandleStream
	retiring            atomic.Bool
	reruns              atomic.Int64 // of transaction functions
	raftBytes           atomic.Int64 // as DiskBytes has last found them
}

// OpenSolo opens every shard of a store for a node without peers.
func OpenSolo(cfg Config) (*Host, error) {
	head, err := sololog.LoadHead(cfg.Store)
	if err != nil {
		return nil, err
	}
	h := newHost(cfg, base.Steady(cfg.Clock, head.Clock()))
	machines := make([]*kvfsm.Machine, len(h.Shards))
	for i, s := range h.Shards {
		if machines[i], err = kvfsm.Open(cfg.Store, s.ID, head.Clock()); err != nil {
			return nil, fmt.Errorf("shard %d: %w", i, err)
		}
		s.Fixed = &reads.Replica{Machine: machines[i], Current: true}
	}
	if err := h.openLineage(); err != nil {
		return nil, err
	}
	h.maxRequestAge = min(cfg.RequestRetention, leastRequestAge)
	h.start(sololog.Open(sololog.Config{
		Store: cfg.Store, Machines: machines, Head: head, Clock: h.Now,
		Synced: cfg.Synced, SyncInterval: cfg.SyncInterval,
		Admission: h.admission, CallTimeout: cfg.CallTimeout, Logger: cfg.Logger,
	}))
	return h, nil
}

// leastRequestAge is how long a node without others remembers a request whatever its clock says: callers repeat theirs at once.
const leastRequestAge = time.Minute

// newHost returns a Host without replicas.
func newHost(cfg Config, clock *base.SteadyClock) *Host {
	h := &Host{cfg: cfg, clock: clock, updateQueue: inflight.NewQueue(cfg.MaxInFlight, queueStall)}
	h.admission = inflight.NewSmallAdmission(cfg.MaxInFlight, cmp.Or(cfg.MemoryBytes, math.MaxInt64), cfg.CallTimeout)
	h.pipeline = inflight.NewPipeline(h.parallel(maxPipelineDepth), queueStall)
	h.Store, h.Now = cfg.Store, clock.Now
	h.drafts.New = func() any { return new(inflight.Draft) }
	for i := range cfg.Store.Identity().Shards {
		id := base.ShardID(i)
		h.Shards, h.AllShards = append(h.Shards, reads.NewShard(cfg.Store, id)), append(h.AllShards, id)
	}
	h.due, h.trims = make([]kvfsm.ExpiredFinder, len(h.Shards)), make([]historyTrim, len(h.Shards))
	h.cfg.History.Retention = cmp.Or(cfg.History.Retention, time.Hour)
	h.cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	h.cfg.History.MaxBytes = cmp.Or(cfg.History.MaxBytes, 1<<30)
	return h
}

// start starts the background work.
func (h *Host) start(l log) {
	h.log, h.Log = l, l
	h.changes = h.newChanges(l)
	ctx, cancel := context.WithCancel(context.Background())
	h.stopSweeper = cancel
	h.workers.Go(func() { h.runSweeper(ctx) })
	if h.raft != nil {
		h.workers.Go(func() { h.runResolver(ctx) })
		h.workers.Go(func() { h.maintainViews(ctx) })
	}
	if h.raft != nil && h.raft.cfg.Holders != nil {
		h.workers.Go(func() { h.Checker.Run(ctx) })
	}
}

// Close decides the writes that were accepted and stops. It must be called once, after the last
// other call has returned or been given up.
func (h *Host) Close() {
	h.stopSweeper()
	h.changes.Close()
	h.log.Close()
	if h.raft != nil {
		h.Checker.Close()
		h.cuts.Close()
		h.snapshots.Close() // ends the exports that handlers wait for
		h.handlers.Close()  // no request may reach raft after its Close
		h.KeptViews.Close()
		h.raft.engine.Close()
	}
	h.workers.Wait()
	if h.soloLineage != nil {
		h.soloLineage.Close()
	}
}

// NumShards returns how many shards there are.
func (h *Host) NumShards() int { return len(h.Shards) }

// InFlight returns how many writes wait, and how many were refused because too many did.
func (h *Host) InFlight() (waiting, refused int64) { return h.admission.InFlight() }

// Reruns returns how often the function of a View or Update was run again.
func (h *Host) Reruns() int64 { return h.reruns.Load() }

// UnavailableShards returns how many shards do not answer before ctx ends and have no leader, or all
// while the node is cut off. Without peers there are none.
func (h *Host) UnavailableShards(ctx context.Context) int {
	if h.raft == nil {
		return 0
	}
	return h.raft.reads.Unavailable(ctx)
}

// ProbeShards keeps CutOffFor current on a node that has no readers. It must be called about once a second, and does not wait.
func (h *Host) ProbeShards() {
	if h.raft != nil {
		h.raft.reads.Probe()
	}
}

// CutOffFor returns for how long no shard has confirmed a probe of this node, or 0 if that is less than ten seconds.
func (h *Host) CutOffFor() time.Duration {
	if h.raft == nil {
		return 0
	}
	return h.raft.reads.CutOffFor()
}

// ClockAhead returns how far versions and expiry times are ahead of the time, because the clock of
// a node was wrong when it assigned some.
func (h *Host) ClockAhead() time.Duration { return h.clock.Ahead() }

// ReachedVersion returns how far versions have run ahead on this node; 0 if they have not.
func (h *Host) ReachedVersion() base.Version { return h.clock.Reached() }

// ReachVersion tells this node how far the versions of another one have run ahead.
func (h *Host) ReachVersion(v base.Version) { h.clock.Reach(v) }

// CorrectClock sets how far the clock of this node is behind those of most others; 0 if it is
// right.
func (h *Host) CorrectClock(by time.Duration) { h.clock.Correct(by) }

// ShardStatus is what a Host knows of its replica of a shard.
type ShardStatus struct {
	Applied  uint64
	Clock    base.Version
	Requests int  // that the shard remembers
	Prepared int  // transactions that have locks
	Current  bool // false while the replica catches up and other nodes serve its reads
}

// Status returns the status of a shard; zero if this node has no replica of it.
func (h *Host) Status(id base.ShardID) ShardStatus {
	r := h.Shard(id).Replica()
	if r == nil {
		return ShardStatus{}
	}
	m := r.Machine
	return ShardStatus{Applied: m.Applied(), Clock: m.Clock(), Requests: m.Requests(), Prepared: len(m.Prepared()), Current: r.Current}
}

// Wall returns the time by the clock of this node, corrected by those of the others if it is far off.
func (h *Host) Wall() time.Time { return h.clock.Wall() }
