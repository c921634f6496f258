package node

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/standby"
)

const (
	alertMaxLagNear = "archive_lag_bound"
	alertMaxLagVoid = "archive_lag_unbounded"
)

// beginData is begin for a write of data. The bound on loss is checked here and not in the host, which also commits the empty
// commands with which the archiver renews it.
func (n *Node) beginData(ctx context.Context) error {
	if err := n.begin(ctx); err != nil {
		return err
	}
	return n.site.AdmitData(ctx)
}

// confirmData returns the error of a write, which may be that the bound on loss forbids acknowledging it.
func (n *Node) confirmData(ctx context.Context, err error) error {
	if err != nil {
		return err
	}
	return n.site.ConfirmData(ctx)
}

// confirmEach is confirmData for independent writes.
func (n *Node) confirmEach(ctx context.Context, results []base.Result) {
	refusal := n.site.ConfirmData(ctx)
	for i := 0; refusal != nil && i < len(results); i++ {
		if results[i].Err == nil {
			results[i] = base.Result{Key: results[i].Key, Err: refusal}
		}
	}
}

// exchangeLeases implements standby.Config.ExchangeLeases.
func (n *Node) exchangeLeases(ctx context.Context, suspension standby.Suspension) (reports []standby.LeaseReport, silent []string) {
	if n.member == nil {
		return nil, nil
	}
	answers := n.askMembers(ctx, archiveRequest{Suspension: suspension})
	for _, answer := range answers {
		reports = append(reports, answer.Lease)
	}
	return reports, slices.DeleteFunc(n.member.cluster.Members(), func(node string) bool {
		_, responded := answers[node]
		return responded
	})
}

// AcceptsWrites reports whether the site is the primary, and within its bound on loss. It does not wait.
func (n *Node) AcceptsWrites() bool { return n.site.AcceptsWrites() }

// SuspendMaxLag suspends or resumes the bound on loss.
func (n *Node) SuspendMaxLag(ctx context.Context, suspend bool) (base.StandbyStatus, error) {
	c := call{name: "resumemaxlag"}
	if suspend {
		c.name = "suspendmaxlag"
	}
	change := func() error {
		defer n.tellReplicaless(ctx)
		return n.site.Suspend(ctx, suspend)
	}
	if err := n.manage(ctx, c, -1, n.begin, change); err != nil {
		return base.StandbyStatus{}, err
	}
	n.lookSite()
	return n.site.Status(), nil
}
