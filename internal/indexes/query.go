package indexes

import (
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// maxMergedRanges bounds the ranges of one query. A cursor stores the number of a range in one byte.
const maxMergedRanges = 64

// Query is a search in an ordered index.
type Query struct {
	index   string
	ranges  []base.Range // each within one primary, which may be empty
	merged  bool         // the query comes from NewMergedQuery, so its cursors identify a range
	reverse bool
	after   Position
	limit   int // 0 for none

	// FindInPages sets the following fields from the second page on.
	ends    []base.Key // for each range, the entry at which its search ends; zero if it has ended
	yielded *rowFilter // hides the rows of earlier pages
}

// Position identifies an entry of an ordered index, after which a query can resume. The zero value is before all entries.
type Position struct {
	group     string // ties the position to its query: the index's ID, and a hash of the primary or of the merged ranges
	secondary string
	merged    bool
	inRange   int // the index of the entry's range in the query
}

const groupBytes = idBytes + hashBytes

// Cursor returns the position as text, which is empty for the zero value.
//
//	group | secondary | inRange u8, only for a merged query
func (p Position) Cursor() string {
	switch {
	case p.group == "":
		return ""
	case p.merged:
		return base.EncodeIndexCursor(p.group + p.secondary + string([]byte{byte(p.inRange)}))
	}
	return base.EncodeIndexCursor(p.group + p.secondary)
}

func parseCursor(cursor string, merged bool) (Position, error) {
	if cursor == "" {
		return Position{}, nil
	}
	text, err := base.DecodeIndexCursor(cursor)
	if err != nil {
		return Position{}, err
	}
	p := Position{merged: merged}
	if last := len(text) - 1; merged && last >= 0 {
		text, p.inRange = text[:last], int(text[last])
	}
	if len(text) < groupBytes || len(text) > groupBytes+base.MaxSecondaryBytes {
		return Position{}, fmt.Errorf("%w: cursor is corrupt; start again without it", base.ErrInvalid)
	}
	p.group, p.secondary = text[:groupBytes], text[groupBytes:]
	return p, nil
}

// NewQuery returns the query for a range of index keys. The error wraps base.ErrInvalid.
func NewQuery(index string, r base.Range, ro base.ReadOptions) (Query, error) {
	return newQuery(Query{index: index, ranges: []base.Range{r}}, ro)
}

// NewMergedQuery returns the query for several disjoint ranges. Its matches are ordered by the secondaries of their entries, and
// then by the order of the ranges. The error wraps base.ErrInvalid.
func NewMergedQuery(index string, ranges []base.Range, ro base.ReadOptions) (Query, error) {
	if len(ranges) > maxMergedRanges {
		return Query{}, fmt.Errorf("%w: %d ranges, at most %d are allowed", base.ErrInvalid, len(ranges), maxMergedRanges)
	}
	q, err := newQuery(Query{index: index, ranges: slices.Clone(ranges), merged: true}, ro)
	if err != nil {
		return q, err
	}
	for i, r := range ranges {
		overlaps := func(earlier base.Range) bool { return !base.Intersection(earlier, r).Empty() }
		if at := slices.IndexFunc(ranges[:i], overlaps); at >= 0 {
			return q, fmt.Errorf("%w: the ranges at positions %d and %d overlap; join them", base.ErrInvalid, at, i)
		}
	}
	return q, nil
}

func newQuery(q Query, ro base.ReadOptions) (_ Query, err error) {
	for _, r := range q.ranges {
		if _, single := r.SinglePrimary(); !single && !base.InEmptyPrimary(r) {
			return q, fmt.Errorf("%w: the call needs a range within one primary of the index; use Primary, with Prefix or Between if needed",
				base.ErrInvalid)
		}
	}
	if !ro.After.IsZero() {
		return q, fmt.Errorf("%w: After does not apply to an index; use From with the cursor of a match, or Between", base.ErrInvalid)
	}
	q.reverse, q.limit = ro.Reverse, ro.Limit
	q.after, err = parseCursor(ro.Cursor, q.merged)
	return q, err
}

// describeRanges returns an unambiguous encoding of the query's ranges, for hashing.
func (q *Query) describeRanges() (text string) {
	for _, r := range q.ranges {
		text += base.Tuple(r.Start.Primary, r.Start.Secondary, r.End.Primary, r.End.Secondary)
	}
	return text
}

// group returns the value of Position.group for a query.
func (index *liveIndex[T]) group(q *Query) string {
	var primary string
	if q.merged {
		primary = index.primaryFor(q.describeRanges())
	} else {
		primary = index.primaryFor(q.ranges[0].Start.Primary)
	}
	return primary[len(primary)-groupBytes:]
}

// entryRange returns the range of the entries for a range of index keys.
func (index *liveIndex[T]) entryRange(keys base.Range) base.Range {
	// A bound is truncated to one byte more than the longest entry, which changes no comparison with an entry.
	bound := func(secondary string) string {
		encoded := base.Tuple(secondary)
		return encoded[:min(len(encoded), base.MaxSecondaryBytes+1)]
	}
	r := base.Primary(index.primaryFor(keys.Start.Primary)).Between(bound(keys.Start.Secondary), "")
	if keys.End.Primary == keys.Start.Primary {
		r = r.Between("", bound(keys.End.Secondary))
	}
	return r
}

// remaining returns the entries of the i-th range that a query has yet to read.
func (index *liveIndex[T]) remaining(q *Query, i int) base.Range {
	r := index.entryRange(q.ranges[i])
	if q.after.group == "" || r.Empty() {
		return r
	}
	position := base.K(r.Start.Primary, q.after.secondary)
	if q.ends != nil {
		r = r.Through(q.ends[i], q.reverse)
	}
	comesLater := i != q.after.inRange && (i > q.after.inRange) != q.reverse
	if comesLater { // this range sorts later among equal secondaries, so include the position's secondary
		return r.Through(position, !q.reverse)
	}
	return r.After(position, q.reverse)
}
