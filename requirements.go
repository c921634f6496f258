package cache

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
)

// NoRequestLimit, as [Requirements].RequestsPerShard, means that request IDs are retained regardless of their number.
const NoRequestLimit = base.NoRequestLimit // math.MaxInt32

// Requirements are the protections that a cluster enforces on every node, whatever the
// node's options say. A zero field requires nothing. The cluster adopts them from its nodes:
//
//   - A strict audit log and encryption, once all nodes with replicas have them. [Open] then
//     returns [ErrInvalid] on a node that lacks them. A node without replicas needs a master
//     key only for backups.
//   - The retention and count of request IDs, as soon as a node with replicas has more, or a
//     node without replicas sets more. All nodes then use them.
//   - The limits for values and batches, whenever all nodes with replicas agree. A node without
//     replicas takes them when it opens, unless it sets smaller ones.
//
// Protections outlast the nodes that asked for them, until [Admin.SetRequirements] lowers them.
// A cluster has no requirements until the upgrade from 0.6.0 is finalized.
//
//	type Requirements struct {
//		// StrictAudit requires a strict audit log on every node.
//		StrictAudit bool
//		// AuditWrites requires that log to record writes. It needs StrictAudit.
//		AuditWrites bool
//		// AuditReads requires that log to record reads too. It needs AuditWrites.
//		AuditReads bool
//		// Encryption requires a master key on every node that holds replicas or writes a backup.
//		Encryption bool
//		// RequestRetention is how long request IDs are retained at least.
//		RequestRetention time.Duration
//		// RequestsPerShard is how many request IDs each shard can retain at least, or NoRequestLimit.
//		RequestsPerShard int
//		// MaxValueBytes is the limit for values on nodes without replicas.
//		MaxValueBytes int
//		// MaxBatchOps is the limit for the operations of a batch on nodes without replicas.
//		MaxBatchOps int
//		// MaxBatchBytes is the limit for the size of a batch on nodes without replicas.
//		MaxBatchBytes int
//	}
type Requirements = base.Requirements

// Requirements returns what the cluster enforces on every node. It needs a quorum. On a standalone
// node, the result is zero.
func (a *Admin) Requirements(ctx context.Context) (Requirements, error) {
	return a.node.Requirements(ctx)
}

// SetRequirements replaces all requirements of the cluster, so start from the result of
// [Admin.Requirements]. A requirement that you change is not adopted from the nodes' options
// again until no node asks for more. A node whose options are stronger keeps them. A session
// needs [MayOperate], and [MaySecure] too if the audit log or encryption changes.
//
// SetRequirements returns [ErrInvalid] for an out-of-range value, for a protection that a node
// with replicas lacks, and on a standalone node. It returns [ErrUnavailable] until the upgrade
// from 0.6.0 is finalized.
func (a *Admin) SetRequirements(ctx context.Context, to Requirements) error {
	return a.node.SetRequirements(ctx, to)
}
