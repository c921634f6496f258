package standby

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// resumeWait is how long a command to resume the bound waits for write leases. It is longer than the archiver's retries take
// after an outage.
const resumeWait = 30 * time.Second

// Suspend suspends the bound on loss if on is true, and otherwise resumes it, on all nodes that respond. The other nodes learn of
// the command when they return.
func (s *Site) Suspend(ctx context.Context, on bool) error {
	if s.Role() != base.SitePrimary {
		return fmt.Errorf("%w: only a primary has a bound on loss", base.ErrStandby)
	}
	lineage, err := s.cfg.Host.Lineage()
	if err != nil {
		return err
	}
	if s.knownMaxLag() == 0 && !s.known.Load().Bound.withdrawing() {
		return fmt.Errorf("%w: this site has no bound on loss; it is set with --archive-max-lag or Archive.MaxLag", base.ErrInvalid)
	}
	s.exchangeLeases(ctx, readTimeout) // learn of earlier commands, so that this one is the latest whatever the clocks say
	command := Suspension{Lineage: lineage, At: max(s.now(), s.LeaseReport().Suspension.At+1), On: on}
	if !on {
		return (&resumption{Site: s, command: command}).run(ctx)
	}
	s.NoteSuspension(command)
	s.exchangeLeases(ctx, briefTimeout)
	return nil
}

// resumption is a command that ends a suspension.
type resumption struct {
	*Site
	command Suspension
}

// run resumes the bound. It does so even if no lease arrives or the caller gives up, because a failover may depend on this
// primary stopping its writes.
func (r *resumption) run(ctx context.Context) error {
	r.awaitLeases(ctx)
	r.NoteSuspension(r.command)
	_, silent := r.exchangeLeases(context.WithoutCancel(ctx), briefTimeout)
	switch b := r.known.Load().Bound; {
	case b.withdrawing():
		return fmt.Errorf("%w: %s", base.ErrInvalid, r.describeWithdrawal(b))
	case r.lease.suspended.Load():
		return fmt.Errorf("%w: a later command has suspended the bound again", base.ErrConflict)
	case len(silent) > 0:
		return &base.Error{Outcome: base.OutcomeUnknown, Err: fmt.Errorf("%w: the bound may still be suspended on the nodes %v, which did not respond; "+
			"repeat the call once they are reachable or removed", base.ErrIndeterminate, silent)}
	}
	return nil
}

// awaitLeases waits until all nodes have write leases, so that resuming the bound stops no writes. It waits at most resumeWait,
// or half of the time until the caller's deadline.
func (r *resumption) awaitLeases(ctx context.Context) {
	wait := resumeWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for r.lease.suspended.Load() && r.lease.bounded.Load() && !r.allHaveLeases(ctx) {
		if !backoff.Sleep(ctx, tick) {
			return
		}
	}
}

// allHaveLeases reports whether each node that responds has more than half of a lease left, which lasts until the next lease can
// reach it.
func (r *resumption) allHaveLeases(ctx context.Context) bool {
	reports, _ := r.exchangeLeases(ctx, readTimeout)
	tooShort := func(report LeaseReport) bool { return report.Remaining <= r.knownMaxLag()/2 }
	return !slices.ContainsFunc(append(reports, r.LeaseReport()), tooShort)
}
