package logentry

import (
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Guards is the section of a command that changes the table guards of its shard. A guard makes the shard refuse writes to an indexed
// table's rows that would bypass its indexes. A prepare locks the rows of each guard like a range that was read, so the writes of other
// transactions come either before the change or after it.
type Guards struct {
	// Replace removes all other guards. It is used with SiteOpen, and applies only while the shard is fenced (see SiteFence).
	Replace bool
	Changes []base.TableGuard
}

// Bytes returns about how many bytes the section takes. g may be nil.
func (g *Guards) Bytes() (n int) {
	if g == nil {
		return 0
	}
	const lengths = 5
	for i := range g.Changes {
		c := &g.Changes[i]
		n += len(c.PrimaryPrefix) + len(c.SecondaryPrefix) + len(c.Table) + lengths
	}
	return n
}

// LocksRanges reports whether LockedRanges yields anything.
func (c *Command) LocksRanges() bool { return len(c.Ranges) > 0 || c.Guards != nil }

// LockedRanges yields the ranges in which the command conflicts with the writes of other transactions.
func (c *Command) LockedRanges() iter.Seq[base.Range] {
	return func(yield func(base.Range) bool) {
		for i := range c.Ranges {
			if !yield(c.Ranges[i].Range) {
				return
			}
		}
		for i := 0; c.Guards != nil && i < len(c.Guards.Changes); i++ {
			if !yield(c.Guards.Changes[i].Range()) {
				return
			}
		}
	}
}

// usesGuards reports whether the command needs version 7.
func (c *Command) usesGuards() bool {
	for i := range c.Writes {
		if c.Writes[i].Indexed {
			return true
		}
	}
	return c.Guards != nil
}

// appendGuards appends the section, if the command has one:
//
//	replace u8 | count, changes: primary prefix, secondary prefix, table
func (c *Command) appendGuards(buf []byte) []byte {
	if c.Guards == nil {
		return buf
	}
	return wire.AppendList(append(buf, bitsOf(c.Guards.Replace)), c.Guards.Changes, AppendGuard)
}

// readGuards is the inverse of appendGuards. readVariant has allocated the section.
func (c *Command) readGuards(r *wire.Reader) {
	if c.Guards == nil {
		return
	}
	const leastBytes = 4
	c.Guards.Replace = r.Number(1) == 1
	c.Guards.Changes = wire.ReadList(r, MaxCommandBytes/leastBytes, leastBytes, ReadGuard)
	if slices.ContainsFunc(c.Guards.Changes, func(g base.TableGuard) bool { return g.PrimaryPrefix == "" }) {
		r.Fail("a guard without a primary prefix")
	}
}

// AppendGuard appends primary prefix | secondary prefix | table.
func AppendGuard(buf []byte, g base.TableGuard) []byte {
	return wire.AppendString(wire.AppendString(wire.AppendString(buf, g.PrimaryPrefix), g.SecondaryPrefix), g.Table)
}

// ReadGuard is the inverse of AppendGuard.
func ReadGuard(r *wire.Reader) (g base.TableGuard) {
	g.PrimaryPrefix = r.String(base.MaxTablePrefixBytes)
	g.SecondaryPrefix = r.String(base.MaxTablePrefixBytes)
	g.Table = r.String(base.MaxTableNameBytes)
	return g
}

// RefuseByGuard sets the result of the transaction if a guard has refused one of its parts, and reports whether one has. A conflict in
// another part takes precedence: the read that changed may be the table's record, and the next run then writes as the guard requires.
func (t *Txn) RefuseByGuard() bool {
	part := t.PartWith(StatusGuarded)
	if part == nil {
		return false
	}
	if t.PartWith(StatusConflict) != nil {
		t.Result.Reset()
		t.Result.Status = StatusConflict
	} else {
		t.Result.RefuseByGuard(part.Result.Table, part.Positions[part.Result.Failed[0]], t.Writes())
	}
	return true
}

// PartWith returns the first part whose result has a status, or nil.
func (t *Txn) PartWith(status Status) *Part {
	for i := range t.Parts {
		if t.Parts[i].Result.Status == status {
			return &t.Parts[i]
		}
	}
	return nil
}
