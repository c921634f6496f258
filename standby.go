package cache

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/archiver/archivequery"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
)

// StandbyOptions configures a standby: a cluster or standalone node at another site
// that replays the primary's archive, and can take over from it. Give all nodes of
// both sites a Source and an [Options.Archive], because a switchover reverses their
// roles. Encrypted sites need the same master key.
//
// The role is stored with the data. Only [Admin.Demote] and [Admin.Promote] change
// it; failover is never automatic. With a Source, a new, restored or recovered site
// looks in both archives first, and refuses data calls if the pair has another primary.
// A restored or recovered site writes to Source only after [Admin.Promote].
type StandbyOptions struct {
	// Bootstrap creates a standby if Dir is empty and Cluster.Peers is too: Open
	// restores the archive in Source, up to Delay. Other nodes then join as usual.
	// It has no effect on a directory that has data.
	Bootstrap bool
	// Source is the archive of the other site. The default is Archive.Store. A
	// promotion writes a small marker to it.
	Source ObjectStore
	// Lineage selects the history for Bootstrap, if Source has unrelated ones.
	Lineage string
	// Reads allows gets, scans, counts and View on this node while the site is a
	// standby. They see the primary's state at an earlier version.
	Reads bool
	// Delay keeps the data this far behind, so that a promotion can stop before a
	// mistake. It is at most Archive.Retention. Roles, tokens and eviction rules
	// are not delayed. The site stores the longest delay of its nodes, and 0 keeps
	// the stored one.
	Delay time.Duration
}

// PrimaryOnly returns a context whose reads fail with [ErrStandby] unless the site is
// the primary, even with StandbyOptions.Reads. Use it for reads that must be current.
func PrimaryOnly(ctx context.Context) context.Context { return node.PrimaryOnly(ctx) }

// InDrill returns a context whose calls a site serves during a drill. See [PromoteOptions].
// It has no effect on other sites, so check [Cache.SiteRole] before a test write.
func InDrill(ctx context.Context) context.Context { return node.InDrill(ctx) }

// SiteRole says whether a cluster or standalone node accepts writes.
//
//	type SiteRole string
type SiteRole = base.SiteRole

// The roles of a site.
const (
	// SitePrimary serves all calls.
	SitePrimary = base.SitePrimary
	// SiteStandby replays the primary's archive, and returns [ErrStandby] for data calls.
	SiteStandby = base.SiteStandby
	// SiteSuperseded is a former primary, or a new or restored site, whose pair has another
	// primary. It returns [ErrStandby] for data calls. Rebuild it with empty data directories.
	SiteSuperseded = base.SiteSuperseded
	// SiteDrill is a former standby that serves only calls with [InDrill].
	SiteDrill = base.SiteDrill
)

// SiteRole returns the role of this node's site. It does not block and needs no
// permission. A node learns of a change within a second, unless it is cut off.
func (c *Cache) SiteRole() SiteRole { return c.node.SiteRole() }

// AcceptsWrites reports whether the site is the primary and, with ArchiveOptions.MaxLag,
// whether this node is within that bound. It does not block and needs no permission.
func (c *Cache) AcceptsWrites() bool { return c.node.AcceptsWrites() }

// StandbyStatus describes the role of a site, and how far a standby is behind. It has
// JSON tags.
//
//	type StandbyStatus struct {
//		Role SiteRole
//		// Transition is "demoting" or "promoting" while the role changes. Role is
//		// SiteStandby during both.
//		Transition string
//		// Lineage is the history that a standby follows, or that a promotion started.
//		Lineage string
//		// Version and Time are the point up to which a standby has all transactions. On
//		// a primary they are the point of its promotion, if any. On a superseded site
//		// they are the point after which the new primary lacks its writes.
//		Version Version
//		Time    time.Time
//		// Lag is how far a standby is behind, including Delay. It is 0 if the standby
//		// has everything and the primary is idle or demoted.
//		Lag   time.Duration
//		Delay time.Duration // as stored with the data
//		// Bottleneck is set if Lag exceeds Delay by ten seconds. It is "upload" if
//		// changes reach the archive late or not at all, "download" if reading the
//		// archive takes most of the time, and "apply" if the standby's writes do.
//		Bottleneck string
//		// Ended reports that the primary was demoted and the standby has all its writes.
//		Ended bool
//		// Error says why replay or a change of role is not progressing, or why a new or
//		// restored site has not become the primary.
//		Error string
//		// Warning says what a forced promotion has left undone.
//		Warning string
//		// Fence says what a forced promotion has observed about the old primary's writes.
//		// While the promotion waits for the bound on loss, it says for how long.
//		Fence string
//		// Site identifies a standby among the [KnownStandby] entries of its primary.
//		Site string
//		// MaxLag is the bound on loss that a primary has published, or 0. It is void while
//		// MaxLagSuspended is set, which includes a removed bound that the archive may still
//		// show. LagExceeded reports that the bound stops the writes on this node.
//		MaxLag          time.Duration
//		MaxLagSuspended bool
//		LagExceeded     bool
//	}
type StandbyStatus = base.StandbyStatus

