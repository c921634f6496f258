package node

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/journal"
	"github.com/distributedcache/cache/internal/node/internal/standby"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

const (
	alertStandby        = "standby_behind"
	alertSuperseded     = "site_superseded"
	alertSiteConflict   = "site_conflict"
	alertStandbySilent  = "standby_silent"
	alertStandbyUnready = "standby_unready"
	alertLostWrites     = "site_lost_writes"
	// maxDemotionLag is the largest archive lag, in addition to two upload intervals, at which a demotion is allowed. With more lag, the
	// demotion would stop writes for too long.
	maxDemotionLag = 30 * time.Second
	// standbyCheckTimeout bounds the checks of recheckStandby. It is well below the timeout of the request for a report.
	standbyCheckTimeout = time.Second
)

// StandbyConfig configures the standby role.
type StandbyConfig = standby.Options

// PrimaryOnly returns a context whose reads fail on a standby, even if StandbyConfig.Reads is set.
func PrimaryOnly(ctx context.Context) context.Context { return standby.PrimaryOnly(ctx) }

// InDrill returns a context that marks its calls as part of a failover drill. A site in a drill serves such calls.
func InDrill(ctx context.Context) context.Context { return standby.InDrill(ctx) }

// Detach returns the context for writes that continue after the call with ctx has returned. The writes are not part of that call's
// trace, but keep the mark of InDrill.
func Detach(ctx context.Context) context.Context { return standby.Detach(ctx) }

// Promotion holds the options of Promote.
type Promotion = standby.Promotion

// pair returns the archives of both sites.
func (cfg *Config) pair() *archiver.Pair {
	return &archiver.Pair{Own: cfg.Archive.Store, Source: cfg.Standby.Source, Keys: cfg.Storage.Keys, RequestOf: requestOf}
}

// requestOf implements archiver.Pair.RequestOf.
func requestOf(c *storage.Change) base.RequestID {
	_, id, _ := replication.DecodeChange(c) // a corrupt record is reported later, when the lost transactions are listed
	return id
}

// openSite loads the role of the site. It runs before other nodes can ask this one anything.
func (n *Node) openSite() (err error) {
	n.site, err = standby.Open(standby.Config{
		Options:        n.cfg.Standby,
		Host:           n.host,
		Archive:        n.cfg.Archive,
		Archiver:       n.archiver.Load,
		Pair:           n.cfg.pair(),
		Members:        n.memberSettings,
		Policies:       sitePolicies{n},
		CallTimeout:    n.cfg.Limits.CallTimeout,
		Logger:         n.cfg.Logger,
		NoReplicas:     n.cfg.noReplicas(),
		Leads:          n.hasArchiveDuty,
		ReachLeader:    n.reachCatalog,
		ExchangeLeases: n.exchangeLeases,
		OnRole: func(role base.SiteRole) {
			n.cfg.Logger.Info("the role of this site has changed", "role", string(role))
			n.journal.Addf(journal.KindNode, "", "the role of this site is now %s", role)
		},
	})
	return err
}

// settings returns those options of this node that are stored in the site's state.
func (n *Node) settings() standby.Settings {
	return standby.Settings{
		Delay:     n.cfg.Standby.Delay,
		Requests:  n.requestOptions(),
		MaxLag:    n.cfg.Standby.MaxLag,
		Bounded:   n.site.StoredMaxLag() > 0,
		HasStores: n.cfg.Archive.Store != nil || n.cfg.Standby.Paired(),
	}
}

// memberSettings implements standby.Config.Members.
func (n *Node) memberSettings(ctx context.Context) (all []standby.Settings, complete bool) {
	if n.member == nil {
		return []standby.Settings{n.settings()}, true
	}
	for _, answer := range n.askMembers(ctx, archiveRequest{}) {
		if answer.Settings != nil {
			answer.Settings.HasStores = answer.Settings.HasStores || answer.Status != nil // version 0.5.0 does not send HasStores, only its archive's status
			all = append(all, *answer.Settings)
		}
	}
	return all, len(all) > 0 && len(all) >= len(n.member.cluster.Members())
}

// reachCatalog returns an error if the catalog has no quorum.
func (n *Node) reachCatalog(ctx context.Context) error {
	if n.member == nil {
		return nil
	}
	_, err := n.member.cluster.ConfirmEviction(ctx)
	return err
}

// startSite checks the site's role, bounded by the context opening, and then tracks the role until the context running ends. archived
// is the lineage that startArchive returned.
func (n *Node) startSite(opening, running context.Context, archived string) {
	if n.alwaysPrimary() {
		return
	}
	if n.member == nil || !n.hadData && len(n.cfg.Cluster.Peers) > 0 && n.host.LocalSite() == nil {
		_ = n.site.Refresh(opening) // on failure, site.Run retries
	}
	joins := n.member != nil && len(n.cfg.Cluster.Peers) > 0 && n.cfg.Cluster.Expect == 0
	finalized := n.store.Finalized()
	if !finalized && n.member != nil && n.cfg.Standby.Paired() {
		finalized = n.member.cluster.FinalizationBegun(opening)
	}
	wasEmpty := n.cfg.Archive.Store != nil && !n.hadData
	n.site.CheckAtStart(opening, standby.Start{
		Archived: archiver.ParseLineage(archived), New: !n.hadData && !joins, Finalized: finalized,
		Joined: wasEmpty && n.member != nil && !n.member.cluster.Founder(),
	})
	n.outside.Go(func() { n.site.Run(running) })
	if n.member == nil || n.restoredSite != nil {
		n.site.AwaitRole(opening)
	}
}

// alwaysPrimary reports whether the role cannot change while the node runs.
func (n *Node) alwaysPrimary() bool {
	return n.member == nil && n.cfg.Archive.Store == nil && !n.cfg.Standby.Paired() && n.host.LocalSite().Sequence == 0
}

