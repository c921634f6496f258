package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/storage"
)

const (
	savedPolicyVersion = 1
	// recordPolicyTimeout bounds how long a change of roles or eviction rules waits for its record in the archive's feed.
	recordPolicyTimeout = 2 * time.Second
)

// The keys under which a backup holds the roles and eviction rules, among the metadata entries of storage.NodeShard. A restore
// removes these entries from the store, because they would otherwise be copied into the next backup.
const (
	rolesEntry    = "roles"
	evictionEntry = "eviction"
)

// savedPolicy holds the roles and eviction rules, which backups and the archive store in addition to the shards' data.
type savedPolicy struct {
	epoch    base.Version // the catalog's epoch; 0 on a standalone node, whose records are always in order
	roles    []byte       // a cluster.PolicyFile without tokens; empty if roles were not saved
	eviction []byte       // a cluster.EvictionFile; empty if rules were never set
}

// encode returns version u8 | epoch u64 | roles | eviction rules. The last two are prefixed with their lengths.
func (p savedPolicy) encode() []byte {
	buf := wire.AppendUint64([]byte{savedPolicyVersion}, uint64(p.epoch))
	return wire.AppendBytes(wire.AppendBytes(buf, p.roles), p.eviction)
}

// decodeSavedPolicy is the inverse of encode. The result aliases buf.
func decodeSavedPolicy(buf []byte) (savedPolicy, error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); v != savedPolicyVersion {
		r.Fail("version %d, expected %d", v, savedPolicyVersion)
	}
	p := savedPolicy{epoch: base.Version(r.Uint64()), roles: r.Bytes(len(buf)), eviction: r.Bytes(len(buf))}
	if err := r.Close(); err != nil {
		return savedPolicy{}, fmt.Errorf("%w: archived roles and eviction rules: %w", base.ErrCorrupt, err)
	}
	return p, nil
}

// addTo adds the policy to the source of a backup.
func (p savedPolicy) addTo(from storage.Source) storage.Source {
	if len(p.roles) > 0 {
		from = storage.AddNodeEntry(from, []byte(rolesEntry), p.roles)
	}
	if len(p.eviction) > 0 {
		from = storage.AddNodeEntry(from, []byte(evictionEntry), p.eviction)
	}
	return from
}

// policyToSave returns the current eviction rules and, if withRoles is set, the roles. It omits the rules until the upgrade is
// finalized, because version 0.2.0 would copy them into all backups of a restored node.
func (n *Node) policyToSave(ctx context.Context, withRoles bool) (p savedPolicy, err error) {
	var policy *access.Policy
	if withRoles {
		if policy, err = n.rules.AwaitPolicy(ctx); err != nil {
			return p, err
		}
	}
	if n.member != nil {
		policy, p.eviction, p.epoch, err = n.member.cluster.SavedPolicy()
	} else if rules := n.evictionRules(); len(rules) > 0 {
		p.eviction = cluster.EncodeEviction(rules)
	}
	if !n.Finalized() {
		p.eviction = nil
	}
	if !withRoles {
		return p, nil
	}
	if err == nil {
		p.roles, err = cluster.EncodePolicy(policy.RoleItems())
	}
	return p, err
}

// recordPolicy adds the current roles and eviction rules to the archive's feed, unless they equal known. It returns the policy that it
// recorded, or known if it recorded nothing.
func (n *Node) recordPolicy(ctx context.Context, known savedPolicy) (savedPolicy, error) {
	ctx, cancel := context.WithTimeout(ctx, recordPolicyTimeout)
	defer cancel()
	select {
	case n.recording <- struct{}{}:
		defer func() { <-n.recording }()
	case <-ctx.Done():
		return known, base.ContextEndedError(ctx)
	}
	p, err := n.policyToSave(ctx, true)
	if err != nil || slices.Equal(p.roles, known.roles) && slices.Equal(p.eviction, known.eviction) {
		return known, err
	}
	if err := n.host.RecordPolicy(ctx, p.encode()); err != nil {
		return known, err
	}
	return p, nil
}

// policyChanged records a change of roles or eviction rules before its call returns, so that all later restore points have it.
// If that fails, followPolicy records the change later.
func (n *Node) policyChanged(ctx context.Context) {
	if n.cfg.Archive.Store == nil || !n.Finalized() || n.site.Role() != base.SitePrimary {
		return
	}
	if _, err := n.recordPolicy(ctx, savedPolicy{}); err != nil {
		n.cfg.Logger.Warn("a change of roles or eviction rules has not reached the archive yet; the archiving node will retry", "error", err)
	}
}

// followPolicy records the changes that policyChanged has missed, such as those of a node that crashed, and the options of a
// restarted standalone node. It runs until ctx ends, but is idle unless this node is the archiving node.
func (n *Node) followPolicy(ctx context.Context) {
	var (
		recorded savedPolicy
		policy   *access.Policy // policy and rules are the values at the last successful recordPolicy
		rules    []base.EvictionRule
	)
	for active := true; active; active = backoff.Sleep(ctx, watchInterval) {
		if !n.Finalized() || !(archiveSource{n}).Leads() {
			recorded, policy = savedPolicy{}, nil
			continue
		}
		nextPolicy, nextRules := n.rules.KnownPolicy(), n.evictionRules()
		if nextPolicy == policy && slices.Equal(nextRules, rules) {
			continue
		}
		var err error
		if recorded, err = n.recordPolicy(ctx, recorded); err == nil {
			policy, rules = nextPolicy, nextRules
		}
	}
}
