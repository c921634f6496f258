package standby

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/replication"
)

const (
	// tick is how often a node looks for a change of role, and the delay before a step is repeated.
	tick = 200 * time.Millisecond
	// readTimeout bounds a read of the state for which the last known one can stand in.
	readTimeout = time.Second
	// storeTimeout is how long a startup or a forced promotion waits for a store before it does without.
	storeTimeout = 4 * time.Second
	// briefTimeout replaces storeTimeout for a store that adds only to what the other has shown.
	briefTimeout = 2 * time.Second
	// slowTimeout replaces both where nothing can be done without the store. All three count from its last response.
	slowTimeout = 15 * time.Second
)

// Options configures the standby role. See cache.StandbyOptions.
type Options struct {
	Bootstrap bool
	Source    base.ObjectStore
	Lineage   string
	Reads     bool
	Delay     time.Duration
	MaxLag    time.Duration // see cache.ArchiveOptions
}

// SourceOr returns the source, which defaults to the site's own archive.
func (o *Options) SourceOr(archive base.ObjectStore) base.ObjectStore {
	if o.Source != nil {
		return o.Source
	}
	return archive
}

// Paired reports whether the site is one of a pair.
func (o *Options) Paired() bool { return o.Source != nil || o.Bootstrap }

// Config is what a Site works with.
type Config struct {
	Options
	Host        *replication.Host
	Archive     archiver.Options
	Archiver    func() *archiver.Archiver // returns nil without an archive
	Pair        *archiver.Pair
	Policies    Policies
	CallTimeout base.CallTimeout
	Logger      *slog.Logger
	// NoReplicas says that this node stores nothing, and that its options do not count for the site.
	NoReplicas bool
	// Leads reports whether this node does the work of the site. It is the node that archives on a primary.
	Leads func() bool
	// ReachLeader returns an error if the cluster has no leader that could do that work.
	ReachLeader func(context.Context) error
	// Members returns the settings of the nodes, and whether none is missing.
	Members func(context.Context) (_ []Settings, complete bool)
	// ExchangeLeases passes a suspension to the other members, and returns their reports and the IDs of those without one.
	ExchangeLeases func(context.Context, Suspension) (_ []LeaseReport, silent []string)
	// OnRole is called when this node learns of another role.
	OnRole func(base.SiteRole)
}

// view is a state with the record that holds it. It is immutable.
type view struct {
	state
	record    *replication.Site
	confirmed bool // a quorum had it while this node was running
}

// Site is the role of a cluster or standalone node, as one node sees and changes it. It is safe for concurrent use.
type Site struct {
	cfg       Config
	calls     outside.Group // of stores, which may hang
	changed   base.Notifier
	known     atomic.Pointer[view]
	gate      *replicalessGate          // nil unless this node has no replicas
	serving   atomic.Bool               // the role is primary
	refreshed atomic.Pointer[time.Time] // when the last Refresh began; nil if it failed

	// The following belong to the leader of a primary.
	ping          atomic.Pointer[string] // the last that it has seen
	listedBound   atomic.Pointer[archiver.LagBound]
	listedAt      atomic.Pointer[time.Time] // the end of the last listing of its markers, or when it began to lead
	unclaimedAt   atomic.Pointer[time.Time] // likewise, but the start of that listing
	watching      atomic.Uint64             // the version since which it watches the pair, or 0
	lastHeartbeat atomic.Uint64             // a version, or 0

	lease archiveLease // changes before serving, so that a new primary never serves without its bound

	// The following pace the polls of a standby.
	active atomic.Pointer[time.Time] // when the primary last changed something
	news   base.Notifier             // the policy may have changed

	// The following belong to the check for a successor at startup.
	former   uint32
	archived uint32      // see Start
	joined   bool        // this start has joined a cluster that others have bootstrapped
	unplaced atomic.Bool // until checked; reads wait too
	examined uint32      // the lineage that was checked
	started  atomic.Bool // CheckAtStart has set checking
	checking atomic.Bool // writes wait for checked
	checked  chan struct{}

	mu       sync.Mutex      // protects the fields below, and changes of known and serving
	rival    archiver.Marker // seen by this node, and not yet in the state
	role     base.SiteRole
	failing  time.Time       // when the state was last seen without an error
	term     context.Context // ends when the site stops being the primary of its lineage
	endTerm  context.CancelFunc
	findings [numFindings]string
	proved   time.Time
}

// Open returns a Site with the role that the data directory shows.
func Open(cfg Config) (*Site, error) {
	record := cfg.Host.StoredSite()
	st, err := decodeState(record.State)
	if err != nil {
		return nil, err
	}
	if record.Fenced && len(record.State) == 0 { // this node lacks shard 0
		st = fencedState()
	}
	s := &Site{cfg: cfg, role: st.role(), checked: make(chan struct{})}
	s.gate = newReplicalessGate(s)
	cfg.Pair.Confined = s.isConfined
	s.term, s.endTerm = context.WithCancel(context.Background())
	s.checking.Store(cfg.Paired()) // so that nothing is archived before CheckAtStart
	s.known.Store(&view{state: st, record: record})
	s.publish(s.known.Load())
	return s, nil
}

