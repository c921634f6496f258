package eviction

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Shards gives an Evictor access to the data of its node.
type Shards interface {
	NumShards() int
	// Now returns the current time of the clock that assigns versions.
	Now() time.Time
	// Led reports whether this node leads a shard, and a version that changes with each write to it.
	Led(shard base.ShardID) (clock base.Version, leads bool)
	// Meter registers fn to be called for each record that is put into a local replica, once the record is visible to Scan. A nil fn
	// stops the calls.
	Meter(fn func(shard base.ShardID, primary string, bytes int))
	// Scan visits the unexpired items of a range in one snapshot, without their values, until visit fails.
	Scan(ctx context.Context, shard base.ShardID, r base.Range, visit func(item *base.Item, bytes int64) error) error
	// Get reads an item from a snapshot that is taken during the call.
	Get(ctx context.Context, shard base.ShardID, key base.Key) (base.Item, error)
	// Evict removes the victims that have not changed and are not locked, and marks them as Removed.
	Evict(ctx context.Context, shard base.ShardID, victims []Victim) error
	// EvictPrimary atomically removes a primary of any size, whether or not it has changed.
	EvictPrimary(ctx context.Context, shard base.ShardID, primary string) error
}

// Victim is a unit of eviction: a whole primary, or one item of a large primary.
type Victim struct {
	Items []base.Item // without values
	Whole bool        // Items are all the items of the primary
	// Headless makes the removal conditional: Items are removed only if the primary has no item with the empty secondary, which is the
	// header of a Redis collection (see pages.go).
	Headless bool
	Removed  bool

	sample
}

// Cluster connects an Evictor to the other nodes.
type Cluster interface {
	// EvictionRules returns the shared rules as this node last saw them. It does not wait.
	EvictionRules() []base.EvictionRule
	// ConfirmEviction returns the shared rules as of some moment during the call.
	ConfirmEviction(ctx context.Context) ([]base.EvictionRule, error)
	// OtherMembers counts the other nodes that may hold replicas.
	OtherMembers() int
	// BroadcastEviction passes a message to Evictor.Receive on the other nodes that respond in time.
	BroadcastEviction(ctx context.Context, message []byte)
	// TellReplicaless is like BroadcastEviction, for the nodes that hold no replicas.
	TellReplicaless(ctx context.Context, message []byte)
}

// WholeLabel is the node label that turns Config.Whole on for the cluster.
const WholeLabel = "cache.evict-whole"

// RuleLease is how long a node may still propose Shards.EvictPrimary after it has confirmed that the rule is in force.
const RuleLease = time.Second

// Config configures an Evictor.
type Config struct {
	Shards  Shards
	Cluster Cluster     // nil on a standalone node
	Limits  base.Limits // a primary that fits into one batch is evicted whole
	Logger  *slog.Logger
	// Whole reports whether larger primaries are evicted whole too. It may wait for other nodes.
	Whole func() bool
}

// Evictor enforces the eviction rules on one node. The zero value has no rules. Init must be called before SetRules and Run.
// The other methods may be called at any time, from any goroutine.
type Evictor struct {
	state atomic.Pointer[state] // nil without rules
	cfg   Config
	wake  chan struct{}

	mu     sync.Mutex // protects outbox
	outbox []uint64   // hashes of read keys that were not yet sent to the other nodes; at most readSlots
}

// state is the data of an Evictor for one set of rules. SetRules replaces it as a whole, and never reassigns its fields.
type state struct {
	configured []base.EvictionRule
	rules      []*rule
	reads      *readSet
	times      readTimes
	now        func() time.Time
}

// ruleOf returns the rule that covers a primary, or nil.
func (s *state) ruleOf(primary string) *rule {
	for _, r := range s.rules {
		if strings.HasPrefix(primary, r.Prefix) && !base.NeverEvicted(primary) {
			return r
		}
	}
	return nil
}

// Init sets the configuration.
func (e *Evictor) Init(cfg Config) { e.cfg, e.wake = cfg, make(chan struct{}, 1) }

// SetRules replaces the rules, which must be valid. In a cluster only Run calls it.
func (e *Evictor) SetRules(rules []base.EvictionRule) {
	old := e.state.Load()
	if old == nil {
		old = &state{}
	}
	if slices.Equal(old.configured, rules) {
		return
	}
	if len(rules) == 0 {
		e.cfg.Shards.Meter(nil)
		e.state.Store(nil)
		return
	}
	next := &state{configured: rules, reads: new(readSet), times: old.times, now: e.cfg.Shards.Now}
	if n := entriesFor(rules); len(next.times) < n {
		next.times = make(readTimes, n)
	}
	for _, r := range rules {
		if i := slices.Index(old.configured, r); i >= 0 {
			next.rules = append(next.rules, old.rules[i])
		} else {
			next.rules = append(next.rules, newRule(r, e.cfg.Shards.NumShards()))
		}
	}
	e.cfg.Shards.Meter(func(shard base.ShardID, primary string, bytes int) { e.countWrite(next, shard, primary, int64(bytes)) })
	e.state.Store(next)
}

