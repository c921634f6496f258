package catalog

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// requirement is the index of one requirement in levels.
type requirement int

// The requirements. Their order is part of the format.
const (
	requireAudit      requirement = iota // 0 = none, 1 = a strict log, 2 = with writes, 3 = with reads too
	requireEncryption                    // 0 or 1
	requireRetention                     // how long request IDs are kept, in microseconds
	requireRequests                      // how many request IDs are kept per shard
	limitValueBytes
	limitBatchOps
	limitBatchBytes
	requirementCount
)

// levels represents base.Requirements as numbers, so that one rule can handle several requirements. 0 requires nothing.
type levels [requirementCount]int64

// highestLevels returns the maximum of each level.
func highestLevels() levels {
	return levels{
		requireAudit: 3, requireEncryption: 1, requireRetention: base.MaxRequestRetention.Microseconds(), requireRequests: base.NoRequestLimit,
		limitValueBytes: base.HardMaxValueBytes, limitBatchOps: base.HardMaxBatchOps, limitBatchBytes: base.HardMaxBatchBytes,
	}
}

func levelsOf(r base.Requirements) levels {
	return levels{
		requireAudit:      countTrue(r.StrictAudit, r.AuditWrites, r.AuditReads),
		requireEncryption: countTrue(r.Encryption),
		requireRetention:  r.RequestRetention.Microseconds(),
		requireRequests:   int64(r.RequestsPerShard),
		limitValueBytes:   int64(r.MaxValueBytes),
		limitBatchOps:     int64(r.MaxBatchOps),
		limitBatchBytes:   int64(r.MaxBatchBytes),
	}
}

func countTrue(flags ...bool) (count int64) {
	for _, flag := range flags {
		if flag {
			count++
		}
	}
	return count
}

// requirements is the inverse of levelsOf.
func (l *levels) requirements() base.Requirements {
	return base.Requirements{
		StrictAudit:      l[requireAudit] >= 1,
		AuditWrites:      l[requireAudit] >= 2,
		AuditReads:       l[requireAudit] >= 3,
		Encryption:       l[requireEncryption] == 1,
		RequestRetention: time.Duration(l[requireRetention]) * time.Microsecond,
		RequestsPerShard: int(l[requireRequests]),
		MaxValueBytes:    int(l[limitValueBytes]),
		MaxBatchOps:      int(l[limitBatchOps]),
		MaxBatchBytes:    int(l[limitBatchBytes]),
	}
}

// checkRequirements returns an error that wraps base.ErrInvalid if r cannot be stored.
func checkRequirements(r base.Requirements) error {
	readsOnly := r.AuditReads && !r.AuditWrites
	withoutLog := r.AuditWrites && !r.StrictAudit
	if readsOnly || withoutLog {
		return invalid("AuditReads needs AuditWrites, and AuditWrites needs StrictAudit")
	}
	if r.RequestRetention < 0 || r.RequestRetention > base.MaxRequestRetention {
		return invalid("the request ID retention is %v; it must be from 0 to %v", r.RequestRetention, base.MaxRequestRetention)
	}
	names := map[requirement]string{
		requireRequests: "number of request IDs per shard",
		limitValueBytes: "limit for the bytes of a value",
		limitBatchOps:   "limit for the operations of a batch",
		limitBatchBytes: "limit for the bytes of a batch",
	}
	have, highest := levelsOf(r), highestLevels()
	for which := requireRequests; which < requirementCount; which++ {
		if have[which] < 0 || have[which] > highest[which] {
			return invalid("the %s is %d; it must be from 0 to %d", names[which], have[which], highest[which])
		}
	}
	return nil
}

func (l *levels) append(buf []byte) []byte {
	for _, level := range l {
		buf = wire.AppendUvarint(buf, uint64(level))
	}
	return buf
}

func readLevels(r *wire.Reader) (l levels) {
	for which, highest := range highestLevels() {
		l[which] = int64(r.Number(uint64(highest)))
	}
	return l
}

// Protections are what a node declares about its options. The zero value means that the node has declared nothing yet.
type Protections struct {
	declared bool
	auditLog bool // the node has an audit log, strict or not
	levels   levels
}

// Declare returns the Protections of a node. A member specifies all its options, with their defaults. A node without replicas specifies
// only those that its user has set, so that its defaults raise no requirement.
func Declare(options base.Requirements, auditLog bool) Protections {
	p := Protections{declared: true, auditLog: auditLog, levels: levelsOf(options)}
	for which, highest := range highestLevels() {
		p.levels[which] = min(max(p.levels[which], 0), highest)
	}
	return p
}

// Declared reports whether p is the result of Declare.
func (p *Protections) Declared() bool { return p.declared }

// Append appends a byte that says whether the node has an audit log, and then the levels. p must be declared.
func (p *Protections) Append(buf []byte) []byte {
	return p.levels.append(append(buf, byte(countTrue(p.auditLog))))
}

// ReadProtections is the inverse of Append.
func ReadProtections(r *wire.Reader) Protections {
	return Protections{declared: true, auditLog: r.Number(1) == 1, levels: readLevels(r)}
}
