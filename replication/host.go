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

// Config configures a Host. The caller owns the store, and closes it after the Host.
type Config struct {
	Store  *storage.Store
	Clock  base.Clock
	Logger *slog.Logger
	// Synced and SyncInterval apply to a standalone node. Synced acknowledges a write only after its fsync. Otherwise the node
	// syncs once per SyncInterval, or never if that is 0.
	Synced       bool
	SyncInterval time.Duration
	MaxInFlight  int              // writes that may wait at once
	MemoryBytes  int64            // budget for waiting large writes, and separately for small ones; at most 64 MiB
	CallTimeout  base.CallTimeout // for calls without a deadline
	// RequestRetention and MaxRequests limit the age and the number of the request IDs that each shard remembers.
	RequestRetention time.Duration
	MaxRequests      int
	// RequestsBeforeFormat070, unless it is zero, replaces both limits until the cluster uses base.Format070.
	RequestsBeforeFormat070 base.RequestLimits
	History                 History
}

// Host runs the shards of one node. Its methods may be called concurrently.
type Host struct {
	reads.Reader
	Checker     *Checker         // nil on a standalone node
	Evictor     eviction.Evictor // the owner of the Host configures and runs it
	cfg         Config
	clock       *base.SteadyClock // for versions and expiry; Reader.Now reads this clock
	log         log
	raft        *raftLog            // same value as log; nil on a standalone node
	admission   *inflight.Admission // admission control for log
	updateQueue *inflight.Queue
	conflicts   conflictRate
	shortcuts   shortcutCounters
	pipeline    *inflight.Pipeline
	snapshots   *recovery.Participant // nil on a standalone node
	cuts        *recovery.Cuts        // cluster snapshots for pinned views; nil on a standalone node
	longReads   atomic.Int32          // running scans for other nodes, and pinned views of a local snapshot
	changes     *changes.Service
	soloLineage *sololog.Lineage     // nil in a cluster
	site        atomic.Pointer[Site] // see noteSite

	minRequestAge    time.Duration // minimum time for which requests are remembered, even if the clock jumps
	drafts           sync.Pool     // of *inflight.Draft
	unknownOutcomes  inflight.UnknownOutcomes
	expiredFinders   []kvfsm.ExpiredFinder // by shard; used by the sweeper only
	trims            []historyTrim         // by shard; used by the sweeper only
	room             historyRoom
	requestDrop      atomic.Pointer[RequestDrop]
	minRequestLimits atomic.Pointer[base.RequestLimits] // see KeepRequests
	clusterRequests  atomic.Pointer[base.RequestLimits] // see RequireRequests

	requestsFull        atomic.Bool // see SetRequestsFull
	clusterRequestsFull atomic.Bool // see SetClusterRequestsFull
	stopSweeper         context.CancelFunc
	workers             sync.WaitGroup
	handlers            inflight.Tasks // calls of HandleRequest and HandleStream
	retiring            atomic.Bool
	reruns              atomic.Int64 // how often transaction functions were run again
	raftBytes           atomic.Int64 // disk usage of Raft at the last measurement, see DiskBytes
}

// OpenSolo opens all shards of a store for a standalone node.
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
	h.minRequestAge = min(cfg.RequestRetention, standaloneMinRequestAge)
	h.start(sololog.Open(sololog.Config{
		Store: cfg.Store, Machines: machines, Head: head, Clock: h.Now,
		Synced: cfg.Synced, SyncInterval: cfg.SyncInterval,
		Admission: h.admission, CallTimeout: cfg.CallTimeout, Logger: cfg.Logger,
	}))
	return h, nil
}

// standaloneMinRequestAge is the minimum time for which a standalone node remembers a request, even if its clock jumps. It covers
// callers that retry immediately.
const standaloneMinRequestAge = time.Minute

// newHost returns a Host without replicas.
func newHost(cfg Config, clock *base.SteadyClock) *Host {
	h := &Host{cfg: cfg, clock: clock, updateQueue: inflight.NewQueue(cfg.MaxInFlight, queueStall)}
	h.admission = inflight.NewAdmissionWithBudget(cfg.MaxInFlight, cmp.Or(cfg.MemoryBytes, math.MaxInt64), cfg.CallTimeout)
	h.pipeline = inflight.NewPipeline(h.parallel(maxPipelineDepth), queueStall)
	h.Store, h.Now = cfg.Store, clock.Now
	h.drafts.New = func() any { return new(inflight.Draft) }
	for i := range cfg.Store.Identity().Shards {
		id := base.ShardID(i)
		h.Shards, h.AllShards = append(h.Shards, reads.NewShard(cfg.Store, id)), append(h.AllShards, id)
	}
	h.expiredFinders, h.trims = make([]kvfsm.ExpiredFinder, len(h.Shards)), make([]historyTrim, len(h.Shards))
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

// Close decides the accepted writes and stops the Host. It must be called once, after every other call has returned or has been
// abandoned by its caller.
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

// InFlight returns how many writes are waiting, and how many were refused because of overload.
func (h *Host) InFlight() (waiting, refused int64) { return h.admission.InFlight() }

// Reruns returns how often the function of a View or Update was run again.
func (h *Host) Reruns() int64 { return h.reruns.Load() }

// UnavailableShards returns the number of shards that have no leader and do not respond before ctx ends. All shards count while
// this node is partitioned from the cluster. A standalone node returns 0.
func (h *Host) UnavailableShards(ctx context.Context) int {
	if h.raft == nil {
		return 0
	}
	return h.raft.reads.Unavailable(ctx)
}

// ProbeShards keeps PartitionedFor up to date on a node that has no readers. It must be called about once a second, and does not wait.
func (h *Host) ProbeShards() {
	if h.raft != nil {
		h.raft.reads.Probe()
	}
}

// PartitionedFor returns how long this node has been partitioned: the time for which no shard has confirmed one of its probes. It
// returns 0 if that is less than ten seconds.
func (h *Host) PartitionedFor() time.Duration {
	if h.raft == nil {
		return 0
	}
	return h.raft.reads.CutOffFor()
}

// ClockAhead returns how far versions and expiry times are ahead of real time. They run ahead after a node with a fast clock
// has assigned versions.
func (h *Host) ClockAhead() time.Duration { return h.clock.Ahead() }

// ReachedVersion returns the version that this node's clock has reached while it runs ahead of real time, and 0 otherwise.
func (h *Host) ReachedVersion() base.Version { return h.clock.Reached() }

// ReachVersion advances this node's clock to the ReachedVersion of another node.
func (h *Host) ReachVersion(v base.Version) { h.clock.Reach(v) }

// CorrectClock sets how far this node's system clock is behind those of most other nodes. It is 0 if the clock is right.
func (h *Host) CorrectClock(by time.Duration) { h.clock.Correct(by) }

// ShardStatus is what a Host knows of its replica of a shard.
type ShardStatus struct {
	Applied  uint64
	Clock    base.Version
	Requests int  // remembered request IDs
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

// Wall returns this node's system time, with the correction that CorrectClock has set.
func (h *Host) Wall() time.Time { return h.clock.Wall() }
