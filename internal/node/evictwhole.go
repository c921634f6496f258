package node

import (
	"context"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/eviction"
)

// evictsWhole reports whether eviction must remove only whole primaries, which is so if any member has eviction.WholeLabel.
func (n *Node) evictsWhole() bool {
	labeled := func(m base.Member) bool { return m.Labels[eviction.WholeLabel] == "true" }
	return labeled(base.Member{Labels: n.currentLabels()}) || slices.ContainsFunc(n.Members(), labeled)
}

// replaceEviction sets the rules, and returns once no node can evict a new key under the old ones.
func (n *Node) replaceEviction(ctx context.Context, rules []base.EvictionRule) error {
	var err error
	hadRules := true
	if n.member == nil {
		err = n.setOwnEviction(rules)
	} else {
		c := n.member.cluster
		_, unconfirmed := c.ConfirmEviction(ctx) // refreshes the catalog, so that EvictionSet is current
		hadRules = unconfirmed != nil || c.EvictionSet()
		err = c.SetEviction(ctx, rules, false)
	}
	if err == nil && hadRules && n.evictsWhole() {
		time.Sleep(eviction.RuleLease)
	}
	return err
}
