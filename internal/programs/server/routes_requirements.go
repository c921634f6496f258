package server

import (
	"context"
	"net/http"
	"time"

	"github.com/distributedcache/cache"
)

// requirementsChange is the body of POST /api/cluster/requirements. Requirements that it omits stay as they are.
type requirementsChange struct {
	StrictAudit      *bool          `json:"strict_audit"`
	AuditWrites      *bool          `json:"audit_writes"`
	AuditReads       *bool          `json:"audit_reads"`
	Encryption       *bool          `json:"encryption"`
	RequestRetention *time.Duration `json:"request_retention_ns"`
	RequestsPerShard *int           `json:"requests_per_shard"`
	MaxValueBytes    *int           `json:"max_value_bytes"`
	MaxBatchOps      *int           `json:"max_batch_ops"`
	MaxBatchBytes    *int           `json:"max_batch_bytes"`
}

func (c *requirementsChange) applyTo(r *cache.Requirements) {
	override(&r.StrictAudit, c.StrictAudit)
	override(&r.AuditWrites, c.AuditWrites)
	override(&r.AuditReads, c.AuditReads)
	override(&r.Encryption, c.Encryption)
	override(&r.RequestRetention, c.RequestRetention)
	override(&r.RequestsPerShard, c.RequestsPerShard)
	override(&r.MaxValueBytes, c.MaxValueBytes)
	override(&r.MaxBatchOps, c.MaxBatchOps)
	override(&r.MaxBatchBytes, c.MaxBatchBytes)
}

// override replaces a field if the request has a value for it.
func override[T any](field, value *T) {
	if value != nil {
		*field = *value
	}
}

// changeRequirements answers POST /api/cluster/requirements with all requirements.
func (s *server) changeRequirements(ctx context.Context, r *http.Request, change *requirementsChange) (any, error) {
	a := s.adminOf(r)
	required, err := a.Requirements(ctx)
	if err != nil {
		return nil, err
	}
	change.applyTo(&required)
	return required, a.SetRequirements(ctx, required)
}
