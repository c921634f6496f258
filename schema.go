package cache

import (
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/indexes"
)

// TablePrefix starts the primaries under which an [IndexedTable] keeps its record and its
// index entries. Eviction skips them, and so does every call with a range that does not lie
// within the prefix. Do not write these keys.
const TablePrefix = base.TablePrefix // "\x00table/"

// Schema declares an [IndexedTable]. All programs that write the table must use the same name
// and prefixes.
type Schema[T any] struct {
	// Name identifies the table in errors and in [Admin.Tables]. It is printable text of up to
	// 64 bytes.
	Name string
	// PrimaryPrefix selects the table's rows by their primary. It is required.
	PrimaryPrefix string
	// SecondaryPrefix also selects them by their secondary, so that several tables can share
	// their primaries. Each prefix has up to 200 bytes, and no key can belong to two tables.
	SecondaryPrefix string
	// Codec encodes the rows, for example [StrictJSON].
	Codec Codec[T]
	// Indexes lists up to 32 indexes with different names.
	Indexes []Index[T]
	// BuildLater is for the rollout that replaces a plain [Table] with an [IndexedTable]. The
	// first write then creates the table without indexes, so that both programs can write until
	// [IndexedTable.Build] is called. Remove it afterward.
	BuildLater bool
}

// Index is a [UniqueIndex] or an [OrderedIndex].
//
// Its function must depend only on the row, must not modify it, and must be safe for
// concurrent use. It gets the row as the codec decodes it. A stored row on which it panics counts
// as one that cannot be decoded, and a write of such a value returns [ErrInvalid].
//
// If the function changes, give the index a new name. Each node compares the function with 256
// rows before its first use, and returns [ErrSchemaMismatch] if one of them lacks its entry.
type Index[T any] interface {
	declaration() indexes.Index[T]
}

// UniqueIndex allows at most one row for each value. [IndexedTable.Lookup] finds that row.
type UniqueIndex[T any] struct {
	// Name is printable text of up to 64 bytes.
	Name string
	// Values returns the values of a row, which can have any length. The empty string is a
	// value too, so return nil to leave a row out. Use [Tuple] to combine fields.
	Values func(T) []string
}

// OrderedIndex sorts rows by keys that they produce. [IndexedTable.Find] lists the rows for a
// range of these keys.
type OrderedIndex[T any] struct {
	// Name is printable text of up to 64 bytes.
	Name string
	// Keys returns the keys of a row in the index, or nil to leave it out. The primary groups
	// rows, and the secondary orders a group. Rows with equal keys are ordered by their own keys.
	//
	// A primary can have any length, and its group is stored on one shard. The secondary and the
	// row's key without the table's prefixes must together fit [MaxSecondaryBytes], less 4 bytes.
	// The bytes 0 and 1 can count twice.
	Keys func(T) []Key
}

func (u UniqueIndex[T]) declaration() indexes.Index[T] {
	return indexes.Index[T]{Name: u.Name, Unique: true, Values: u.Values}
}

func (o OrderedIndex[T]) declaration() indexes.Index[T] {
	return indexes.Index[T]{Name: o.Name, Keys: o.Keys}
}

// resolve returns the schema as package indexes takes it.
func (s *Schema[T]) resolve() indexes.Schema[T] {
	resolved := indexes.Schema[T]{
		Name:    s.Name,
		Rows:    indexes.Rows{PrimaryPrefix: s.PrimaryPrefix, SecondaryPrefix: s.SecondaryPrefix},
		Indexes: make([]indexes.Index[T], len(s.Indexes)),

		BuildLater: s.BuildLater,
	}
	if s.Codec != nil {
		resolved.Decode = NewTable(nil, s.Codec).decode
	}
	for i, index := range s.Indexes {
		if index != nil {
			resolved.Indexes[i] = index.declaration()
		}
	}
	return resolved
}
