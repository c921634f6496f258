package node

import (
	"context"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
)

// The names of the administrative calls, for permissions and the audit log.
const (
	opSetRequirements = "setrequirements"
	// opSetProtection is the part of opSetRequirements that concerns the audit log or encryption.
	opSetProtection = "setprotection"
)

// protections returns those options of this node that a cluster's requirements apply to. It may call the key provider.
func (cfg *Config) protections(ctx context.Context) cluster.Protections {
	p := cluster.Protections{
		InForce: base.Requirements{
			Encryption:       !cfg.noReplicas() && cryptfs.Encrypts(ctx, cfg.Storage.Keys),
			RequestRetention: cfg.Requests.Retention,
			RequestsPerShard: cfg.Requests.MaxPerShard,
			MaxValueBytes:    cfg.Limits.MaxValueBytes,
			MaxBatchOps:      cfg.Limits.MaxBatchOps,
			MaxBatchBytes:    cfg.Limits.MaxBatchBytes,
		},
		Chosen:         cfg.Cluster.Chosen,
		LimitsInferred: cfg.Cluster.LimitsInferred,
		AuditLog:       cfg.Audit != nil,
	}
	if cfg.Audit != nil && cfg.Audit.Strict {
		p.InForce.StrictAudit = true
		p.InForce.AuditWrites = cfg.Audit.Writes
		p.InForce.AuditReads = cfg.Audit.Writes && cfg.Audit.Reads
	}
	return p
}

// Requirements returns what the cluster enforces on every node. A standalone node has none.
func (n *Node) Requirements(ctx context.Context) (base.Requirements, error) {
	return inspect(ctx, n, "settings", func() (base.Requirements, error) {
		if n.member == nil {
			return base.Requirements{}, nil
		}
		return n.member.cluster.Requirements(ctx)
	})
}

// SetRequirements replaces what the cluster enforces on every node.
func (n *Node) SetRequirements(ctx context.Context, to base.Requirements) error {
	return n.manageCluster(ctx, call{name: opSetRequirements, about: base.DescribeRequirements(to)}, -1, func(c *cluster.Cluster) error {
		return c.SetRequirements(ctx, to, func(have base.Requirements) error {
			if base.DescribeAudit(have) == base.DescribeAudit(to) && have.Encryption == to.Encryption {
				return nil
			}
			return n.mayManage(opSetProtection)
		})
	})
}

// requestOptions returns this node's limits for request IDs: those in its options, raised to what its cluster requires.
func (n *Node) requestOptions() base.RequestLimits {
	limits := n.host.OwnRequestLimits()
	if n.member == nil {
		return limits
	}
	return limits.AtLeast(base.RequiredRequests(n.member.cluster.KnownRequirements()))
}
