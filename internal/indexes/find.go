package indexes

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// fetchRows is how many rows are read at once. Their sizes are not known before.
const fetchRows = 64

// Query is a search in an ordered index.
type Query struct {
	index   string
	keys    base.Range // within one primary, which may be empty
	reverse bool
	after   Position
	limit   int // 0 for none

	// These are set from the second page on.
	last    base.Key   // the entry at which the search ends
	yielded *rowFilter // hides the rows of earlier pages
}

// Position is an entry of an ordered index. The zero value is before all entries.
type Position struct {
	group     string // the index's ID, and the hash of the primary
	secondary string
}

const groupBytes = idBytes + hashBytes

// Cursor returns the position as text, which is empty for the zero value.
func (p Position) Cursor() string {
	if p.group == "" {
		return ""
	}
	return base.EncodeIndexCursor(p.group + p.secondary)
}

func parseCursor(cursor string) (Position, error) {
	if cursor == "" {
		return Position{}, nil
	}
	position, err := base.DecodeIndexCursor(cursor)
	if err != nil {
		return Position{}, err
	}
	if len(position) < groupBytes || len(position) > groupBytes+base.MaxSecondaryBytes {
		return Position{}, fmt.Errorf("%w: cursor is corrupt; start again without it", base.ErrInvalid)
	}
	return Position{group: position[:groupBytes], secondary: position[groupBytes:]}, nil
}

// Match is a row with one of its keys in an ordered index.
type Match[T any] struct {
	Row[T]
	IndexKey base.Key
	Position Position

	rowKeys []base.Key // all keys of the row in the index
}

// NewQuery returns the query for a range of index keys. The error wraps base.ErrInvalid.
func NewQuery(index string, r base.Range, ro base.ReadOptions) (q Query, err error) {
	if _, single := r.SinglePrimary(); !single && !base.InEmptyPrimary(r) {
		return q, fmt.Errorf("%w: Find needs a range within one primary of the index; use Primary, with Prefix or Between if needed", base.ErrInvalid)
	}
	if !ro.After.IsZero() {
		return q, fmt.Errorf("%w: After does not apply to an index; use From with the cursor of a match, or Between", base.ErrInvalid)
	}
	q = Query{index: index, keys: r, reverse: ro.Reverse, limit: ro.Limit}
	q.after, err = parseCursor(ro.Cursor)
	return q, err
}

// entryRange returns the entries that remain to be read, given their primary.
func (q *Query) entryRange(primary string) (base.Range, error) {
	// No entry is longer than the bounds are after this cut, so it changes no comparison.
	bound := func(secondary string) string {
		encoded := base.Tuple(secondary)
		return encoded[:min(len(encoded), base.MaxSecondaryBytes+1)]
	}
	r := base.Primary(primary).Between(bound(q.keys.Start.Secondary), "")
	if q.keys.End.Primary == q.keys.Start.Primary {
		r = r.Between("", bound(q.keys.End.Secondary))
	}
	if q.after.group == "" {
		return r, nil
	}
	if !strings.HasSuffix(primary, q.after.group) {
		return r, fmt.Errorf("%w: cursor belongs to another index or primary, or the index was rebuilt; start again without it", base.ErrInvalid)
	}
	if !q.last.IsZero() {
		r = r.Through(q.last, q.reverse)
	}
	return r.After(base.K(primary, q.after.secondary), q.reverse), nil
}

// Find yields the matches of a query in one transaction. Like a scan, it sees the transaction's writes from before the loop, and
// none that the loop makes.
func (t *Table[T]) Find(tx *Tx, q Query) iter.Seq2[Match[T], error] {
	return func(yield func(Match[T], error) bool) {
		writes := tx.MarkWrites()
		defer writes.Release()
		s := search[T]{table: t, tx: tx, query: q}
		writes.Rewind()
		err := s.run(func(m Match[T], current bool) bool {
			writes.Resume()
			defer writes.Rewind()
			return !current || yield(m, nil)
		})
		writes.Resume()
		if err != nil {
			yield(Match[T]{}, err)
		}
	}
}

// search is one run of a query.
type search[T any] struct {
	table *Table[T]
	tx    *Tx
	query Query
	index *liveIndex[T]
	found int
	done  bool

	pending []Match[T] // entries whose rows have not been read
	rows    []base.Key // the keys of those rows
}

// visitor receives each entry in order, until it returns false. An entry that is not current has no row that produces it.
type visitor[T any] func(m Match[T], current bool) bool

func (s *search[T]) run(visit visitor[T]) (err error) {
	s.index, err = s.table.readyIndex(s.tx, s.query.index, false)
	if err != nil || s.index == nil {
		return err
	}
	r, err := s.query.entryRange(s.index.primaryFor(s.query.keys.Start.Primary))
	// The first scan expects no stale entry. Each further one reads twice as far.
	for limit := s.query.limit; err == nil && !s.done; limit *= 2 {
		r, err = s.scan(r, limit, visit)
	}
	return err
}

// scan visits up to limit entries, or all if that is 0. It returns the rest of the range.
func (s *search[T]) scan(r base.Range, limit int, visit visitor[T]) (rest base.Range, _ error) {
	count, last := 0, base.Key{}
	for item, err := range s.tx.RangeScan(r, base.ReadOptions{KeysOnly: true, Reverse: s.query.reverse, Limit: limit}) {
		if err != nil {
			return r, err
		}
		count++
		last = item.Key
		s.add(item.Key)
		if len(s.pending) < fetchRows {
			continue
		}
		if err := s.flush(visit); err != nil || s.done {
			return r, err
		}
	}
	err := s.flush(visit)
	s.done = s.done || limit == 0 || count < limit
	return r.After(last, s.query.reverse), err
}

// add queues an entry, unless it is malformed.
func (s *search[T]) add(key base.Key) {
	secondary, row, ok := s.table.decodeOrdered(key.Secondary)
	if !ok {
		return
	}
	if s.pending == nil {
		s.pending = make([]Match[T], 0, fetchRows)
		s.rows = make([]base.Key, 0, fetchRows)
	}
	position := Position{group: key.Primary[len(key.Primary)-groupBytes:], secondary: key.Secondary}
	s.pending = append(s.pending, Match[T]{IndexKey: base.K(s.query.keys.Start.Primary, secondary), Position: position})
	s.rows = append(s.rows, row)
}

// flush reads the rows of the pending entries, and visits these.
func (s *search[T]) flush(visit visitor[T]) error {
	if len(s.pending) == 0 {
		return nil
	}
	items, err := s.tx.MultiGet(s.rows)
	if err != nil {
		return err
	}
	for i, m := range s.pending {
		m.Item = items[i]
		current := s.verify(&m)
		if current {
			s.found++
		}
		limitReached := current && s.found == s.query.limit
		if !visit(m, current) || limitReached {
			s.done = true
			break
		}
	}
	s.pending = s.pending[:0]
	s.rows = s.rows[:0]
	return nil
}

// verify decodes the row of an entry, and reports whether the caller gets it. A row that does not decode may match.
func (s *search[T]) verify(m *Match[T]) bool {
	if !m.Item.Exists() {
		return false
	}
	if m.Value, m.Err = s.table.Decode(m.Item.Value); m.Err == nil {
		_, m.rowKeys, m.Err = s.index.apply(m.Value)
	}
	produced := m.Err != nil || slices.Contains(m.rowKeys, m.IndexKey) || s.table.Faults.TrustEntries
	return produced && !s.query.yielded.hides(m.Item.Key, m.IndexKey)
}
