package indexes

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
)

// maxForeignKeys bounds the keys that isEmpty scans for a row. It matters only for a table with a secondary prefix, whose range
// also has keys that are not rows. The scan runs inside a transaction, and so conflicts with the writers of those keys.
const maxForeignKeys = 10_000

var errManyForeignKeys = errors.New("shares its primary prefix with too many other keys to tell whether it is new")

// Table maintains the indexes of one table. It is safe for concurrent use.
type Table[T any] struct {
	Schema[T]
	Faults Faults

	record base.Key
	// last caches the decoded record. Every transaction still reads the record, but decodes it only if it has changed.
	last atomic.Pointer[binding[T]]
}

// Faults lets tests break one of the rules in the package documentation, to show that the checker detects it. The zero value breaks
// none.
type Faults struct {
	// SkipFunctionCheck turns off checkFunctions, which would notice the entries that other faults omit before the test's model does.
	SkipFunctionCheck bool
	// TrustEntries breaks rule 1: an entry is used without checking the value of its row.
	TrustEntries bool
	// WriteEntries breaks rule 2: it receives the writes of entries, which are then left out of the row's transaction.
	WriteEntries func([]base.Write)
	// CacheRecord breaks rule 3: a write uses the record that the program saw last, without reading it.
	CacheRecord bool
	// SkipGuard breaks rule 4: the shards are never told to guard the table.
	SkipGuard bool
	// SkipRecheck makes Claim, UpdateEach and DeleteEach change a row without checking that it still matches.
	SkipRecheck bool
	// RepeatRows makes each step of UpdateEach repeat the last row of the step before.
	RepeatRows bool
}

// New returns the table of a schema, or an error that wraps base.ErrInvalid and lists all its problems.
func New[T any](s Schema[T]) (*Table[T], error) {
	if problems := s.problems(); len(problems) > 0 {
		return nil, fmt.Errorf("%w: the schema of table %.80q: %s", base.ErrInvalid, s.Name, strings.Join(problems, "; "))
	}
	return &Table[T]{Schema: s, record: s.recordKey()}, nil
}

// binding is a table's record, matched with the program's functions for its indexes. It is immutable, except for checked.
type binding[T any] struct {
	*record
	encoded       []byte
	live          []liveIndex[T] // the declared indexes that are building or ready
	unbuiltUnique []liveIndex[T] // the unique indexes that refuse new values
	unlisted      []*Index[T]    // the indexes that the program declares and the record lacks
	mismatch      error          // not nil if the record has an index that the program does not declare
	// checked is the newest version of the record for which the program's functions have passed their check.
	checked atomic.Uint64
}

// liveIndex is an index in the table's record, together with the program's function for it.
type liveIndex[T any] struct {
	*Index[T]
	listed *listedIndex
	salt   *[saltBytes]byte
	prefix string // the prefix of the primaries of its entries
}

func (t *Table[T]) bind(r *record, encoded []byte) *binding[T] {
	b := &binding[T]{record: r, encoded: encoded}
	for i := range r.indexes {
		listed := &r.indexes[i]
		if listed.state == dropping {
			continue
		}
		declared := t.declared(listed.name, listed.unique)
		if declared == nil {
			b.mismatch = fmt.Errorf("%w: table %q has the %s index %q, which this program does not declare; deploy a version that does, or Drop the index",
				base.ErrSchemaMismatch, t.Name, kindName(listed.unique), listed.name)
			continue
		}
		index := liveIndex[T]{Index: declared, listed: listed, salt: &r.salt, prefix: t.entryPrefix(listed.id)}
		if listed.maintained() {
			b.live = append(b.live, index)
		}
		if listed.refusesNewValues() {
			b.unbuiltUnique = append(b.unbuiltUnique, index)
		}
	}
	for i := range t.Indexes {
		if declared := &t.Indexes[i]; r.find(declared.Name) == nil {
			b.unlisted = append(b.unlisted, declared)
		}
	}
	return b
}

// bindStored returns the binding of a stored record, or nil if the item does not exist.
func (t *Table[T]) bindStored(item base.Item) (*binding[T], error) {
	if !item.Exists() {
		return nil, nil
	}
	if b := t.last.Load(); b != nil && bytes.Equal(b.encoded, item.Value) {
		return b, nil
	}
	r, err := decodeRecord(item.Value)
	if err != nil {
		return nil, err
	}
	if err := t.checkName(r, t.Name); err != nil {
		return nil, err
	}
	b := t.bind(r, item.Value)
	t.last.Store(b)
	return b, nil
}

// readRecord returns the binding of the table's record, or nil if there is none.
func (t *Table[T]) readRecord(tx *Tx) (*binding[T], error) {
	item, err := get(tx, t.record)
	if err != nil {
		return nil, err
	}
	return t.bindStored(item)
}

// storeRecord is like Rows.storeRecord, but honors Faults.SkipGuard.
func (t *Table[T]) storeRecord(tx *Tx, before, after *record, others ...base.Write) error {
	if t.Faults.SkipGuard {
		return tx.WriteAll(append(others, t.putRecord(after)))
	}
	return t.Rows.storeRecord(tx, before, after, others...)
}

// findLive returns the building or ready index that belongs to an index of the schema, or nil.
func (b *binding[T]) findLive(declared *Index[T]) *liveIndex[T] {
	at := slices.IndexFunc(b.live, func(index liveIndex[T]) bool { return index.Index == declared })
	if at < 0 {
		return nil
	}
	return &b.live[at]
}

// firstRecord returns a new record without indexes, for a table that has no record yet. It fails if the table must not be created.
func (t *Table[T]) firstRecord(tx *Tx) (*record, error) {
	if !tx.UsesFormat(base.Format060) { // older nodes would evict, delete and reveal the entries
		return nil, base.NotFinalized("an indexed table")
	}
	return newRecord(t.Name, canGuard(tx)), tx.Unguarded(func() error { return t.checkOverlap(tx) })
}

// checkOverlap refuses a table that shares rows with another one, whose indexes its writes would bypass.
func (t *Table[T]) checkOverlap(tx *Tx) error {
	tables := 0
	for stored, err := range storedTables(tx) {
		if err != nil {
			return err
		}
		if stored.overlaps(t.Rows) {
			return fmt.Errorf("%w: table %q with %v overlaps %s; choose other prefixes, or remove that table with DropAll or \"cachectl tables drop\"",
				base.ErrSchemaMismatch, t.Name, t.Rows, stored.describe())
		}
		tables++
	}
	if tables >= base.MaxTables {
		return fmt.Errorf("%w: the cache has %d indexed tables, which is the limit; call DropAll on those that are unused", base.ErrTooLarge, tables)
	}
	return nil
}

// isEmpty reports whether a table without a record has no rows.
func (t *Table[T]) isEmpty(tx *Tx) (bool, error) {
	limit := maxForeignKeys
	if t.SecondaryPrefix == "" {
		limit = 1
	}
	foreign := 0
	for item, err := range tx.RangeScan(t.Range(), base.ReadOptions{KeysOnly: true, Limit: limit}) {
		if err != nil || t.Has(item.Key) {
			return false, err
		}
		foreign++
	}
	if foreign == maxForeignKeys {
		return false, fmt.Errorf("%w: table %q %w; call Build once", base.ErrIndexNotReady, t.Name, errManyForeignKeys)
	}
	return true, nil
}