// beginRead is begin for a read of data.
func (n *Node) beginRead(ctx context.Context) error {
	if err := n.begin(ctx); err != nil {
		return err
	}
	return n.site.AdmitRead(ctx)
}

// confirmRead checks, after a read of some shards, that the site's role still allows the result to be returned.
func (n *Node) confirmRead(ctx context.Context, shards []base.ShardID) error {
	return n.site.ConfirmRead(ctx, shards)
}

// beginOnPrimary is begin for a call that only the primary serves.
func (n *Node) beginOnPrimary(ctx context.Context) error {
	if err := n.begin(ctx); err != nil {
		return err
	}
	return n.site.AdmitWrite(ctx)
}

// watchOnPrimary is watchVisible, but ends with base.ErrStandby when the site is demoted.
func (n *Node) watchOnPrimary(ctx context.Context, r replication.WatchRequest) iter.Seq2[base.Event, error] {
	return func(yield func(base.Event, error) bool) {
		if err := n.site.Admit(ctx); err != nil {
			yield(base.Event{}, err)
			return
		}
		term := n.site.Term()
		watching, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(term, cancel)()
		for e, err := range n.watchVisible(watching, r) {
			if err != nil && term.Err() != nil && ctx.Err() == nil {
				err = base.ErrStandby
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

// SiteRole returns the role as this node knows it. It does not wait.
func (n *Node) SiteRole() base.SiteRole { return n.site.Role() }

// StandbyStatus returns the role of the site, and the progress of a standby.
func (n *Node) StandbyStatus(ctx context.Context) (base.StandbyStatus, error) {
	return inspect(ctx, n, "standbystatus", func() (base.StandbyStatus, error) {
		err := n.site.Refresh(ctx)
		status := n.site.Status()
		if err != nil && status.Role != base.SitePrimary {
			status.Error = "this status may be out of date: " + err.Error()
		}
		return status, nil
	})
}

// Standbys returns the standbys that have recently reported to this primary.
func (n *Node) Standbys(ctx context.Context) ([]base.KnownStandby, error) {
	return inspect(ctx, n, "standbys", func() ([]base.KnownStandby, error) { return n.site.Standbys(ctx) })
}

// Demote makes a primary a standby.
func (n *Node) Demote(ctx context.Context) (base.StandbyStatus, error) {
	return n.changeRole(ctx, call{name: "demote"}, func(ctx context.Context) error { return n.site.Demote(ctx, n.checkArchiveWorks) })
}

// Promote makes a standby the primary, or starts a drill.
func (n *Node) Promote(ctx context.Context, p Promotion) (base.StandbyStatus, error) {
	c := call{name: "promote"}
	switch {
	case p.Drill:
		c.about = "for a drill"
	case p.Force:
		c.about = "by force"
	}
	if c.about != "" && p.To != 0 {
		c.about += fmt.Sprintf(", to version %d", p.To)
	}
	return n.changeRole(ctx, c, func(ctx context.Context) error { return n.site.Promote(ctx, p) })
}

func (n *Node) changeRole(ctx context.Context, c call, change func(context.Context) error) (base.StandbyStatus, error) {
	err := n.manage(ctx, c, -1, n.begin, func() error {
		lasting, release := n.life.Until(ctx)
		defer release()
		n.awaitFormat(lasting)
		err := change(lasting)
		n.tellReplicaless(ctx)
		if err != nil && n.life.Down() {
			return &base.Error{Outcome: base.OutcomeUnknown, Err: n.life.refusal()}
		}
		return err
	})
	if err != nil {
		return base.StandbyStatus{}, err
	}
	return n.site.Status(), nil
}

// checkArchiveWorks returns an error if this node cannot write to the archive, or if the archive lags too far for a demotion.
func (n *Node) checkArchiveWorks(ctx context.Context) error {
	if err := n.archiver.Load().CanWrite(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second/2) // keep the wait short, because a node may be down
	defer cancel()
	if lag := n.archiveStatus(ctx, archiveRequest{}).Lag; lag > maxDemotionLag+2*n.cfg.Archive.Interval {
		return fmt.Errorf("%w: it is %v behind; wait until it has caught up", base.ErrUnavailable, lag.Round(time.Second))
	}
	return nil
}

// updateSiteAlerts raises or clears the alerts about the site's role and the bound on loss.
func (n *Node) updateSiteAlerts() {
	alerts := n.site.Alerts()
	n.alert(alertStandby, alerts.Behind, alerts.Behind != "")
	n.alert(alertSuperseded, alerts.Superseded, alerts.Superseded != "")
	n.alert(alertSiteConflict, alerts.Conflict, alerts.Conflict != "")
	n.alert(alertStandbySilent, alerts.Silent, alerts.Silent != "")
	n.alert(alertStandbyUnready, alerts.Unready, alerts.Unready != "")
	n.alert(alertLostWrites, alerts.LostWrites, alerts.LostWrites != "")
	n.alert(alertMaxLagNear, alerts.LagNear, alerts.LagNear != "")
	n.alert(alertMaxLagVoid, alerts.LagUnenforced, alerts.LagUnenforced != "")
}

// recheckStandby reruns the checks that the standby could take over, so that a diagnosis is current. If the object store hangs, it
// returns after standbyCheckTimeout.
func (n *Node) recheckStandby(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, standbyCheckTimeout)
	defer cancel()
	n.site.CheckNow(ctx)
	n.updateSiteAlerts()
}

// Requests implements archiver.Source.
func (s archiveSource) Requests() base.RequestLimits { return s.n.host.RequestLimits() }

// Fork implements archiver.Source.
func (s archiveSource) Fork() base.Version { return s.n.site.Fork() }
