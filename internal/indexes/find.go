package indexes

import (
	"fmt"
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// fetchRows is how many rows are read at once. It is small because their sizes are not known in advance.
	fetchRows = 64
	// One scan of a range reads from minScanEntries to maxScanEntries entries, or fewer if the query's limit is lower.
	minScanEntries = 8
	maxScanEntries = 4096
)

// Match is a row with one of its keys in an ordered index.
type Match[T any] struct {
	Row[T]
	IndexKey base.Key
	Position Position

	rowKeys []base.Key // all keys of the row in the index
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

// Count returns the number of matches of a query. It fails at a row that cannot be decoded, because it is unknown whether that row
// matches.
func (t *Table[T]) Count(tx *Tx, q Query) (count int64, _ error) {
	for m, err := range t.Find(tx, q) {
		if err != nil {
			return 0, err
		}
		if m.Err != nil {
			return 0, m.undecodable()
		}
		count++
	}
	return count, nil
}

// search is one run of a query.
type search[T any] struct {
	table *Table[T]
	tx    *Tx
	query Query
	index *liveIndex[T]
	group string // the value of Position.group for its matches
	found int
	done  bool

	sources []entrySource // one for each range
	pending []Match[T]    // entries whose rows have not been read
	rows    []base.Key    // the keys of those rows
}

// entrySource reads the index entries of one range of a query.
type entrySource struct {
	unread      base.Range
	scanEntries int      // how many entries the next scan reads
	secondaries []string // of the entries that were read but not yet merged
}

func (src *entrySource) needsScan() bool { return len(src.secondaries) == 0 && !src.unread.Empty() }

// visitor receives each entry in order, until it returns false. current is false for an entry that is not a match, usually a stale
// one.
type visitor[T any] func(m Match[T], current bool) bool

func (s *search[T]) run(visit visitor[T]) error {
	if err := s.open(); err != nil {
		return err
	}
	for len(s.sources) > 0 && !s.done {
		for i := range s.sources {
			if err := s.scan(&s.sources[i]); err != nil {
				return err
			}
		}
		exhausted := s.merge()
		if err := s.flush(visit); err != nil || exhausted {
			return err
		}
	}
	return nil
}

// open reads the index from the table's record, and sets up the sources. An empty table without a record gets no sources.
func (s *search[T]) open() (err error) {
	q := &s.query
	s.index, err = s.table.readyIndex(s.tx, q.index, false)
	if err != nil || s.index == nil {
		return err
	}
	s.group = s.index.group(q)
	if q.after.group != "" && q.after.group != s.group {
		return fmt.Errorf("%w: cursor belongs to another index or primary, or to other ranges, or the index was rebuilt; start again without it",
			base.ErrInvalid)
	}
	for i := range q.ranges {
		// The first scan assumes that no entry is stale. Each further scan reads twice as many.
		entries := fetchRows
		if q.limit > 0 {
			entries = min(max(q.limit/len(q.ranges), minScanEntries), q.limit, maxScanEntries)
		}
		s.sources = append(s.sources, entrySource{unread: s.index.remaining(q, i), scanEntries: entries})
	}
	return nil
}

// scan reads the next entries of a source, if its buffer is empty.
func (s *search[T]) scan(src *entrySource) error {
	if !src.needsScan() {
		return nil
	}
	var last base.Key
	for item, err := range s.tx.RangeScan(src.unread, base.ReadOptions{KeysOnly: true, Reverse: s.query.reverse, Limit: src.scanEntries}) {
		if err != nil {
			return err
		}
		last = item.Key
		src.secondaries = append(src.secondaries, last.Secondary)
	}
	if len(src.secondaries) < src.scanEntries {
		src.unread.End = src.unread.Start
	} else {
		src.unread = src.unread.After(last, s.query.reverse)
	}
	src.scanEntries = min(2*src.scanEntries, maxScanEntries)
	return nil
}

// merge moves entries from the sources to pending, in order, until there are fetchRows or a source needs another scan. It reports
// whether all sources are exhausted.
func (s *search[T]) merge() (exhausted bool) {
	for len(s.pending) < fetchRows {
		next := s.nextSource()
		if next < 0 {
			return true
		}
		src := &s.sources[next]
		s.add(next, src.secondaries[0])
		src.secondaries = src.secondaries[1:]
		if src.needsScan() {
			break
		}
	}
	return false
}

// nextSource returns the source with the next entry, or -1. Among equal secondaries, the first range wins, or the last in reverse.
func (s *search[T]) nextSource() int {
	next := -1
	for i := range s.sources {
		secondaries := s.sources[i].secondaries
		if len(secondaries) == 0 {
			continue
		}
		if next < 0 || (secondaries[0] < s.sources[next].secondaries[0]) != s.query.reverse {
			next = i
		}
	}
	return next
}

// add appends an entry from the query's range inRange to pending. It ignores a malformed entry.
func (s *search[T]) add(inRange int, entrySecondary string) {
	secondary, row, ok := s.table.decodeOrdered(entrySecondary)
	if !ok {
		return
	}
	if s.pending == nil {
		s.pending = make([]Match[T], 0, fetchRows)
		s.rows = make([]base.Key, 0, fetchRows)
	}
	s.pending = append(s.pending, Match[T]{
		IndexKey: base.K(s.query.ranges[inRange].Start.Primary, secondary),
		Position: Position{group: s.group, secondary: entrySecondary, merged: s.query.merged, inRange: inRange},
	})
	s.rows = append(s.rows, row)
}

// flush reads the rows of the pending entries, and passes each entry to visit.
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

// verify decodes the row of an entry, and reports whether it is a match. A row that cannot be decoded counts as a match, with Err set.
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
