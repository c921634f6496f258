package standby

import (
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// Suspension is the last command that has suspended or resumed the bound of a lineage. The nodes pass it on, because it must work
// without a quorum. They do not store it.
type Suspension struct {
	Lineage uint32       `json:"lineage"`
	At      base.Version `json:"at"` // the latest command wins
	On      bool         `json:"on"`
}

// LeaseReport is what one node tells another about the bound.
type LeaseReport struct {
	Remaining  time.Duration `json:"remaining_ns,omitempty"`
	Suspension Suspension    `json:"suspension,omitzero"`
	// Checked says that the node has ended its check at startup, and Rival that it has found a successor which the state does not
	// show yet. Nodes without replicas rely on them.
	Checked bool `json:"checked,omitempty"`
	Rival   bool `json:"rival,omitempty"`
}

// LeaseReport returns the lease of this node, and the suspension that it knows. It does not wait.
func (s *Site) LeaseReport() LeaseReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	report := s.lease.report()
	report.Checked = s.started.Load() && !s.checking.Load()
	report.Rival = s.rival.Next != 0
	return report
}

// NoteSuspension records a command, unless this node knows a later one or it is for another lineage.
func (s *Site) NoteSuspension(command Suspension) {
	if command.At == 0 {
		return
	}
	if lineage, err := s.cfg.Host.Lineage(); err != nil || lineage != command.Lineage {
		return
	}
	s.lease.note(command)
}

// exchangeLeases tells the members the suspension, and takes over their leases. It counts those from before it asks. It returns
// their reports, and the members that did not respond within a timeout.
func (s *Site) exchangeLeases(ctx context.Context, timeout time.Duration) (_ []LeaseReport, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	asked := time.Now()
	reports, silent := s.cfg.ExchangeLeases(ctx, s.LeaseReport().Suspension)
	for _, r := range reports {
		s.NoteSuspension(r.Suspension)
		if r.Remaining > 0 {
			s.lease.grant(&writeLease{began: asked, length: r.Remaining})
		}
	}
	return reports, silent
}

// followLease runs on every member. Only the archiving node renews the lease, but any node may pass it on.
func (s *Site) followLease(ctx context.Context) {
	for ctx.Err() == nil {
		changed, wait := s.lease.wanted.Changed(), time.Hour
		if s.lease.bounded.Load() && s.serving.Load() {
			wait = renewalInterval(s.knownMaxLag()) / 2
			began := time.Now()
			s.exchangeLeases(ctx, min(wait/2, readTimeout))
			if !s.lease.holds() {
				wait = min(wait, 2*tick)
			}
			wait = max(wait-time.Since(began), tick/4)
		}
		backoff.SleepOrWake(ctx, wait, changed)
	}
}

// knownMaxLag returns the stored bound or, until that is known, this node's own.
func (s *Site) knownMaxLag() time.Duration {
	if stored := s.known.Load().Bound.MaxLag; stored > 0 {
		return stored
	}
	return s.cfg.MaxLag
}

// awaitLease reports whether the bound lets this node acknowledge a write. It waits for the first lease.
func (s *Site) awaitLease(ctx context.Context) bool {
	if s.lease.holds() {
		return true
	}
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	for {
		changed := s.lease.changed.Changed()
		if s.lease.holds() {
			return true
		}
		grace := s.lease.graceLeft()
		if grace <= 0 || !backoff.SleepOrWake(ctx, min(grace, tick), changed) {
			return false
		}
	}
}

// wantsFirstLease reports whether the leader should hurry, because writes wait for a lease or the bound is about to take effect.
func (s *Site) wantsFirstLease() bool {
	b := s.known.Load().Bound
	turningOn := s.cfg.MaxLag > 0 && !b.Published && s.cfg.Host.UsesFormat(base.Format050)
	return s.lease.isNew() && (turningOn || !s.lease.holds())
}

// AcceptsWrites reports whether the site is the primary, and within its bound. It does not wait.
func (s *Site) AcceptsWrites() bool {
	superseded := s.gate != nil && s.gate.rival.Load()
	return s.Role() == base.SitePrimary && s.lease.holds() && !superseded
}

// CheckBound returns the error of a write, if the bound makes this node of a primary refuse writes. It does not wait.
func (s *Site) CheckBound() error {
	if !s.lease.exceeded() || s.Role() != base.SitePrimary {
		return nil
	}
	return s.errStopped()
}

func (s *Site) errStopped() error {
	return fmt.Errorf("%w, because %s; repair the archive or the quorum, or run cachectl archive max-lag suspend if nobody will force a standby. "+
		"If a standby has been promoted, use that", base.LagExceededError{}, s.whyStopped())
}

// whyStopped says why this node has no lease.
func (s *Site) whyStopped() string {
	if s.cfg.Archive.Store == nil && !s.cfg.NoReplicas {
		return fmt.Sprintf("this node has no --archive, and no other has confirmed one within %v (--archive-max-lag), "+
			"which applies until all members run without it", s.knownMaxLag())
	}
	return fmt.Sprintf("the archive was not confirmed within %v (--archive-max-lag)", s.knownMaxLag())
}

// AdmitData is AdmitWrite for a write of data, which the bound can stop too.
func (s *Site) AdmitData(ctx context.Context) error {
	if err := s.AdmitWrite(ctx); err != nil {
		return err
	}
	if !s.awaitLease(ctx) {
		return s.errStopped()
	}
	return nil
}

// ConfirmData must precede the acknowledgment of a write. Without a lease, the other site may have taken over without that write.
func (s *Site) ConfirmData(ctx context.Context) error {
	if s.gate != nil && s.gate.wasPaused() {
		s.gate.look(ctx)
	}
	if s.awaitLease(ctx) {
		return nil
	}
	return &base.Error{Outcome: base.OutcomeUnknown, Err: fmt.Errorf("%w: this site has applied the write, but a failover may discard it, "+
		"because the archive was not confirmed within %v (--archive-max-lag); retry with the same request ID", base.ErrIndeterminate, s.knownMaxLag())}
}

// followBound derives what the bound means for this node from a new view. REQUIRES: mu is held.
func (s *Site) followBound(old, v *view, roleBefore base.SiteRole) {
	mayBeStored := !v.confirmed && s.cfg.MaxLag > 0 && s.inCluster() && s.cfg.Host.Store.ClusterFormat() >= base.Format050
	s.lease.follow(boundView{
		bounded:    v.Bound.MaxLag > 0 || mayBeStored,
		removed:    v.confirmed && v.Bound.MaxLag == 0 && s.cfg.MaxLag == 0,
		newRole:    s.role != roleBefore || v.confirmed != old.confirmed,
		newLineage: old.confirmed && v.Lineage != old.Lineage,
	})
}
