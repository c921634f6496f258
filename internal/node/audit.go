package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/security/audit"
)

// AuditConfig specifies which calls the audit log records, and where it is stored.
type AuditConfig struct {
	Dir string
	// Writes and Reads select whether calls that write or read data are recorded. Administrative calls and denied calls are recorded
	// regardless of them.
	Writes, Reads bool
	// Strict makes a call fail if it cannot be recorded.
	Strict  bool
	KeyHash []byte
	Retain  time.Duration
}

// alertAudit is raised while the audit log cannot be written.
const alertAudit = "audit_failed"

// process is the caller's name in the audit log and the event log for calls that the embedding process makes without a session.
const process = "process"

// unknownCaller is the caller's name in the audit log for a caller whose token or credential is not valid.
const unknownCaller = "unknown"

// opAs is the name of the call that creates a session.
const opAs = "as"

// keysPerRecord is the maximum number of keys in one audit record. A larger batch takes several records.
const keysPerRecord = 256

// grantsPerRecord is the maximum number of characters of a role's permissions in one audit record. A longer description takes several
// records, because the audit log truncates very long texts.
const grantsPerRecord = 2048

// openAudit opens the audit log, before the node accepts calls.
func (n *Node) openAudit() (err error) {
	cfg := n.cfg.Audit
	if cfg == nil {
		return nil
	}
	n.audit, err = audit.Open(audit.Config{
		Dir: cfg.Dir, Node: n.id, KeyHash: cfg.KeyHash, Retain: cfg.Retain, Strict: cfg.Strict, Clock: n.cfg.Clock, Logger: n.cfg.Logger,
		OnChange: func(err error) {
			if err == nil {
				n.metrics.Clear(alertAudit)
			} else {
				meanwhile := "calls are not recorded"
				if cfg.Strict {
					meanwhile = "calls are rejected"
				}
				n.metrics.Raise(alertAudit, meanwhile+" until the audit log is writable again: "+err.Error())
			}
		},
	})
	return err
}

// auditCall records a call that ended with err in the audit log, if such calls are audited. It returns the error for the caller: err,
// or the audit log's error if a strict audit log could not record a successful call.
func (n *Node) auditCall(c *call, err error) error {
	var failed error
	if c.trail != nil {
		failed = c.trail.finish(c, err)
	}
	if !n.audits(c, err) {
		return err
	}
	records := []audit.Record{n.record(c, err)}
	if len(c.read)+len(c.writes) > 0 || c.trail != nil {
		records = n.withKeys(records[0], c, err)
	}
	if err == nil && len(records[0].Grants) > grantsPerRecord {
		records = withGrants(records[0])
	}
	failed = cmp.Or(failed, n.writeRecords(err, records...))
	if failed == nil || err != nil || !n.cfg.Audit.Strict {
		return err
	}
	e := n.fail(c.title(), c.key, -1, failed)
	if e.RequestID = c.request; c.changes() || c.administers() {
		e.Outcome = commonOutcome(c.results)
	}
	return e
}

// commonOutcome returns the outcome of a successful call. results holds the results of its independent operations, if it has any. If
// their outcomes differ, the outcome of the call is unknown.
func commonOutcome(results []base.Result) base.Outcome {
	common := base.OutcomeApplied
	for i, r := range results {
		outcome := base.OutcomeApplied
		if e, ok := errors.AsType[*base.Error](r.Err); ok {
			outcome = e.Outcome
		}
		if i > 0 && outcome != common {
			return base.OutcomeUnknown
		}
		common = outcome
	}
	return common
}

// writeRecords appends the records of a call that ended with err to the audit log.
func (n *Node) writeRecords(err error, records ...audit.Record) error {
	if errors.Is(err, base.ErrUnauthenticated) || err != nil && records[0].Do == opAs {
		return n.audit.Refuse(records...) // anyone can cause these records without authenticating, so they are rate-limited
	}
	return n.audit.Append(records...)
}

// setCaller fills in the caller's name, source and token ID in a record.
func (n *Node) setCaller(r *audit.Record) {
	r.Who = process
	if n.who == nil {
		return
	}
	r.Who, r.Via = n.who.principal.Name, n.who.principal.Source
	r.Token = n.who.credential.ID
	if n.who.token != nil {
		r.Token = n.who.token.ID
	}
}

// refused reports whether err denies the call to its caller, and the audit log does not have that denial yet.
func (c *call) refused(err error) bool {
	return refusal(err) && (c.trail == nil || !c.trail.denialRecorded)
}

// refusal reports whether err means that the caller is not authenticated or lacks a permission.
func refusal(err error) bool {
	return errors.Is(err, base.ErrPermission) || errors.Is(err, base.ErrUnauthenticated)
}

// audits reports whether the audit log records a call that ended with err.
func (n *Node) audits(c *call, err error) bool {
	if c.refused(err) {
		return true
	}
	if c.name == "" {
		if e, ok := errors.AsType[*base.Error](err); ok && e.Outcome == base.OutcomeNotApplied && errors.Is(err, base.ErrClosed) && n.life.closedToCalls.Load() {
			return false // the audit log may be closed too, and would count the call as lost
		}
		switch c.op {
		case metrics.OpGet, metrics.OpMultiGet, metrics.OpRangeScan, metrics.OpCount, metrics.OpPrimaries, metrics.OpView, metrics.OpOutcome:
			return n.cfg.Audit.Reads
		case metrics.OpPut, metrics.OpDelete, metrics.OpAdd, metrics.OpTouch, metrics.OpMultiPut, metrics.OpUpdate:
			return n.cfg.Audit.Writes
		}
	}
	switch c.name {
	case opWatch, opWatchEnd:
		return n.cfg.Audit.Reads
	case "roles", "tokens", "keys", "auditverify":
		return n.who != nil
	}
	return n.who != nil || !observes(c.name) // the process must be able to monitor itself even while the audit log fails
}

