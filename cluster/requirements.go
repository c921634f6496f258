package cluster

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
)

// This file keeps a node from weakening the cluster's requirements, such as auditing and encryption. For how the requirements
// are derived from the nodes' options, see catalog/requirements.go.

// alertAuditMissing is raised on a node whose calls are missing from the audit logs of the cluster, or are refused for that reason.
const alertAuditMissing = "audit_missing"

// Protections are the options of a node that the requirements of the cluster concern.
type Protections struct {
	// InForce holds the effective options, including defaults.
	InForce base.Requirements
	// Chosen has the limits and the options for request IDs that the user has set. The others are zero.
	Chosen base.Requirements
	// LimitsInferred means that a program computed the limits in Chosen, rather than a user. The cluster's default limits do not
	// cap such limits.
	LimitsInferred bool
	// AuditLog says that the node has an audit log, strict or not.
	AuditLog bool
}

// declared returns the protections that this node records in the catalog.
func (c *Config) declared() catalog.Protections {
	p := &c.Protections
	if !c.NoReplicas {
		return catalog.Declare(p.InForce, p.AuditLog)
	}
	return catalog.Declare(base.Requirements{
		StrictAudit: p.InForce.StrictAudit, AuditWrites: p.InForce.AuditWrites, AuditReads: p.InForce.AuditReads,
		RequestRetention: p.Chosen.RequestRetention, RequestsPerShard: p.Chosen.RequestsPerShard,
	}, p.AuditLog)
}

// Requirements returns what the cluster enforces on every node.
func (c *Cluster) Requirements(ctx context.Context) (base.Requirements, error) {
	state, err := c.readCatalog(ctx)
	if err != nil {
		return base.Requirements{}, err
	}
	return state.Requirements(), nil
}

// KnownRequirements is Requirements from this node's copy of the catalog.
func (c *Cluster) KnownRequirements() base.Requirements { return c.catalog.State().Requirements() }

// NobodyEncrypts reports whether all members have declared that they store their data in plain text.
func (c *Cluster) NobodyEncrypts() bool { return c.catalog.State().NobodyEncrypts() }

// SetRequirements replaces the requirements, unless allow returns an error for the present ones. When it returns, all nodes that
// can be reached follow the new ones.
func (c *Cluster) SetRequirements(ctx context.Context, to base.Requirements, allow func(have base.Requirements) error) error {
	state, err := c.editor.Edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		if err := allow(s.Requirements()); err != nil {
			return nil, err
		}
		return s.SetRequirements(to)
	})
	if err == nil {
		c.pushCatalog(ctx, state)
	}
	return err
}

// checkProtections returns an error if this node must not start with its options.
func (c *Cluster) checkProtections(s *catalog.State) error {
	return s.CheckProtections(c.cfg.NodeID, c.cfg.kind(), c.cfg.declared())
}

// followRequirements makes this node obey the requirements of a catalog. It runs before the node starts replicas of data, which
// would otherwise drop request IDs too early.
func (c *Cluster) followRequirements(state *catalog.State) {
	required, own := state.Requirements(), c.cfg.declared()
	c.host.Load().RequireRequests(base.RequiredRequests(required))
	if lacking := own.LacksAudit(required); lacking != "" {
		c.unaudited.Store(new(fmt.Errorf("%w: %s", base.ErrAuditUnavailable, catalog.DescribeLack(c.cfg.NodeID, lacking))))
	} else {
		c.unaudited.Store(nil)
	}
}

// CheckAudit returns base.ErrAuditUnavailable while the cluster requires an audit log that this node lacks. This can only happen
// if the requirement is raised while the node runs, because the node would otherwise have refused to start.
func (c *Cluster) CheckAudit() error {
	if refusal := c.unaudited.Load(); refusal != nil {
		return *refusal
	}
	return nil
}

// adoptRequirements recomputes the requirements, which can change once nodes with weaker options have left.
// Only the reconciler calls it.
func (c *Cluster) adoptRequirements(ctx context.Context) {
	if writes, _ := c.catalog.State().AdoptRequirements(); len(writes) == 0 {
		return
	}
	if _, err := c.edit(ctx, (*catalog.State).AdoptRequirements); err != nil {
		c.cfg.Logger.Info("cannot update the requirements of the cluster; will retry", "error", err)
	}
}

// DeclareAsFounder records the protections of a node that has just bootstrapped its cluster, so that the cluster has its requirements
// once all founders have opened. If that fails, registerLoop does it.
func (c *Cluster) DeclareAsFounder(ctx context.Context) {
	if c.founder && c.UsesFormat(base.Format070) {
		_, _ = c.addMember(ctx, c.joinRequest(c.ID()), base.NewestFormat)
	}
}

