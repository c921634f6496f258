package cache

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/security/audit"
)

// AuditOptions configures the audit log, which records who did what, from where,
// and with what outcome. The zero value disables it.
//
// Each node writes files with one JSON object per line. Every record includes the
// SHA-256 hash of the previous line, which lets [VerifyAudit] detect modified or
// deleted records. Calls made without a [Session] are attributed to "process". A
// record is written to the operating system before the call returns, and synced
// within a second.
type AuditOptions struct {
	// Dir is the directory for audit files. It is created if necessary and must be
	// outside Options.Dir. An empty Dir disables the audit log. Nodes may share a
	// directory, but a second cache with the same NodeID gets [ErrInUse].
	Dir string
	// Data selects which data operations are recorded. Denied calls and
	// administrative calls are always recorded, except read-only ones made by the
	// process itself, such as Stats and Roles. Up to ten invalid tokens per second
	// are recorded individually; the rest are counted.
	Data AuditData
	// Strict makes calls fail with [ErrAuditUnavailable] while the audit log cannot
	// be written, and makes Open fail in that case too. A write that was already
	// applied reports this in [Error].Outcome.
	//
	// Without Strict, calls proceed, the audit_failed alert fires, and the number
	// of lost records is logged.
	Strict bool
	// KeyHash is an optional secret for hashing keys that contain sensitive data.
	// If set, keys are logged in the form returned by [AuditKey].
	KeyHash []byte
	// Retain is how long completed files are kept; 0 keeps them forever. A file is
	// completed after one day or at 256 MiB. At most two files are deleted per hour
	// and per new file, which limits the damage if the clock jumps forward. As many
	// files of former nodes in Dir are deleted, once they have written nothing for Retain.
	Retain time.Duration
}

// AuditData selects which data operations the audit log records.
type AuditData int

const (
	// AuditWrites records writes. It is the default.
	AuditWrites AuditData = iota
	// AuditAll records reads and writes.
	AuditAll
	// AuditNone records no data operations.
	AuditNone
)

// String returns "writes", "all" or "none".
func (d AuditData) String() string { return enumName("auditdata", int(d), "writes", "all", "none") }

// AuditReport is the result of [VerifyAudit].
//
//	type AuditReport struct {
//		Records     int64
//		First, Last time.Time // times of the oldest and newest records
//		// Confirmed is the time up to which every node's records are anchored by
//		// another node. It is zero if some node has no anchor.
//		Confirmed time.Time
//		// Problems describes up to 100 signs of tampering or corruption, with their
//		// locations.
//		Problems []string
//		// Notes describes up to 100 gaps that have a stated reason: expired or lost
//		// records, unclean shutdowns, and nodes whose files were not supplied. Check
//		// that these reasons are genuine.
//		Notes []string
//	}
type AuditReport = audit.Report

// VerifyAudit checks the audit files in dirs for tampering. It needs no secret. The
// directories may belong to several nodes, in which case the chain heads that nodes
// record for each other are cross-checked.
//
// Findings are listed in the report. An error means the files could not be read.
func VerifyAudit(ctx context.Context, dirs ...string) (AuditReport, error) {
	var err error
	switch {
	case ctx == nil:
		err = errNilContext()
	case len(dirs) == 0 || slices.Contains(dirs, ""):
		err = invalidf("the list of audit directories is empty or contains an empty path")
	default:
		err = base.CheckLocal(dirs...)
	}
	if err != nil {
		return AuditReport{}, refused("verifyaudit", Key{}, err)
	}
	return node.VerifyAudit(ctx, dirs)
}

// AuditKey returns key as it appears in the audit log when [AuditOptions].KeyHash
// is secret: a hex-encoded HMAC-SHA-256.
func AuditKey(secret []byte, key Key) string { return audit.HashKey(secret, key) }

// AuditVerify runs [VerifyAudit] on this node's audit files.
func (a *Admin) AuditVerify(ctx context.Context) (AuditReport, error) { return a.node.AuditVerify(ctx) }

// audit validates the audit options. data is the data directory, which must not contain the audit files.
func (f *faults) audit(a *AuditOptions, data string) {
	switch {
	case a.Data < AuditWrites || a.Data > AuditNone:
		f.add("Security.Audit.Data", a.Data, "the value must be AuditWrites, AuditAll or AuditNone")
	case a.Retain < 0:
		f.add("Security.Audit.Retain", a.Retain, "the value cannot be negative; 0 keeps all files")
	case strings.IndexByte(a.Dir, 0) >= 0:
		f.add("Security.Audit.Dir", a.Dir, "the path must not contain NUL bytes")
	case a.Dir == "" && (a.Strict || len(a.KeyHash) > 0 || a.Retain > 0 || a.Data != AuditWrites):
		f.add("Security.Audit.Dir", a.Dir, "the other audit options require an audit directory")
	case a.Dir != "" && data != "" && node.Inside(absolute(a.Dir), absolute(data)):
		f.add("Security.Audit.Dir", a.Dir, "the directory must be outside Dir, preferably on another disk")
	}
}

// resolve returns the configuration of the audit log, or nil if it is disabled.
func (a *AuditOptions) resolve() *node.AuditConfig {
	if a.Dir == "" {
		return nil
	}
	return &node.AuditConfig{Dir: absolute(a.Dir), Writes: a.Data != AuditNone, Reads: a.Data == AuditAll,
		Strict: a.Strict, KeyHash: slices.Clone(a.KeyHash), Retain: a.Retain}
}
