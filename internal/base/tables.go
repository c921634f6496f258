package base

import (
	"iter"
	"strings"
)

// TablePrefix starts the primaries of TableKeys. Each continues with a byte for its kind, and then with the primary prefix of
// the table's rows as a Tuple, so that a permission check needs nothing but the key. Package indexes defines the rest.
const TablePrefix = "\x00table/"

// TableHead returns the common prefix of the table keys of one kind, for the tables whose rows have the primary prefix rowPrefix.
func TableHead(kind byte, rowPrefix string) string {
	return TablePrefix + string([]byte{kind}) + Tuple(rowPrefix)
}

// RowPrefixOf returns the primary prefix of the rows that a range of TableKeys describes. It is empty, and so stands for all
// keys, unless the range lies within one TableHead.
func RowPrefixOf(r Range) string {
	rest, _ := strings.CutPrefix(r.Start.Primary, TablePrefix)
	if rest == "" {
		return ""
	}
	rowPrefix, _, _ := CutTupleString(rest[1:])
	if !PrimaryPrefix(TableHead(rest[0], rowPrefix)).Covers(r) {
		return ""
	}
	return rowPrefix
}

// SeekPastTables scans r and skips TableKeys, unless r lies entirely within them. Indexes can have too many entries to read and
// discard, so at the first table key it starts a second scan after the last table key. The caller must apply any limit to both scans
// together.
func SeekPastTables(r Range, reverse bool, scan func(Range) iter.Seq2[Item, error]) iter.Seq2[Item, error] {
	if TableKeys.SkippedIn(r) == nil {
		return scan(r)
	}
	return func(yield func(Item, error) bool) {
		reached := false
		for item, err := range scan(r) {
			reached = err == nil && TableKeys.Has(item.Key)
			if reached {
				break
			}
			if !yield(item, err) {
				return
			}
		}
		tables := PrimaryPrefix(TablePrefix)
		rest := Intersection(r, Range{Start: tables.End})
		if reverse {
			rest = Intersection(r, Range{End: tables.Start})
		}
		if reached && !rest.Empty() {
			scan(rest)(yield)
		}
	}
}

// DeletesTableKeys reports whether an event is the deletion of a range that contains only TableKeys.
func DeletesTableKeys(e Event) bool {
	return e.Kind == EventDeleteRange && TableKeys.NamedBy(Range{Start: e.Item.Key, End: e.End})
}

const indexCursorVersion = 3

// EncodeIndexCursor returns the cursor for a position in an index.
func EncodeIndexCursor(position string) string {
	return sealCursor(append([]byte{indexCursorVersion}, position...))
}

// DecodeIndexCursor is the inverse of EncodeIndexCursor. The error wraps ErrInvalid.
func DecodeIndexCursor(cursor string) (position string, _ error) {
	body, err := openCursor(cursor, indexCursorVersion)
	if err != nil {
		return "", err
	}
	return string(body[1:]), nil
}
