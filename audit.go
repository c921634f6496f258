package cache

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/security/audit"
)

// AuditOptions configure the audit: who did what, from where, and with what outcome. The zero
// value is off.
//
// Each node writes files of one JSON object a line. Each record has the SHA-256 of the line
// before it, so [VerifyAudit] finds what was changed or removed. Calls of the process
// without a [Session] are recorded as "process". A record is handed to the operating system
// before the call returns, and synced within a second.
type AuditOptions struct {
	// Dir is where the files go, made if it is missing, and not inside Options.Dir. The
	// empty string is no audit. Nodes may share it; a second cache of the same NodeID gets [ErrInUse].
	Dir string
	// Data says which calls about data are recorded. Refused calls and administrative calls
	// always are, but for those with which the process itself only looks, such as Stats and Roles. Of
	// tokens that do not count, up to ten a second are recorded, and the others counted.
	Data AuditData
	// Strict refuses calls with [ErrAuditUnavailable] while they cannot be recorded. A write
	// that was applied when that began says so in [Error].Outcome. Otherwise calls go on, the
	// alert audit_failed is raised, and the number of records that are missing is recorded. It is
	// the same when the cache is opened: only with Strict does Open fail.
	Strict bool
	// KeyHash, if not empty, is a secret with which keys appear as [AuditKey] makes them,
	// for keys that hold what must not be in a log.
	KeyHash []byte
	// Retain is the age at which a finished file is removed; 0 is never. At most two go each hour and
	// with each new file, which bounds the harm of a clock that is ahead. A file is
	// finished after a day, or with 256 MiB.
	Retain time.Duration
}

// AuditData says which calls about data are in the audit.
type AuditData int

const (
	// AuditWrites records what changes data. It is the default.
	AuditWrites AuditData = iota
	// AuditAll records reads too.
	AuditAll
	// AuditNone records neither.
	AuditNone
)

// String returns "writes", "all" or "none".
func (d AuditData) String() string { return enumName("auditdata", int(d), "writes", "all", "none") }

// AuditReport is what [VerifyAudit] found: how many Records there are, the times of the First
// and the Last, up to when those of every node are Confirmed by another node, and the
// Problems: what was changed, removed or put in, and where.
//
//	type AuditReport struct {
//		Records     int64
//		First, Last time.Time // of the oldest and the newest record
//		// Confirmed is the time up to which every node's records are confirmed by those of
//		// another node. It is zero if there is a node that no other confirms.
//		Confirmed time.Time
//		// Problems says what is wrong and where, at most 100 of them.
//		Problems []string
//		// Notes says what the files lack for a reason that they name, at most 100 of them: records that were removed for their
//		// age or lost, runs that ended without a stop, nodes whose files were not given. Check that the reasons are true.
//		Notes []string
//	}
type AuditReport = audit.Report

// VerifyAudit checks the audit files in dirs, of one node or of several. The check needs no secret.
// Files of several nodes confirm one another as far as they have the heads of others. An error
// says that the files could not be read.
func VerifyAudit(ctx context.Context, dirs ...string) (AuditReport, error) {
	var err error
	switch {
	case ctx == nil:
		err = errNilContext()
	case len(dirs) == 0 || slices.Contains(dirs, ""):
		err = invalidf("the list of audit directories is empty, or has an empty name")
	}
	if err != nil {
		return AuditReport{}, refused("verifyaudit", Key{}, err)
	}
	return node.VerifyAudit(ctx, dirs)
}

// AuditKey returns how key appears in the audit of a cache whose AuditOptions.KeyHash is
// secret: as HMAC-SHA-256, in hexadecimal.
func AuditKey(secret []byte, key Key) string { return audit.HashKey(secret, key) }

// AuditVerify checks the audit files of this node, as [VerifyAudit] does.
func (a *Admin) AuditVerify(ctx context.Context) (AuditReport, error) { return a.node.AuditVerify(ctx) }

// audit wants a place of its own for the files.
func (f *faults) audit(a *AuditOptions, data string) {
	switch {
	case a.Data < AuditWrites || a.Data > AuditNone:
		f.add("Security.Audit.Data", a.Data, "take AuditWrites, AuditAll or AuditNone")
	case a.Retain < 0:
		f.add("Security.Audit.Retain", a.Retain, "the value cannot be negative; 0 keeps all files")
	case strings.IndexByte(a.Dir, 0) >= 0:
		f.add("Security.Audit.Dir", a.Dir, "a path has no zero bytes")
	case a.Dir == "" && (a.Strict || len(a.KeyHash) > 0 || a.Retain > 0 || a.Data != AuditWrites):
		f.add("Security.Audit.Dir", a.Dir, "name the directory of the audit, or leave out its other options")
	case a.Dir != "" && data != "" && node.Inside(absolute(a.Dir), absolute(data)):
		f.add("Security.Audit.Dir", a.Dir, "the directory is inside of Dir, which belongs to the data; take one beside it, or better on another disk")
	}
}

// resolve returns the configuration of the audit, nil if there is none.
func (a *AuditOptions) resolve() *node.AuditConfig {
	if a.Dir == "" {
		return nil
	}
	return &node.AuditConfig{Dir: absolute(a.Dir), Writes: a.Data != AuditNone, Reads: a.Data == AuditAll,
		Strict: a.Strict, KeyHash: slices.Clone(a.KeyHash), Retain: a.Retain}
}
