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

// AuditConfig says what is written down of the calls, and where.
type AuditConfig struct {
	Dir string
	// Writes and Reads are whether calls that write or read data are written down. All others
	// are, and all that are refused.
	Writes, Reads bool
	// Strict has calls fail that cannot be written down.
	Strict  bool
	KeyHash []byte
	Retain  time.Duration
}

// alertAudit says that calls cannot be written down.
const alertAudit = "audit_failed"

// process is who calls a node that no principal uses.
const process = "process"

// stranger is who sends a token that is not valid.
const stranger = "unknown"

// opAs is the call that begins a session.
const opAs = "as"

// keysPerRecord bounds the line of a batch; a larger one takes several.
const keysPerRecord = 256

// grantsPerRecord is the number of characters of the grants of a role in one line. The audit cuts much longer texts.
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

// writeDown puts a call into the audit and returns what its caller gets.
func (n *Node) writeDown(c *call, err error) error {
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

// commonOutcome returns the outcome of a call that has succeeded. results are those of independent operations, if it has any: if their
// outcomes differ, that of the call is unknown.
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

// writeRecords writes records of a call that ended with err.
func (n *Node) writeRecords(err error, records ...audit.Record) error {
	if errors.Is(err, base.ErrUnauthenticated) || err != nil && records[0].Do == opAs {
		return n.audit.Refuse(records...) // sent without any right, so they are rate-limited
	}
	return n.audit.Append(records...)
}

// sign names the caller in a record.
func (n *Node) sign(r *audit.Record) {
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

// refused reports whether a call ended because its caller may not make it, and the audit does not say so
// yet.
func (c *call) refused(err error) bool { return refusal(err) && (c.trail == nil || !c.trail.told) }

func refusal(err error) bool {
	return errors.Is(err, base.ErrPermission) || errors.Is(err, base.ErrUnauthenticated)
}

// audits reports whether a call is to be written down.
func (n *Node) audits(c *call, err error) bool {
	if c.refused(err) {
		return true
	}
	if c.name == "" {
		if e, ok := errors.AsType[*base.Error](err); ok && e.Outcome == base.OutcomeNotApplied && errors.Is(err, base.ErrClosed) && n.life.left.Load() {
			return false // the audit may be closed too, and would count the call as lost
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
	return n.who != nil || !observes(c.name) // the process monitors itself, also while the audit fails
}

// title names the call.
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

// record returns what is written down of a call, but for the keys of several writes.
func (n *Node) record(c *call, err error) audit.Record {
	r := audit.Record{Do: c.title(), Range: c.scan, About: c.about, Outcome: outcomeOf(c, err), Version: uint64(c.version)}
	n.sign(&r)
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
		r.Key = n.audit.Key(e.Key) // the one of several that was refused
	}
	if r.Request == "" && !e.RequestID.IsZero() {
		r.Request = e.RequestID.String() // made because the outcome is unknown
	}
	return r
}

// withKeys returns the record of a call with several keys, as often as their keys need. Operations
// that stood alone have each its own outcome.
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

// withGrants returns a record as often as its grants need.
func withGrants(r audit.Record) (all []audit.Record) {
	for part := range slices.Chunk([]rune(r.Grants), grantsPerRecord) {
		r.Grants = string(part)
		all = append(all, r)
	}
	return all
}

// outcomeOf says in a word how a call ended.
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
	case c.changes() && errors.Is(err, metrics.ErrAborted): // whatever became of other calls in the function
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
	return look(ctx, n, "auditverify", func() (audit.Report, error) {
		if n.audit == nil {
			return audit.Report{}, fmt.Errorf("%w: the audit log is not enabled on this node", base.ErrInvalid)
		}
		return audit.Verify(ctx, n.cfg.Audit.Dir)
	})
}

// VerifyAudit checks audit files of any nodes.
func VerifyAudit(ctx context.Context, dirs []string) (report audit.Report, err error) {
	err = Offline(ctx, "verifyaudit", func() (err error) {
		report, err = audit.Verify(ctx, dirs...)
		return err
	})
	return report, err
}