// StandbyStatus returns the role and progress of this site. It works on any node and
// in any role. Without a quorum, it returns what the node last knew after a second.
func (a *Admin) StandbyStatus(ctx context.Context) (StandbyStatus, error) {
	return a.node.StandbyStatus(ctx)
}

// KnownStandby is a standby as its heartbeats show it to the primary. It has JSON tags.
//
//	type KnownStandby struct {
//		// Site is its StandbyStatus.Site, and Node the node that replays. Both are empty for
//		// the standbys of version 0.4.0, which share one entry.
//		Site string
//		Node string
//		// NewestFormat is the newest format that its release supports.
//		NewestFormat int
//		Seen         time.Time
//		// CanBeFollowed reports that the primary reads the standby's own archive, so that it
//		// could follow it after a switchover. It is false for version 0.4.0, which does not tell.
//		CanBeFollowed bool
//	}
type KnownStandby = base.KnownStandby

// Standbys returns the standbys that have reported to this primary in the last three
// minutes. It reads both archives, and returns [ErrUnavailable] if one does not respond,
// or [ErrStandby] if the site is not the primary. It requires [MayMonitor].
func (a *Admin) Standbys(ctx context.Context) ([]KnownStandby, error) { return a.node.Standbys(ctx) }

// SuspendMaxLag lets a primary accept writes beyond ArchiveOptions.MaxLag, for example while
// its archive is lost. Nobody may force the standby until [Admin.ResumeMaxLag], because this
// site would keep acknowledging writes. It needs no quorum, and lasts until the role changes,
// the bound is removed or all nodes have stopped. It requires [MayOperate], and returns
// [ErrInvalid] without a bound.
func (a *Admin) SuspendMaxLag(ctx context.Context) (StandbyStatus, error) {
	return a.node.SuspendMaxLag(ctx, true)
}

// ResumeMaxLag ends [Admin.SuspendMaxLag]. It first waits until the archive is confirmed, for
// 30 seconds or half of the time that ctx has left, whichever is shorter. It then resumes in any
// case, also if ctx was canceled. StandbyStatus.LagExceeded reports that writes have stopped.
//
// It returns [ErrIndeterminate] if a node does not respond, because that may still accept writes
// beyond the bound. It returns [ErrConflict] if the bound was suspended again meanwhile, and
// [ErrInvalid] if the nodes no longer have one.
func (a *Admin) ResumeMaxLag(ctx context.Context) (StandbyStatus, error) {
	return a.node.SuspendMaxLag(ctx, false)
}

// Demote makes the primary a standby. It stops writes, and returns once all of them are
// in the archive. Then [Admin.Promote] on either site loses nothing, and the other site
// follows. It requires [MayOperate], and is safe to repeat.
//
// It changes nothing and returns [ErrInvalid] without an archive, or [ErrUnavailable] if
// that fails or is far behind. If the error reports an unknown outcome, the demotion
// continues in the background.
func (a *Admin) Demote(ctx context.Context) (StandbyStatus, error) { return a.node.Demote(ctx) }

// PromoteOptions configures [Admin.Promote]. Set at most one of ToTime and ToVersion.
type PromoteOptions struct {
	// Force promotes although the primary was not demoted. Writes that are not in the
	// archive are lost; [LostTransactions] lists them once they are. The old primary
	// accepts writes until it sees the promotion, for which Promote waits six seconds.
	// If it has ArchiveOptions.MaxLag, Promote waits for that bound instead, after which the
	// old primary acknowledges nothing unless the bound is suspended there.
	// A standby that knows of writes that it cannot replay also requires a target.
	//
	// Force also promotes a superseded site, unless another primary is running. On a
	// restored primary, it publishes the takeover to the other site's archive.
	Force bool
	// Drill promotes like Force, but writes nothing to either archive, so the primary
	// continues. The site serves only calls with [InDrill], and must be rebuilt afterward.
	// It needs a finalized upgrade.
	Drill bool
	// ToTime and ToVersion discard the transactions after a point. They require Force or Drill.
	ToTime    time.Time
	ToVersion Version
}