// title returns the name of the call, as it appears in errors and in the audit log.
func (c *call) title() string {
	if c.name != "" {
		return c.name
	}
	return c.op.String()
}

// changes reports whether the call writes data.
func (c *call) changes() bool {
	return c.name == "" && (c.op.WritesOne() || c.op == metrics.OpMultiPut || c.op == metrics.OpUpdate)
}

// administers reports whether the call changes the cluster, its roles, its keys or its backups.
func (c *call) administers() bool {
	switch c.title() {
	case "backup", "removebackup", "rekeybackup", "rotatekeys", "regroup", "rebalance", "drain", "drainleaders", "undrain", "remove", "leave",
		"transferleader", "putrole", "deleterole", "createtoken", "renewtoken", "revoketoken", "changesettings", "seteviction", "compare",
		"finalizeupgrade", "demote", "promote", "archivebase", "suspendmaxlag", "resumemaxlag", opSuspendIndexes, opDropIndex, opDropTable, opSetRequirements:
		return true
	}
	return false
}

// record returns the audit record of a call. If the call has several keys, withKeys adds them.
func (n *Node) record(c *call, err error) audit.Record {
	r := audit.Record{Do: c.title(), Range: c.scan, About: c.about, Outcome: outcomeOf(c, err), Version: uint64(c.version)}
	n.setCaller(&r)
	if c.grants != nil {
		r.Grants = c.grants()
	}
	if !c.key.IsZero() {
		r.Key = n.audit.Key(c.key)
	}
	if !c.request.IsZero() {
		r.Request = c.request.String()
	}
	if err == nil {
		return r
	}
	var e *base.Error
	if !errors.As(err, &e) {
		return r
	}
	if r.Key == "" && c.refused(err) && !e.Key.IsZero() {
		r.Key = n.audit.Key(e.Key) // the denied key, among the call's several keys
	}
	if r.Request == "" && !e.RequestID.IsZero() {
		r.Request = e.RequestID.String() // the ID was generated because the outcome is unknown
	}
	return r
}

// withKeys returns copies of r that together list all keys of the call, at most keysPerRecord in each. The operations of an
// independent batch each have their own outcome, so the keys are grouped by outcome.
func (n *Node) withKeys(r audit.Record, c *call, err error) []audit.Record {
	keys := map[string][]string{}
	for i := range c.writes {
		outcome := r.Outcome
		if i < len(c.results) && err == nil {
			outcome = outcomeOf(c, c.results[i].Err)
		}
		if w := &c.writes[i]; w.Kind != base.WriteCheck {
			keys[outcome] = append(keys[outcome], n.audit.Key(w.Key))
		}
	}
	for _, key := range c.read {
		keys[r.Outcome] = append(keys[r.Outcome], n.audit.Key(key))
	}
	if c.trail != nil {
		for _, key := range c.trail.wrote {
			keys[r.Outcome] = append(keys[r.Outcome], n.audit.Key(key))
		}
	}
	if len(keys) == 0 {
		return []audit.Record{r}
	}
	var all []audit.Record
	for _, outcome := range slices.Sorted(maps.Keys(keys)) {
		r.Outcome = outcome
		for part := range slices.Chunk(keys[outcome], keysPerRecord) {
			r.Keys = part
			all = append(all, r)
		}
	}
	return all
}

// withGrants splits r into as many records as are needed to hold r.Grants.
func withGrants(r audit.Record) (all []audit.Record) {
	for part := range slices.Chunk([]rune(r.Grants), grantsPerRecord) {
		r.Grants = string(part)
		all = append(all, r)
	}
	return all
}

// outcomeOf returns the value of the Outcome field in the audit record of a call that ended with err.
func outcomeOf(c *call, err error) string {
	if err == nil && c.changes() {
		return base.OutcomeApplied.String()
	}
	if err == nil {
		return "done"
	}
	var e *base.Error
	switch {
	case c.refused(err):
		return "denied"
	case c.begun != nil && *c.begun && !errors.Is(err, base.ErrConflict):
		return "goes on"
	case c.changes() && errors.Is(err, metrics.ErrAborted): // regardless of the outcome of other calls that the function made
		return base.OutcomeNotApplied.String()
	case errors.Is(err, base.ErrNotFound):
		return "not found"
	case c.changes() && errors.As(err, &e):
		return e.Outcome.String()
	case c.administers() && outcomeUnknown(err):
		return base.OutcomeUnknown.String()
	}
	return "failed"
}

// AuditVerify checks the audit files of this node.
func (n *Node) AuditVerify(ctx context.Context) (audit.Report, error) {
	return inspect(ctx, n, "auditverify", func() (audit.Report, error) {
		if n.audit == nil {
			return audit.Report{}, fmt.Errorf("%w: the audit log is not enabled on this node", base.ErrInvalid)
		}
		return audit.Verify(ctx, n.cfg.Audit.Dir)
	})
}

// VerifyAudit checks the audit files in dirs, which may come from any nodes. It needs no open node.
func VerifyAudit(ctx context.Context, dirs []string) (report audit.Report, err error) {
	err = Offline(ctx, "verifyaudit", func() (err error) {
		report, err = audit.Verify(ctx, dirs...)
		return err
	})
	return report, err
}
