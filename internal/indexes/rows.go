package indexes

import (
	"fmt"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// Rows selects the keys of a table's rows, and identifies the table.
type Rows base.TableRows

// Has reports whether a key is that of a row.
func (r Rows) Has(key base.Key) bool { return base.TableRows(r).Has(key) }

// Range returns the smallest range that contains all rows. With a secondary prefix, it can contain other keys too.
func (r Rows) Range() base.Range { return base.TableRows(r).Range() }

// String describes the prefixes for a message.
func (r Rows) String() string {
	if r.SecondaryPrefix == "" {
		return fmt.Sprintf("primary prefix %q", r.PrimaryPrefix)
	}
	return fmt.Sprintf("primary prefix %q and secondary prefix %q", r.PrimaryPrefix, r.SecondaryPrefix)
}

func (r Rows) overlaps(other Rows) bool {
	nested := func(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }
	return nested(r.PrimaryPrefix, other.PrimaryPrefix) && nested(r.SecondaryPrefix, other.SecondaryPrefix)
}

// Narrow returns the part of a range that can contain rows. foreign reports whether a key in that part is not a row, and is nil if
// all its keys are rows. An invalid range is returned unchanged, so that the read rejects it.
func (r Rows) Narrow(whole base.Range) (_ base.Range, foreign func(base.Key) bool) {
	if whole.Validate() != nil {
		return whole, nil
	}
	part := base.Intersection(whole, r.Range())
	_, single := part.SinglePrimary()
	switch {
	case part.Empty():
		return base.Range{Start: r.Range().Start, End: r.Range().Start}, nil
	case r.SecondaryPrefix == "":
		return part, nil
	case single:
		return part.Prefix(r.SecondaryPrefix), nil
	}
	return part, func(key base.Key) bool { return !r.Has(key) }
}

// IsForeign reports whether an event of a watch changes only keys that are not rows.
func (r Rows) IsForeign(e base.Event) bool {
	switch e.Kind {
	case base.EventCurrent, base.EventReset:
		return false
	case base.EventDeleteRange:
		deleted, _ := r.Narrow(base.Range{Start: e.Item.Key, End: e.End})
		return deleted.Empty()
	}
	return !r.Has(e.Item.Key)
}
