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

// beginData is begin for a write of data: it also checks the site's role and the bound on loss. The bound is checked here and not in
// replication.Host, because the host also commits the empty commands that the archiver needs to meet the bound again.
func (n *Node) beginData(ctx context.Context) error {
	if err := n.begin(ctx); err != nil {
		return err
	}
	return n.site.AdmitData(ctx)
}

// confirmData returns the final error of a write: err, or, if err is nil, an error if the bound on loss forbids acknowledging the write.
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
	n.updateSiteAlerts()
	return n.site.Status(), nil
}
