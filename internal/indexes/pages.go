package indexes

import (
	"context"
	"hash/maphash"
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// pageRows bounds the matches that one View reads. In a cluster with several Raft groups, a larger View is more likely to need
	// a retry.
	pageRows = 256
	// pageBytes bounds the values in a page, so a page has fewer rows if they are large.
	pageBytes = 4 << 20
	// pageEntries bounds the entries that a page reads, even if most are stale, so that its reads can still be validated.
	pageEntries = 16_384
)

// FindInPages yields the matches of a query, and reads each page in a View of its own. A View may run its function again, so a
// page is yielded only after its View has returned.
//
// The caller may write between two pages. So the search ends at the last entry that existed before the first page was yielded, and it
// skips rows that it has already yielded and that have since moved to a later position in the index.
func (t *Table[T]) FindInPages(ctx context.Context, store Store, q Query) iter.Seq2[Match[T], error] {
	return func(yield func(Match[T], error) bool) {
		for p := (page[T]{more: true, next: q}); p.more; {
			query := p.next
			err := store.View(ctx, func(tx *Tx) (err error) {
				p, err = t.readPage(tx, query)
				return err
			})
			if err == nil && p.more {
				err = p.prepareNext(ctx, store)
			}
			if err != nil {
				yield(Match[T]{}, err)
				return
			}
			for _, m := range p.matches {
				if !yield(m, nil) {
					return
				}
			}
		}
	}
}

// page holds the next matches of a query.
type page[T any] struct {
	matches []Match[T]
	more    bool          // there may be further matches
	next    Query         // the query for the following page
	index   *liveIndex[T] // set if more is true
}

// readPage reads one page of matches. It is like Find, but bounded by pageRows, pageBytes and pageEntries.
func (t *Table[T]) readPage(tx *Tx, q Query) (page[T], error) {
	s := search[T]{table: t, tx: tx, query: q}
	if q.limit == 0 || q.limit > pageRows {
		s.query.limit = pageRows
	}
	p := page[T]{matches: make([]Match[T], 0, min(s.query.limit, fetchRows)), next: q}
	bytes, seen := 0, 0
	err := s.run(func(m Match[T], current bool) bool {
		seen++
		p.next.after = m.Position
		if current {
			p.matches = append(p.matches, m)
			bytes += len(m.Item.Value)
		}
		p.more = len(p.matches) == pageRows || bytes >= pageBytes || seen == pageEntries
		return !p.more
	})
	if q.limit > 0 {
		p.next.limit -= len(p.matches)
		p.more = p.more && p.next.limit > 0
	}
	p.index = s.index
	return p, err
}

// prepareNext makes the next query hide the rows of this page. After the first page, it also determines where the search ends.
func (p *page[T]) prepareNext(ctx context.Context, store Store) error {
	q := &p.next
	if q.yielded == nil {
		ends := make([]base.Key, len(q.ranges))
		for i := range ends {
			var err error
			if ends[i], err = store.lastKey(ctx, p.index.remaining(q, i), base.ReadOptions{Reverse: q.reverse}); err != nil {
				return err
			}
		}
		p.more = slices.ContainsFunc(ends, func(end base.Key) bool { return !end.IsZero() })
		q.ends = ends
		q.yielded = newRowFilter()
	}
	for i := range p.matches {
		if m := &p.matches[i]; m.Err == nil {
			q.yielded.add(m.Item.Key, m.rowKeys)
		}
	}
	return nil
}

// rowFilter remembers the rows that a search has yielded, with the keys that they had in the index. It stores 128-bit hashes, with one
// half as a map's key and the other as its value. If two first halves collide, it forgets the earlier row.
type rowFilter struct {
	seeds  [2]maphash.Seed
	hashes map[uint64]uint64
}

// filteredKey is what a rowFilter hashes: a row with one of its keys in the index or, with wholeRow, only the row.
type filteredKey struct {
	row      base.Key
	indexKey base.Key
	wholeRow bool
}

func newRowFilter() *rowFilter {
	return &rowFilter{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, hashes: map[uint64]uint64{}}
}

// add records a row, unless it has been yielded before.
func (f *rowFilter) add(row base.Key, indexKeys []base.Key) {
	if f.has(filteredKey{row: row, wholeRow: true}) {
		return
	}
	f.insert(filteredKey{row: row, wholeRow: true})
	if len(indexKeys) == 1 { // the search is already past the row's only key
		return
	}
	for _, key := range indexKeys {
		f.insert(filteredKey{row: row, indexKey: key})
	}
}

// hides reports whether a match must be skipped: its row was yielded earlier, and did not have indexKey at that time. f may be nil.
func (f *rowFilter) hides(row, indexKey base.Key) bool {
	return f != nil && f.has(filteredKey{row: row, wholeRow: true}) && !f.has(filteredKey{row: row, indexKey: indexKey})
}

func (f *rowFilter) insert(key filteredKey) {
	f.hashes[maphash.Comparable(f.seeds[0], key)] = maphash.Comparable(f.seeds[1], key)
}

func (f *rowFilter) has(key filteredKey) bool {
	second, found := f.hashes[maphash.Comparable(f.seeds[0], key)]
	return found && second == maphash.Comparable(f.seeds[1], key)
}
