package base

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// NoRequestLimit is the number of request IDs per shard that stands for no count limit. It is larger than any limit, so limits
// can be compared as numbers.
const NoRequestLimit = math.MaxInt32

// MaxRequestRetention is the longest time for which request IDs can be retained.
const MaxRequestRetention = 7 * 24 * time.Hour

// Requirements are the protections that a cluster enforces on every node, whatever the node's options say. A zero field
// requires nothing.
type Requirements struct {
	// StrictAudit requires a strict audit log on every node.
	StrictAudit bool `json:"strict_audit"`
	// AuditWrites requires that log to record writes. It needs StrictAudit.
	AuditWrites bool `json:"audit_writes"`
	// AuditReads requires that log to record reads too. It needs AuditWrites.
	AuditReads bool `json:"audit_reads"`
	// Encryption requires a master key on every node that holds replicas or writes a backup.
	Encryption bool `json:"encryption"`
	// RequestRetention is how long request IDs are retained at least.
	RequestRetention time.Duration `json:"request_retention_ns"`
	// RequestsPerShard is how many request IDs each shard can retain at least, or NoRequestLimit.
	RequestsPerShard int `json:"requests_per_shard"`
	// MaxValueBytes is the limit for values on nodes without replicas.
	MaxValueBytes int `json:"max_value_bytes"`
	// MaxBatchOps is the limit for the operations of a batch on nodes without replicas.
	MaxBatchOps int `json:"max_batch_ops"`
	// MaxBatchBytes is the limit for the size of a batch on nodes without replicas.
	MaxBatchBytes int `json:"max_batch_bytes"`
}

// RequiredRequests returns the requirements for request IDs.
func RequiredRequests(r Requirements) RequestLimits {
	return RequestLimits{Retention: r.RequestRetention, PerShard: r.RequestsPerShard}
}

// DescribeAudit returns the required audit log in a word: "off", "admin" for a log without data operations, "writes" or "all".
func DescribeAudit(r Requirements) string {
	switch {
	case r.AuditReads:
		return "all"
	case r.AuditWrites:
		return "writes"
	case r.StrictAudit:
		return "admin"
	}
	return "off"
}

// DescribeRequestCount returns a number of request IDs per shard as text.
func DescribeRequestCount(perShard int) string {
	if perShard == NoRequestLimit {
		return "unlimited"
	}
	return strconv.Itoa(perShard)
}

// DescribeRequirements returns all requirements in one line, for the audit log and the events.
func DescribeRequirements(r Requirements) string {
	return strings.Join([]string{
		"strict audit " + DescribeAudit(r),
		fmt.Sprintf("encryption %t", r.Encryption),
		fmt.Sprintf("request ID retention %v", r.RequestRetention),
		"request IDs per shard " + DescribeRequestCount(r.RequestsPerShard),
		fmt.Sprintf("value bytes %d", r.MaxValueBytes),
		fmt.Sprintf("batch operations %d", r.MaxBatchOps),
		fmt.Sprintf("batch bytes %d", r.MaxBatchBytes),
	}, ", ")
}