// publish makes a view the known one, unless it is older.
func (s *Site) publish(v *view) {
	rival := s.knownRival()
	outdated := rival.Next != 0 && !s.isCurrent(rival)
	s.mu.Lock()
	old, before := s.known.Load(), s.role
	if old.confirmed && (!v.confirmed || v.record.Sequence < old.record.Sequence) {
		v = old
	}
	if v.confirmed && (v.Phase != primary || outdated && rival == s.rival) {
		s.rival = archiver.Marker{}
	}
	role := v.role()
	if role == base.SitePrimary && s.rival.Next != 0 {
		role = base.SiteSuperseded
	}
	writable := role == base.SitePrimary || role == base.SiteDrill
	if !writable || old.confirmed && v.Lineage != old.Lineage {
		s.endTerm()
	}
	if writable && s.term.Err() != nil {
		s.term, s.endTerm = context.WithCancel(context.Background())
	}
	if old.Error == "" && old.PolicyError == "" {
		s.failing = time.Now()
	}
	s.role = role
	s.followBound(old, v, before)
	s.known.Store(v)
	s.serving.Store(role == base.SitePrimary)
	s.cfg.Host.KeepRequests(v.Requests)
	s.mu.Unlock()
	if v.job() != old.job() || len(v.Unsent) != len(old.Unsent) {
		s.changed.Notify()
	}
	if role != before {
		s.cfg.OnRole(role)
	}
}

// adopt publishes the result of a read or a write of the state.
func (s *Site) adopt(record *replication.Site, err error) (*view, error) {
	if err != nil {
		return nil, err
	}
	st, err := decodeState(record.State)
	if err != nil {
		return nil, err
	}
	v := &view{state: st, record: record, confirmed: true}
	s.publish(v)
	return v, nil
}

// inUse is false while the site can only be a primary, and other nodes may not understand a request for its state.
func (s *Site) inUse() bool { return s.cfg.Host.Finalized() || s.known.Load().record.Sequence != 0 }

// read returns the current state.
func (s *Site) read(ctx context.Context) (*view, error) {
	if !s.inUse() {
		return s.known.Load(), nil
	}
	return s.adopt(s.cfg.Host.ReadSite(ctx))
}

// Refresh updates what this node knows about the role. It waits at most readTimeout.
func (s *Site) Refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	began := time.Now()
	if _, err := s.read(ctx); err != nil {
		s.refreshed.Store(nil)
		return err
	}
	s.refreshed.Store(&began)
	return nil
}

// Confirm is Refresh for a node that has not read the state since it started. It also waits for the check at startup.
func (s *Site) Confirm(ctx context.Context) error {
	if err := s.awaitCheck(ctx); err != nil {
		return err
	}
	if s.gate != nil && !s.gate.rival.Load() {
		return s.gate.await(ctx)
	}
	if s.known.Load().confirmed {
		return nil
	}
	return s.Refresh(ctx)
}

// replace stores the successor of a view. It returns base.ErrConflict if that view is no longer current.
func (s *Site) replace(ctx context.Context, from *view, next state) (*view, error) {
	return s.adopt(s.cfg.Host.UpdateSite(ctx, from.record, next.encode()))
}

// update applies a change to the current state. It may call change several times.
func (s *Site) update(ctx context.Context, change func(*state) error) error {
	for {
		v, err := s.read(ctx)
		if err != nil {
			return err
		}
		next := v.state
		if err := change(&next); err != nil || bytes.Equal(next.encode(), v.encode()) {
			return err
		}
		if _, err := s.replace(ctx, v, next); !errors.Is(err, base.ErrConflict) {
			return err
		}
	}
}

// Pair returns the archives of both sites.
func (s *Site) Pair() *archiver.Pair { return s.cfg.Pair }

// Role returns the role as this node knows it. It does not wait. A site that may be new is not the primary before its check.
func (s *Site) Role() base.SiteRole {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.role == base.SitePrimary && s.unplaced.Load() {
		return base.SiteStandby
	}
	return s.role
}

// Term returns a context that ends when the site stops being the primary of its current lineage.
func (s *Site) Term() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.term
}

// Archives reports whether the site uploads its changes. A superseded one does, so that they can be reconciled.
func (s *Site) Archives() bool {
	if s.cfg.Paired() && s.checking.Load() {
		return false
	}
	v := s.known.Load()
	if !v.confirmed {
		local := s.cfg.Host.LocalSite()
		return v.record.Sequence == 0 && (local == nil || local.Sequence == 0)
	}
	return s.HasLog() && v.Phase != opening
}

// HasLog reports whether the current lineage belongs in the site's archive.
func (s *Site) HasLog() bool {
	v := s.known.Load()
	return !v.replays() && v.Newcomer == "" && !v.Drill
}

// Fork returns the version after which a promotion has started the current lineage, or 0.
func (s *Site) Fork() base.Version {
	claim := s.known.Load().Claim
	if claim.Next == 0 {
		return 0
	}
	if lineage, err := s.cfg.Host.Lineage(); err != nil || lineage != claim.Next {
		return 0
	}
	return forkOf(claim)
}

// forkOf returns the version at which the log of a claim's lineage starts. An empty site has no data to continue.
func forkOf(claim archiver.Marker) base.Version { return cmp.Or(claim.Version, claim.At) }

// now returns the time of day as a version.
func (s *Site) now() base.Version { return base.VersionAt(s.cfg.Host.Wall()) }

// ago returns the version of an earlier time.
func (s *Site) ago(d time.Duration) base.Version { return base.VersionAt(s.cfg.Host.Wall().Add(-d)) }

// since returns the age of a version.
func (s *Site) since(v base.Version) time.Duration { return s.cfg.Host.Wall().Sub(v.Time()) }
