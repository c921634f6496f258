package node

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/standby"
)

// sitePolicies implements standby.Policies. The encoding is a savedPolicy whose roles include the tokens.
type sitePolicies struct{ n *Node }

// Known implements standby.Policies.
func (s sitePolicies) Known() any {
	return [2]any{s.n.rules.KnownPolicy(), string(cluster.EncodeEviction(s.n.evictionRules()))}
}

// Export implements standby.Policies.
func (s sitePolicies) Export(ctx context.Context) (none standby.Policy, err error) {
	var saved savedPolicy
	var policy *access.Policy
	version := base.VersionAt(s.n.host.Now())
	if s.n.member == nil {
		policy, err = s.n.rules.Policy()
		saved.eviction = cluster.EncodeEviction(s.n.evictionRules())
	} else if _, err = s.n.member.cluster.ConfirmEviction(ctx); err == nil { // refreshes the whole catalog, not only the eviction rules
		policy, saved.eviction, version, err = s.n.member.cluster.SavedPolicy()
	}
	if err != nil {
		return none, err
	}
	items := policy.Items()
	saved.roles, err = cluster.EncodePolicy(items)
	return standby.Policy{Version: version, Encoded: saved.encode(), Empty: len(items)+len(s.n.evictionRules()) == 0}, err
}

// Import implements standby.Policies.
func (s sitePolicies) Import(ctx context.Context, encoded []byte, local func([]base.Item) ([]base.Key, error)) error {
	saved, err := decodeSavedPolicy(encoded)
	if err != nil {
		return err
	}
	items, err := cluster.DecodePolicy(saved.roles)
	if err != nil {
		return err
	}
	primary, err := access.New(items)
	if err != nil {
		return err
	}
	err = s.n.rules.ChangePolicy(ctx, func(have *access.Policy) ([]base.Write, error) {
		kept, err := local(items)
		if err != nil {
			return nil, err
		}
		return have.Follow(primary, kept, s.n.host.Wall())
	})
	if err != nil {
		return err
	}
	return s.importEviction(ctx, saved.eviction)
}

// importEviction installs the primary's eviction rules. As in a restore, rules in the options of a standalone node take precedence.
func (s sitePolicies) importEviction(ctx context.Context, encoded []byte) error {
	rules, err := cluster.DecodeEviction(encoded)
	switch {
	case err != nil || slices.Equal(rules, s.n.evictionRules()):
		return err
	case s.n.member != nil:
		return s.n.member.cluster.SetEviction(ctx, rules, false)
	case len(s.n.cfg.Eviction) > 0:
		return nil
	}
	s.n.eviction.restored.Store(true)
	return s.n.setOwnEviction(rules)
}
