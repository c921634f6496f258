package changes

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/reads"
)

const (
	// maxWatches bounds the watches of a node. Each takes a few kilobytes of memory while it is idle.
	maxWatches = 10_000
	// maxReading bounds the pages that are read at a time, so that watches which are catching up do not monopolize the disk.
	maxReading = 16
)

// Log is the part of the log that histories depend on.
type Log interface {
	// Resolved returns the version up to which the history of a replica on this node is complete, and durable.
	Resolved(m *kvfsm.Machine) base.Version
	// Progress returns a counter that rises whenever the result of Resolved may have risen.
	Progress(m *kvfsm.Machine) *kvfsm.Progress
}

// KeepFunc makes a shard record the changes in a range until a time.
type KeepFunc func(ctx context.Context, shard base.ShardID, r base.Range, until base.Version) error

// Config configures a Service.
type Config struct {
	Reader *reads.Reader
	Log    Log
	// GroupOf returns the raft group of a shard at the moment.
	GroupOf func(base.ShardID) base.GroupID
	// Keep proposes logentry.StepKeep.
	Keep KeepFunc
	// KeepKeys proposes logentry.StepKeepKeys.
	KeepKeys KeepFunc
	// KeepPrevious proposes logentry.StepKeepPrevious.
	KeepPrevious KeepFunc
	// Advance moves the clock of a shard up to the present.
	Advance func(ctx context.Context, shard base.ShardID) error
	// Lineage returns the number that identifies the history of all shards. It changes with a restore.
	Lineage func() (uint32, error)
	// UsesFormat reports whether all members support a cluster format.
	UsesFormat func(format int) bool
	// Retention is the time for which changes are kept.
	Retention   time.Duration
	CallTimeout base.CallTimeout
}

// Service serves the watches of a node, and the requests of watches on other nodes.
type Service struct {
	cfg     Config
	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
	tasks   inflight.Tasks // hubs, and the commands that advance clocks
	reading chan struct{}  // a semaphore for the pages that are being read

	mu      sync.Mutex // protects hubs, watches and endedLag
	hubs    map[base.GroupID]*hub
	watches map[*watch]struct{}
	// endedLag has the lag of the slowest watch that has ended lately, and when it ended. It counts for Stats.Behind, because a client
	// that polls starts a new watch for each page.
	endedLag struct {
		behind time.Duration
		at     time.Time
	}

	events, tooOld atomic.Int64
}

// NewService returns a Service without watches.
func NewService(cfg Config) *Service {
	s := &Service{cfg: cfg, reading: make(chan struct{}, maxReading), hubs: map[base.GroupID]*hub{}, watches: map[*watch]struct{}{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Close ends all watches and waits for the goroutines of the Service.
func (s *Service) Close() {
	s.cancel()
	s.tasks.Close()
}

// Stats are the metrics of a Service.
type Stats struct {
	Watches int64 // watches that are running
	Events  int64
	TooOld  int64         // watches that failed or restarted, because the history lacked changes that they needed
	Behind  time.Duration // the age of the changes that the slowest watch is reporting
}

// endedLagLifetime is how long the lag of a watch that has ended still counts for Stats.Behind.
const endedLagLifetime = 2 * time.Minute

// Stats returns the current metrics.
func (s *Service) Stats() Stats {
	stats, now := Stats{Events: s.events.Load(), TooOld: s.tooOld.Load()}, s.cfg.Reader.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	stats.Watches = int64(len(s.watches))
	if time.Since(s.endedLag.at) <= endedLagLifetime {
		stats.Behind = s.endedLag.behind
	}
	for w := range s.watches {
		if at := base.Version(w.reporting.Load()); at != 0 {
			stats.Behind = max(stats.Behind, now.Sub(at.Time()))
		}
	}
	return stats
}

// enter registers a watch. It fails with ErrOverloaded if there are too many.
func (s *Service) enter(w *watch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.watches) >= maxWatches {
		return &base.Error{
			Shard: -1, Outcome: base.OutcomeNotApplied, RetryAfter: time.Second,
			Err: fmt.Errorf("%w: this node has reached the limit of %d watches; stop some, or use another node", base.ErrOverloaded, maxWatches),
		}
	}
	s.watches[w] = struct{}{}
	return nil
}

func (s *Service) leave(w *watch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.watches, w)
	if at := base.Version(w.reporting.Load()); at != 0 {
		behind := s.cfg.Reader.Now().Sub(at.Time())
		// A smaller lag replaces the recorded one only when that is old: a watch that has caught up says nothing about the others.
		if since := time.Since(s.endedLag.at); behind >= s.endedLag.behind || since > endedLagLifetime || since > endedLagLifetime/2 && behind > currentInterval {
			s.endedLag.behind, s.endedLag.at = behind, time.Now()
		}
	}
}

// lanes returns the shards that may have keys of a range, by their groups.
func (s *Service) lanes(r base.Range) map[base.GroupID][]base.ShardID {
	groups := map[base.GroupID][]base.ShardID{}
	for _, id := range s.cfg.Reader.ShardsIn(r) {
		g := s.cfg.GroupOf(id)
		groups[g] = append(groups[g], id)
	}
	return groups
}