// checkExpectedRequirements delays the join of a node with weaker protections until all members have declared theirs. Otherwise
// the node could slip into a cluster that has just been bootstrapped, restored or finalized.
func (c *Cluster) checkExpectedRequirements(s *catalog.State, q *joinRequest) error {
	if c.host.Load().Store.ClusterFormat() < base.Format070 {
		return nil
	}
	if s.CheckProtections(q.Node.ID, q.Kind, q.Protections) != nil {
		return nil // catalog.State.Join refuses the node with a permanent error
	}
	if lacking := q.Protections.Lacks(s.ExpectedRequirements(c.cfg.declared()), q.Kind); lacking != "" {
		return fmt.Errorf("%w: node %q lacks %s, and must wait until all members have told whether they require it", base.ErrUnavailable, q.Node.ID, lacking)
	}
	return nil
}

// TakeLimits returns the limits of a node without replicas: those of the cluster, unless its user has set smaller ones. It must be called
// before Start.
func (c *Cluster) TakeLimits(own base.Limits) base.Limits {
	p := &c.cfg.Protections
	allowed := p.limitsUnder(c.catalog.State().ExpectedRequirements(catalog.Protections{}))
	p.InForce.MaxValueBytes, p.InForce.MaxBatchOps, p.InForce.MaxBatchBytes = allowed.MaxValueBytes, allowed.MaxBatchOps, allowed.MaxBatchBytes
	own.MaxValueBytes, own.MaxBatchOps, own.MaxBatchBytes = allowed.MaxValueBytes, allowed.MaxBatchOps, allowed.MaxBatchBytes
	return own
}

// limitsUnder returns the limits for values and batches that a node without replicas gets when it opens.
func (p *Protections) limitsUnder(required base.Requirements) base.Limits {
	limit := func(required, chosen, byDefault int) int {
		exempt := p.LimitsInferred && required == byDefault
		switch {
		case required == 0 || exempt:
			return cmp.Or(chosen, byDefault)
		case chosen == 0:
			return required
		}
		return min(chosen, required)
	}
	defaults := base.DefaultLimits()
	return base.Limits{
		MaxValueBytes: limit(required.MaxValueBytes, p.Chosen.MaxValueBytes, defaults.MaxValueBytes),
		MaxBatchOps:   limit(required.MaxBatchOps, p.Chosen.MaxBatchOps, defaults.MaxBatchOps),
		MaxBatchBytes: limit(required.MaxBatchBytes, p.Chosen.MaxBatchBytes, defaults.MaxBatchBytes),
	}
}

// ignoredProtections returns an alert message about this node's options that the requirements override, or "" if there are none.
func (c *Cluster) ignoredProtections(state *catalog.State) string {
	required, p, own := state.Requirements(), &c.cfg.Protections, c.cfg.declared()
	if lacking := own.Lacks(base.Requirements{Encryption: required.Encryption}, c.cfg.kind()); lacking != "" {
		return catalog.DescribeLack(c.cfg.NodeID, lacking)
	}
	var ignored []string
	if chosen := p.Chosen.RequestRetention; chosen != 0 && chosen < required.RequestRetention {
		ignored = append(ignored, fmt.Sprintf("Requests.Retention %v, but the cluster requires %v", chosen, required.RequestRetention))
	}
	if chosen := p.Chosen.RequestsPerShard; chosen != 0 && chosen < required.RequestsPerShard {
		ignored = append(ignored, fmt.Sprintf("Requests.MaxPerShard %d, but the cluster requires %s", chosen, base.DescribeRequestCount(required.RequestsPerShard)))
	}
	if c.cfg.NoReplicas {
		ignored = append(ignored, p.ignoredLimits(required)...)
	}
	if len(ignored) == 0 {
		return ""
	}
	return "this node was opened with " + strings.Join(ignored, ", and with ") +
		"; restart the node with other options, or change the cluster with Admin.SetRequirements (cachectl settings)"
}

// ignoredLimits describes the limits of a node without replicas that were capped when it opened, or that the cluster has lowered since.
func (p *Protections) ignoredLimits(required base.Requirements) (ignored []string) {
	check := func(name string, chosen, inForce, allowed int) {
		if inForce > allowed {
			ignored = append(ignored, fmt.Sprintf("Limits.%s %d, but the cluster now allows %d", name, inForce, allowed))
		} else if chosen > inForce {
			ignored = append(ignored, fmt.Sprintf("Limits.%s %d, but the cluster has capped it at %d", name, chosen, inForce))
		}
	}
	allowed := p.limitsUnder(required)
	check("MaxValueBytes", p.Chosen.MaxValueBytes, p.InForce.MaxValueBytes, allowed.MaxValueBytes)
	check("MaxBatchOps", p.Chosen.MaxBatchOps, p.InForce.MaxBatchOps, allowed.MaxBatchOps)
	check("MaxBatchBytes", p.Chosen.MaxBatchBytes, p.InForce.MaxBatchBytes, allowed.MaxBatchBytes)
	return ignored
}

// missingAudit says why the calls of this node are missing from the audit logs; "" if they are not, or if the members keep none.
func (c *Cluster) missingAudit(state *catalog.State) string {
	if err := c.CheckAudit(); err != nil {
		return "calls are rejected: " + err.Error()
	}
	if c.cfg.NoReplicas && !c.cfg.Protections.AuditLog && state.MembersAudit() {
		return "the nodes with replicas keep audit logs, but this node has none, so its calls are not recorded"
	}
	return ""
}