// countWrite counts a write, and wakes the scanning goroutine each time another 1/32 of the rule's bound has been written.
func (e *Evictor) countWrite(s *state, shard base.ShardID, primary string, bytes int64) {
	r := s.ruleOf(strings.TrimPrefix(primary, base.LoaderPrefix)) // a loader's not-found marker counts under its key's rule
	if r == nil || int(shard) >= len(r.written) {                 // a shard ID beyond the data shards is the catalog
		return
	}
	r.written[shard].Add(bytes)
	if step, sum := r.MaxBytes/32+1, r.totalWritten.Add(bytes); sum/step != (sum-bytes)/step {
		e.wakeScanner()
	}
}

func (e *Evictor) wakeScanner() {
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

// Active reports whether there are rules.
func (e *Evictor) Active() bool { return e.state.Load() != nil }

// Read records a read of a key.
func (e *Evictor) Read(key base.Key) {
	if s := e.state.Load(); s != nil {
		s.read(key)
	}
}

func (s *state) read(key base.Key) {
	if s.ruleOf(key.Primary) != nil {
		s.reads.add(hashKey(key))
	}
}

// Scanned records a scan. Only a scan within one primary counts as a use, so that an export does not flush the cache.
func (e *Evictor) Scanned(r base.Range) {
	if s := e.state.Load(); s != nil {
		if primary, single := r.SinglePrimary(); single {
			s.read(base.Key{Primary: primary})
		}
	}
}

// A write waits for an eviction for at most maxThrottle, and checks every throttlePoll.
const maxThrottle, throttlePoll = 250 * time.Millisecond, time.Millisecond

// Throttle delays writes that store a value under a rule while writers add data faster than it is evicted. It reports whether it has
// waited. Its only error is base.ErrWouldWait.
func (e *Evictor) Throttle(ctx context.Context, writes []base.Write) (waited bool, err error) {
	s := e.state.Load()
	for i := 0; s != nil && i < len(writes) && !waited; i++ {
		r := s.ruleOf(writes[i].Key.Primary)
		if r == nil || !writes[i].Stores() {
			continue
		}
		for total, pause := time.Duration(0), throttlePoll; r.totalWritten.Load() > r.ceiling.Load() && total < maxThrottle && ctx.Err() == nil; {
			if !base.MayWait(ctx) {
				return false, base.ErrWouldWait
			}
			e.wakeScanner()
			time.Sleep(pause)
			total, pause, waited = total+pause, min(2*pause, 16*throttlePoll), true
		}
	}
	return waited, nil
}

// Status returns the rules in force on this node, with their usage.
func (e *Evictor) Status() (all []base.EvictionStatus) {
	if s := e.state.Load(); s != nil {
		for _, r := range s.rules {
			_, measured, _ := r.refresh()
			all = append(all, base.EvictionStatus{EvictionRule: r.EvictionRule, Bytes: measured, Evicted: r.evicted.Load()})
		}
	}
	return all
}

// Rules are checked every tick. A cluster without rules looks for new ones every idleTick.
const tick, idleTick = 100 * time.Millisecond, 500 * time.Millisecond

// Run enforces the rules until ctx ends.
func (e *Evictor) Run(ctx context.Context) {
	var exchange sync.WaitGroup
	defer exchange.Wait()
	exchange.Go(func() { e.exchange(ctx) })
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.wake:
		}
		if s := e.state.Load(); s != nil {
			for _, r := range s.rules {
				e.maintain(ctx, s, r)
			}
		}
	}
}

// exchange applies changes of the cluster's rules, collects reads, and sends reports to the other nodes. It has its own goroutine, so
// that it continues during long scans.
func (e *Evictor) exchange(ctx context.Context) {
	var last broadcast
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		if e.cfg.Cluster != nil {
			e.SetRules(e.cfg.Cluster.EvictionRules())
		}
		s := e.state.Load()
		if s == nil {
			timer.Reset(idleTick)
			continue
		}
		e.collectReads(s)
		e.wakeScanner()
		if e.cfg.Cluster != nil {
			e.report(ctx, s, &last)
		}
		timer.Reset(tick)
	}
}

// collectReads moves the latest reads into the table of read times, and queues them for the other nodes.
func (e *Evictor) collectReads(s *state) {
	reads := s.reads.drain(nil)
	s.times.record(reads, s.now())
	if e.cfg.Cluster != nil {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.outbox = append(e.outbox, reads[:min(len(reads), readSlots-len(e.outbox))]...)
	}
}
