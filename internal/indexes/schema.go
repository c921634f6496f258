package indexes

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/distributedcache/cache/internal/base"
)

// The limits of a schema. They are small because every write reads the table's record with all names, and every entry repeats the
// prefixes.
const (
	MaxIndexes     = 32
	MaxNameBytes   = base.MaxTableNameBytes
	MaxPrefixBytes = base.MaxTablePrefixBytes
)

// Schema describes a table whose rows have type T.
type Schema[T any] struct {
	Name string
	Rows
	Decode  func(data []byte) (T, error) // its error wraps base.ErrDecode
	Indexes []Index[T]
	// BuildLater makes the first write create a record without indexes, even if the table is empty.
	BuildLater bool
}

// Index describes an index. A unique one has Values, and an ordered one has Keys.
type Index[T any] struct {
	Name   string
	Unique bool
	Values func(T) []string
	Keys   func(T) []base.Key
}

// problems lists everything that is wrong with the schema.
func (s *Schema[T]) problems() (all []string) {
	report := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	if !validName(s.Name) {
		report("Name must be printable text of 1 to %d bytes", MaxNameBytes)
	}
	switch {
	case s.PrimaryPrefix == "":
		report(`PrimaryPrefix is empty; give the rows a prefix of their own, such as "payment/"`)
	case base.ReservedKeys.Overlaps(s.Range()):
		report("PrimaryPrefix %.80q covers reserved keys; choose another", s.PrimaryPrefix)
	}
	if max(len(s.PrimaryPrefix), len(s.SecondaryPrefix)) > MaxPrefixBytes {
		report("PrimaryPrefix and SecondaryPrefix can have at most %d bytes each", MaxPrefixBytes)
	}
	if s.Decode == nil {
		report("Codec is nil; use StrictJSON, for example")
	}
	if len(s.Indexes) > MaxIndexes {
		report("it has %d indexes, at most %d are allowed", len(s.Indexes), MaxIndexes)
		return all
	}
	for i, index := range s.Indexes {
		switch {
		case !validName(index.Name):
			report("index %d needs a Name of printable text, with 1 to %d bytes", i, MaxNameBytes)
		case slices.ContainsFunc(s.Indexes[:i], func(other Index[T]) bool { return other.Name == index.Name }):
			report("two indexes have the name %q", index.Name)
		case index.Unique && index.Values == nil:
			report("index %q has no Values function", index.Name)
		case !index.Unique && index.Keys == nil:
			report("index %q has no Keys function", index.Name)
		}
	}
	return all
}

func validName(name string) bool {
	unprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	return name != "" && len(name) <= MaxNameBytes && utf8.ValidString(name) && !strings.ContainsFunc(name, unprintable)
}

// declared returns the index with a name and a kind, or nil.
func (s *Schema[T]) declared(name string, unique bool) *Index[T] {
	for i := range s.Indexes {
		if index := &s.Indexes[i]; index.Name == name && index.Unique == unique {
			return index
		}
	}
	return nil
}

func (s *Schema[T]) hasUniqueIndex() bool {
	return slices.ContainsFunc(s.Indexes, func(index Index[T]) bool { return index.Unique })
}

func kindName(unique bool) string {
	if unique {
		return "unique"
	}
	return "ordered"
}