// Promote makes a standby the primary. It replays the rest of the archive, whatever the
// delay, and returns the point reached once the site accepts writes. New versions exceed
// all replayed ones, the retention of request IDs restarts, and earlier watch cursors get
// [ErrTooOld]. It requires [MayOperate], and is safe to repeat.
//
// It returns [ErrInvalid] if the primary was not demoted and Force is not set, if another
// site was promoted first, or if replay cannot reach the target. If the error reports an
// unknown outcome, the promotion continues in the background.
func (a *Admin) Promote(ctx context.Context, opts PromoteOptions) (StandbyStatus, error) {
	if !opts.ToTime.IsZero() {
		if opts.ToVersion != 0 {
			return StandbyStatus{}, a.node.Refuse(ctx, "promote", invalidf("ToTime and ToVersion are both set; specify one target"))
		}
		opts.ToVersion = max(base.VersionAt(opts.ToTime), 1) // 0 would select the latest point
	}
	return a.node.Promote(ctx, node.Promotion{Force: opts.Force, Drill: opts.Drill, To: opts.ToVersion})
}

// LostQuery names the archives of a pair for [LostTransactions], in any order.
type LostQuery struct {
	Archive ObjectStore
	Other   ObjectStore // nil if both sites use Archive
	Keys    KeyProvider // the master key of encrypted archives
}

// LostTransaction is a transaction that a forced promotion or a restore has discarded.
//
//	type LostTransaction struct {
//		Lineage   string
//		Version   Version
//		RequestID RequestID // zero if it had none
//		// Applied reports that the current primary has since applied a retry with the same request ID.
//		Applied bool
//		Changes []Event // an add appears as a put of the resulting value
//	}
type LostTransaction = archivequery.LostTransaction

// LostTransactions returns an iterator over the transactions that forced promotions and
// restores have discarded, oldest first. Retry those that are not Applied with their
// request IDs. It reads only the archives, so roles do not apply. The caller owns the changes.
//
// An error is yielded once and ends the loop. [ErrIndeterminate] follows the last transaction
// if the list may be incomplete, for example because the old primary has not uploaded its
// last writes, or because a log object is damaged. Other errors are those of [RestoreArchive].
func LostTransactions(ctx context.Context, q LostQuery) iter.Seq2[LostTransaction, error] {
	return func(yield func(LostTransaction, error) bool) {
		if q.Archive == nil {
			yield(LostTransaction{}, refused("losttransactions", Key{}, invalidf("the object store is nil")))
			return
		}
		pair := &archiver.Pair{Own: q.Archive, Source: q.Other, Keys: q.Keys}
		each := func(t LostTransaction) bool { return yield(t, nil) }
		if err := node.Offline(ctx, "losttransactions", func() error { return archivequery.LostTransactions(ctx, pair, each) }); err != nil {
			yield(LostTransaction{}, err)
		}
	}
}

func (f *faults) standby(o *Options) {
	s := &o.Standby
	if retention := cmp.Or(o.Archive.Retention, DefaultArchiveRetention); s.Delay < 0 || s.Delay > max(retention, 0) {
		f.add("Standby.Delay", s.Delay, "the value must be from 0 to Archive.Retention, which is "+retention.String())
	}
	if s.Lineage != "" && archiver.ParseLineage(s.Lineage) == 0 {
		f.add("Standby.Lineage", s.Lineage, "a lineage has eight hexadecimal digits")
	}
	switch {
	case !s.Bootstrap:
	case s.Source == nil && o.Archive.Store == nil:
		f.add("Standby.Bootstrap", true, "a standby needs the primary's archive as Standby.Source or Archive.Store")
	case o.Cluster.Expect != 0:
		f.add("Standby.Bootstrap", true, "Cluster.Expect would create an empty cluster; start one node without peers, and let the others join it")
	case o.Dir == "":
		f.add("Standby.Bootstrap", true, "a standby needs a data directory")
	}
}

// standbyConfig returns the standby options in the form that package node uses.
func (o *Options) standbyConfig() node.StandbyConfig {
	s := &o.Standby
	return node.StandbyConfig{
		Bootstrap: s.Bootstrap, Source: s.Source, Lineage: s.Lineage, Reads: s.Reads, Delay: s.Delay,
		MaxLag: o.Archive.MaxLag.Truncate(time.Millisecond), // the archive stores the bound in milliseconds
	}
}
