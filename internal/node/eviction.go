package node

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/eviction"
)

// SortedEviction returns a copy of rules sorted by prefix. Nodes compare their rules in this order.
func SortedEviction(rules []base.EvictionRule) []base.EvictionRule {
	return slices.SortedFunc(slices.Values(rules), func(a, b base.EvictionRule) int { return strings.Compare(a.Prefix, b.Prefix) })
}

func setEvictionCall(rules []base.EvictionRule) call {
	return call{name: "seteviction", about: base.DescribeEviction(rules)}
}

// startEviction starts to enforce the eviction rules, until ctx ends. A standalone node without rules runs nothing.
func (n *Node) startEviction(ctx context.Context) error {
	e, rules := &n.host.Evictor, n.evictionRules()
	cfg := eviction.Config{Shards: n.host.EvictionShards(), Limits: n.cfg.Limits, Logger: n.cfg.Logger, Whole: n.evictsWhole}
	switch {
	case n.member != nil:
		cfg.Cluster = n.member.cluster
		e.Init(cfg)
		if len(n.cfg.Eviction) > 0 {
			n.workers.Go(func() { n.offerEviction(ctx) })
		}
	case len(rules) == 0 && n.alwaysPrimary():
		return nil
	case len(rules) == 0: // as a standby, the node may receive the primary's rules later
		e.Init(cfg)
	default:
		e.Init(cfg)
		if err := n.manage(ctx, setEvictionCall(rules), -1, n.begin, func() error { e.SetRules(rules); return nil }); err != nil {
			return err
		}
	}
	n.workers.Go(func() { e.Run(ctx) })
	return nil
}

// The delay between two attempts of offerEviction doubles from firstOfferPause up to maxOfferPause.
const firstOfferPause, maxOfferPause = 100 * time.Millisecond, 5 * time.Second

// offerEviction installs this node's configured rules in a cluster that has never had eviction rules. It waits until all members have
// been opened with the same rules.
func (n *Node) offerEviction(ctx context.Context) {
	c, rules := n.member.cluster, n.cfg.Eviction
	for attempt := 0; !c.EvictionSet(); attempt++ {
		if c.LeadsCatalog() && n.site.Role() == base.SitePrimary && c.EvictionAgreed(ctx) {
			// A failure is recorded in the event log, and the loop retries.
			_ = n.manage(ctx, setEvictionCall(rules), -1, n.begin, func() error { return c.SetEviction(ctx, rules, true) })
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(backoff.Delay(firstOfferPause, maxOfferPause, attempt)):
		}
	}
}

// Eviction returns the eviction rules with their usage.
func (n *Node) Eviction(ctx context.Context) ([]base.EvictionStatus, error) {
	return inspect(ctx, n, "eviction", func() ([]base.EvictionStatus, error) {
		rules := n.evictionRules()
		if n.member != nil {
			var err error
			if rules, err = n.member.cluster.ConfirmEviction(ctx); err != nil {
				rules = n.member.cluster.EvictionRules() // without a quorum, this node's cached rules are still useful, as in Settings
			}
		}
		all, known := make([]base.EvictionStatus, len(rules)), n.host.Evictor.Status()
		for i, r := range rules {
			all[i].EvictionRule = r
			if at := slices.IndexFunc(known, func(s base.EvictionStatus) bool { return s.EvictionRule == r }); at >= 0 {
				all[i] = known[at]
			}
		}
		return all, nil
	})
}

// SetEviction replaces the eviction rules of the cluster.
func (n *Node) SetEviction(ctx context.Context, rules []base.EvictionRule) error {
	rules = SortedEviction(rules)
	if err := base.CheckEviction(rules); err != nil {
		return n.Refuse(ctx, "seteviction", err)
	}
	return n.manage(ctx, setEvictionCall(rules), -1, n.beginOnPrimary, func() error {
		for _, r := range rules {
			if n.who != nil { // a rule deletes keys, so the caller needs write permission for them
				if err := n.who.mayAll(access.MayWrite, base.PrimaryPrefix(r.Prefix)); err != nil {
					return err
				}
			}
		}
		err := n.site.ChangePolicy(ctx, func() error { return n.replaceEviction(ctx, rules) })
		if err == nil {
			n.policyChanged(ctx)
		}
		return err
	})
}
