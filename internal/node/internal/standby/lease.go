package standby

import (
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// Suspension is the latest operator command that has suspended or resumed the bound on loss of a lineage. It must work without a
// quorum, so nodes do not store it but pass it on to one another.
type Suspension struct {
	Lineage uint32       `json:"lineage"`
	At      base.Version `json:"at"` // the latest command wins
	On      bool         `json:"on"`
}

// LeaseReport is what one node tells another about its write lease and the bound on loss.
type LeaseReport struct {
	Remaining  time.Duration `json:"remaining_ns,omitempty"`
	Suspension Suspension    `json:"suspension,omitzero"`
	// Checked means that the node has finished its startup check for a successor. Rival means that it has found a successor that
	// the site's state does not show yet. Nodes without replicas rely on both.
	Checked bool `json:"checked,omitempty"`
	Rival   bool `json:"rival,omitempty"`
}

// LeaseReport returns this node's write lease, and the suspension that it knows of. It does not wait.
func (s *Site) LeaseReport() LeaseReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	report := s.lease.report()
	report.Checked = s.started.Load() && !s.checking.Load()
	report.Rival = s.rival.Next != 0
	return report
}

// NoteSuspension records a command to suspend or resume the bound, unless it is for another lineage or this node knows a later
// command.
func (s *Site) NoteSuspension(command Suspension) {
	if command.At == 0 {
		return
	}
	if lineage, err := s.cfg.Host.Lineage(); err != nil || lineage != command.Lineage {
		return
	}
	s.lease.note(command)
}

// exchangeLeases sends this node's suspension to the other members, and adopts their suspensions and write leases. To be safe, it
// counts an adopted lease from the moment before it asked. It returns the members' reports, and the members that did not respond
// within the timeout.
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

// followLease runs on every member, and regularly fetches the write lease from the other members. Only the archiving node renews
// the lease, but any node may pass it on.
func (s *Site) followLease(ctx context.Context) {
	for ctx.Err() == nil {
		changed, wait := s.lease.wanted.Changed(), time.Hour
		if s.lease.bounded.Load() && s.serving.Load() {
			wait = renewalInterval(s.knownMaxLag()) / 2
			began := time.Now()
			s.exchangeLeases(ctx, min(wait/2, readTimeout))
			if !s.lease.allowsWrites() {
				wait = min(wait, 2*tick)
			}
			wait = max(wait-time.Since(began), tick/4)
		}
		backoff.SleepOrWake(ctx, wait, changed)
	}
}

// knownMaxLag returns the stored bound on loss or, if none is known, this node's Options.MaxLag.
func (s *Site) knownMaxLag() time.Duration {
	if stored := s.known.Load().Bound.MaxLag; stored > 0 {
		return stored
	}
	return s.cfg.MaxLag
}

// awaitLease reports whether the bound on loss lets this node acknowledge a write. It waits up to leaseGrace for the node's first
// lease.
func (s *Site) awaitLease(ctx context.Context) bool {
	if s.lease.allowsWrites() {
		return true
	}
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	for {
		changed := s.lease.changed.Changed()
		if s.lease.allowsWrites() {
			return true
		}
		grace := s.lease.graceLeft()
		if grace <= 0 || !backoff.SleepOrWake(ctx, min(grace, tick), changed) {
			return false
		}
	}
}

// wantsFirstLease reports whether the leader should check the archive more often, because writes are waiting for their first
// lease or the bound is about to take effect.
func (s *Site) wantsFirstLease() bool {
	b := s.known.Load().Bound
	turningOn := s.cfg.MaxLag > 0 && !b.Published && s.cfg.Host.UsesFormat(base.Format050)
	return s.lease.isNew() && (turningOn || !s.lease.allowsWrites())
}

// AcceptsWrites reports whether the site is the primary, and the bound on loss allows writes. It does not wait.
func (s *Site) AcceptsWrites() bool {
	superseded := s.gate != nil && s.gate.rival.Load()
	return s.Role() == base.SitePrimary && s.lease.allowsWrites() && !superseded
}

// CheckBound returns the error that a write would get, if this node belongs to a primary and the bound on loss makes it refuse
// writes. It does not wait.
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

// AdmitData is AdmitWrite for a write of user data, which the bound on loss can also refuse.
func (s *Site) AdmitData(ctx context.Context) error {
	if err := s.AdmitWrite(ctx); err != nil {
		return err
	}
	if !s.awaitLease(ctx) {
		return s.errStopped()
	}
	return nil
}

// ConfirmData must be called before a write is acknowledged. It fails if this node has no write lease, because the other site may
// then have taken over without that write.
func (s *Site) ConfirmData(ctx context.Context) error {
	if s.gate != nil && s.gate.wasPaused() {
		s.gate.poll(ctx)
	}
	if s.awaitLease(ctx) {
		return nil
	}
	return &base.Error{Outcome: base.OutcomeUnknown, Err: fmt.Errorf("%w: this site has applied the write, but a failover may discard it, "+
		"because the archive was not confirmed within %v (--archive-max-lag); retry with the same request ID", base.ErrIndeterminate, s.knownMaxLag())}
}

// followBound updates the write lease when the known state changes from old to v. REQUIRES: mu is held.
func (s *Site) followBound(old, v *view, roleBefore base.SiteRole) {
	mayBeStored := !v.confirmed && s.cfg.MaxLag > 0 && s.inCluster() && s.cfg.Host.Store.ClusterFormat() >= base.Format050
	s.lease.follow(boundView{
		bounded:    v.Bound.MaxLag > 0 || mayBeStored,
		removed:    v.confirmed && v.Bound.MaxLag == 0 && s.cfg.MaxLag == 0,
		newRole:    s.role != roleBefore || v.confirmed != old.confirmed,
		newLineage: old.confirmed && v.Lineage != old.Lineage,
	})
}
