package node

import (
	"cmp"
	"errors"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/security/audit"
)

// trail is the replication.Guard of an audited transaction. It records the function's reads and denied accesses while the function
// runs, so they are audited even if the function fails or runs again. It must be used by only one goroutine.
//
// The owner is the caller that started the transaction. A guest is another session that acts in it (see Node.ActIn), and has its own trail.
type trail struct {
	node           *Node
	op             string
	inner          replication.Guard // checks the permissions; nil if everything is allowed
	wrote          []base.Key        // the keys that the latest run of the function wrote
	read           []base.Key        // keys that were read and are not yet in the audit log; at most keysPerRecord
	scan           *base.Range       // the range of the latest scan; nil if this run has had none
	denialRecorded bool              // a denial is already in the audit log, whether the function returns the error or ignores it

	guests   []*trail   // the trails of the guests in the latest run
	ownWrote []base.Key // the keys that the owner wrote before the first guest acted
	failed   error      // an error from recording the reads of an earlier run's guests
}

// newTrail returns the trail for a new transaction, or nil if the audit log is off.
func (n *Node) newTrail(op metrics.Op) *trail {
	if n.audit == nil {
		return nil
	}
	return &trail{node: n, op: op.String()}
}

// beginRun resets t for the next run of the function, with inner as its permission check, and returns t as the guard of that run.
func (t *trail) beginRun(inner replication.Guard) replication.Guard {
	t.inner, t.wrote, t.scan = inner, t.wrote[:0], nil
	for _, guest := range t.guests {
		t.failed = cmp.Or(t.failed, guest.flush())
	}
	t.guests = nil
	return t
}

// addGuest returns the trail of another session that acts in the transaction.
func (t *trail) addGuest(n *Node) *trail {
	if len(t.guests) == 0 {
		t.ownWrote = slices.Clone(t.wrote)
	}
	guest := &trail{node: n, op: t.op}
	t.guests = append(t.guests, guest)
	return guest
}

// finish records the remaining reads, and each guest's share of a call that has ended with err. It leaves the keys that the owner wrote
// in t.wrote.
func (t *trail) finish(c *call, err error) error {
	failed := cmp.Or(t.failed, t.flush())
	t.wrote = redactAll(t.wrote)
	if len(t.guests) == 0 {
		return failed
	}
	committed := map[base.Key]bool{}
	for _, key := range t.wrote {
		committed[key] = true
	}
	part := func(keys []base.Key) []base.Key {
		slices.SortFunc(keys, base.Key.Compare)
		return slices.DeleteFunc(slices.Compact(keys), func(key base.Key) bool { return err == nil && !committed[key] })
	}
	for _, guest := range t.guests {
		guest.wrote = part(guest.wrote)
		if denied := refusal(err); denied && !guest.denialRecorded { // another session was denied, not this guest
			failed = cmp.Or(failed, guest.flush())
			continue
		}
		if answer := guest.node.auditCall(&call{op: c.op, request: c.request, version: c.version, trail: guest}, err); err == nil {
			failed = cmp.Or(failed, errors.Unwrap(answer))
		}
		t.denialRecorded = t.denialRecorded || guest.denialRecorded
	}
	t.wrote = part(t.ownWrote)
	return failed
}

// MayRead implements replication.Guard.
func (t *trail) MayRead(key base.Key) error {
	if t.inner != nil {
		if err := t.inner.MayRead(key); err != nil {
			return t.refused(err, audit.Record{Key: t.node.audit.Key(key)})
		}
	}
	if !t.node.cfg.Audit.Reads {
		return nil
	}
	if t.read = append(t.read, key); len(t.read) < keysPerRecord {
		return nil
	}
	return t.flush()
}

// MayScan implements replication.Guard. It is called again between the items of a scan, but records the range only once.
func (t *trail) MayScan(r base.Range) error {
	if t.inner != nil {
		if err := t.inner.MayScan(r); err != nil {
			return t.refused(err, audit.Record{Range: t.node.audit.Range(r)})
		}
	}
	if !t.node.cfg.Audit.Reads || t.scan != nil && *t.scan == r {
		return nil
	}
	scan := r // so that r itself stays off the heap
	t.scan = &scan
	return t.put(nil, audit.Record{Range: t.node.audit.Range(r), Outcome: "read"})
}

// MayWrite implements replication.Guard.
func (t *trail) MayWrite(key base.Key) error {
	if t.inner != nil {
		if err := t.inner.MayWrite(key); err != nil {
			return t.refused(err, audit.Record{Key: t.node.audit.Key(key)})
		}
	}
	t.wrote = append(t.wrote, base.Redact(key))
	return nil
}

// redactAll replaces the keys of ordered index entries, which contain row data, with the keys of their rows, and removes duplicates. It
// reuses the memory of keys.
func redactAll(keys []base.Key) []base.Key {
	if !slices.ContainsFunc(keys, base.HoldsIndexedData) {
		return keys
	}
	listed := make(map[base.Key]bool, len(keys))
	redacted := keys[:0]
	for _, key := range keys {
		if key = base.Redact(key); !listed[key] {
			listed[key] = true
			redacted = append(redacted, key)
		}
	}
	return redacted
}

// MayOperate implements replication.Guard.
func (t *trail) MayOperate() error {
	if t.inner == nil {
		return nil
	}
	if err := t.inner.MayOperate(); err != nil {
		return t.refused(err, audit.Record{})
	}
	return nil
}

// refused records that an access failed its permission check with err, and returns err.
func (t *trail) refused(err error, r audit.Record) error {
	if r.Outcome = "failed"; refusal(err) {
		r.Outcome, t.denialRecorded = "denied", true
	}
	_ = t.put(err, r) // the access fails whether or not it could be recorded
	return err
}

// flush writes the pending keys in t.read to the audit log.
func (t *trail) flush() error {
	if len(t.read) == 0 {
		return nil
	}
	r := audit.Record{Outcome: "read"}
	for _, key := range t.read {
		r.Keys = append(r.Keys, t.node.audit.Key(key))
	}
	t.read = t.read[:0]
	return t.put(nil, r)
}

// put records one access of the function, which ended with err. It returns an error only if a strict audit log could not record it.
func (t *trail) put(err error, r audit.Record) error {
	r.Do = t.op
	t.node.setCaller(&r)
	if failed := t.node.writeRecords(err, r); failed != nil && t.node.cfg.Audit.Strict {
		return failed
	}
	return nil
}
