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
	// tick is how often a node checks for a change of role, and the delay before a step is repeated.
	tick = 200 * time.Millisecond
	// readTimeout bounds a read of the state in cases where the last known state can be used instead.
	readTimeout = time.Second
	// storeTimeout is how long a starting node or a forced promotion waits for an archive before it proceeds without it.
	storeTimeout = 4 * time.Second
	// briefTimeout replaces storeTimeout for an archive that only adds to what the other archive has already shown.
	briefTimeout = 2 * time.Second
	// slowTimeout replaces both where the work cannot proceed without the archive. All three are counted from the archive's last
	// response.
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

// SourceOr returns the archive that a standby replays: Source if it is set, and otherwise the given archive of the site itself.
func (o *Options) SourceOr(archive base.ObjectStore) base.ObjectStore {
	if o.Source != nil {
		return o.Source
	}
	return archive
}

// Paired reports whether the site is configured as one of a pair of sites.
func (o *Options) Paired() bool { return o.Source != nil || o.Bootstrap }

// Config holds the options and dependencies of a Site.
type Config struct {
	Options
	Host        *replication.Host
	Archive     archiver.Options
	Archiver    func() *archiver.Archiver // returns nil without an archive
	Pair        *archiver.Pair
	Policies    Policies
	CallTimeout base.CallTimeout
	Logger      *slog.Logger
	// NoReplicas means that this node stores no data, and that its options do not count for the site.
	NoReplicas bool
	// Leads reports whether this node is the site's leader, which does the work of the site. On a primary, that is the node that
	// archives.
	Leads func() bool
	// ReachLeader returns an error if the cluster has no leader that could do that work.
	ReachLeader func(context.Context) error
	// Members returns the settings of the members, and whether all of them have responded.
	Members func(context.Context) (_ []Settings, complete bool)
	// ExchangeLeases sends a suspension to the other members, and returns their reports and the IDs of the members that did not
	// respond.
	ExchangeLeases func(context.Context, Suspension) (_ []LeaseReport, silent []string)
	// OnRole is called when this node learns that the site's role has changed.
	OnRole func(base.SiteRole)
}

// view is a decoded site state, together with the record on shard 0 that holds it. It is immutable.
type view struct {
	state
	record    *replication.Site
	confirmed bool // it was read from or written to a quorum since this node started, not just loaded from disk
}

// Site manages the role of a cluster or standalone node in a pair of sites, on behalf of one node. It is safe for concurrent use.
type Site struct {
	cfg       Config
	calls     outside.Group             // running calls to object stores, which may hang
	changed   base.Notifier             // notified when the job or the queued markers change
	known     atomic.Pointer[view]      // the newest state that this node knows
	gate      *replicalessGate          // nil unless this node has no replicas
	serving   atomic.Bool               // the role is primary
	refreshed atomic.Pointer[time.Time] // when the last Refresh began; nil if it failed

	// The following fields are used by the leader of a primary.
	ping          atomic.Pointer[string]            // the last ping that it has seen in the archive
	listedBound   atomic.Pointer[archiver.LagBound] // the bound on loss that the last listing of its markers showed
	listedAt      atomic.Pointer[time.Time]         // when the last listing without a claim finished, or when this node began to lead
	unclaimedAt   atomic.Pointer[time.Time]         // like listedAt, but when that listing started
	watching      atomic.Uint64                     // when watchPair started, as a version; 0 if it is not running
	lastHeartbeat atomic.Uint64                     // the time of the newest heartbeat of a standby, as a version, or 0

	lease archiveLease // updated before serving, so that a new primary never serves without its bound on loss

	// The following fields pace the polls of a standby.
	active     atomic.Pointer[time.Time] // when the primary last changed something
	policyHint base.Notifier             // notified when the primary's policy may have changed

	// The following fields are used by the startup check for a successor; see CheckAtStart.
	formerLineage  uint32        // on a standalone node, the lineage that it archived before this start
	archived       uint32        // see Start.Archived
	joined         bool          // see Start.Joined
	roleUndecided  atomic.Bool   // the site may be new, so reads also wait for the check
	checkedLineage uint32        // the last lineage that was checked
	started        atomic.Bool   // CheckAtStart has returned, so checking is meaningful
	checking       atomic.Bool   // the check is still running, so writes wait for it
	checked        chan struct{} // closed when the check has finished

	mu        sync.Mutex      // protects the fields below, and changes of known and serving
	rival     archiver.Marker // a claim by another site that this node has seen, but that is not in the state yet
	role      base.SiteRole
	healthyAt time.Time       // when the state was last seen without an error
	term      context.Context // canceled when the site stops being the primary of its lineage
	endTerm   context.CancelFunc
	findings  [numFindings]string
	proved    time.Time // when this node last tested that it could take over
}

// Open returns a Site with the role that the data directory shows.
func Open(cfg Config) (*Site, error) {
	record := cfg.Host.StoredSite()
	st, err := decodeState(record.State)
	if err != nil {
		return nil, err
	}
	if record.Fenced && len(record.State) == 0 { // this node has no replica of shard 0, which holds the state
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

// publish makes v the known state, unless it is older than the known state, and updates the role and everything that depends on it.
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
		s.healthyAt = time.Now()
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

// adopt decodes and publishes the result of a read or a write of the state.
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

// stateIsReadable reports whether the site's state can be read from shard 0. Until the upgrade from 0.2.0 is finalized, the site
// can only be a primary, and other nodes may not understand a request for its state.
func (s *Site) stateIsReadable() bool {
	return s.cfg.Host.Finalized() || s.known.Load().record.Sequence != 0
}

// read returns the current state.
func (s *Site) read(ctx context.Context) (*view, error) {
	if !s.stateIsReadable() {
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

// Confirm waits for the startup check, and then calls Refresh if this node has not read the state since it started.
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

// replace stores a new state if from is still the current one, and returns base.ErrConflict otherwise.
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

// Role returns the role as this node knows it. It does not wait. A site that may be new counts as a standby until its startup
// check has finished.
func (s *Site) Role() base.SiteRole {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.role == base.SitePrimary && s.roleUndecided.Load() {
		return base.SiteStandby
	}
	return s.role
}

// Term returns a context that is canceled when the site stops being the primary of its current lineage.
func (s *Site) Term() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.term
}

// Archives reports whether the site uploads its changes. A superseded site still does, so that its lost transactions can be listed.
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

// HasLog reports whether the site writes the log of its current lineage to its own archive. A standby, a newcomer and a site in a
// drill do not.
func (s *Site) HasLog() bool {
	v := s.known.Load()
	return !v.replays() && v.Newcomer == "" && !v.Drill
}

// Fork returns the version after which a promotion started the current lineage, or 0 if no promotion started it.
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

// forkOf returns the version at which the log of a claim's new lineage starts. For an empty site, which has no data to continue,
// that is the time of the claim.
func forkOf(claim archiver.Marker) base.Version { return cmp.Or(claim.Version, claim.At) }

// now returns the time of day as a version.
func (s *Site) now() base.Version { return base.VersionAt(s.cfg.Host.Wall()) }

// ago returns the time d before now, as a version.
func (s *Site) ago(d time.Duration) base.Version { return base.VersionAt(s.cfg.Host.Wall().Add(-d)) }

// since returns the age of a version.
func (s *Site) since(v base.Version) time.Duration { return s.cfg.Host.Wall().Sub(v.Time()) }
