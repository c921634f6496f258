package base

import "strings"

// TableEntryKind is the byte after TablePrefix that marks a key as an index entry.
const TableEntryKind = 'e'

const tableEntryPrefix = TablePrefix + string(TableEntryKind)

// HoldsIndexedData reports whether the secondary of a key can contain fields of a row's value, as that of an entry in an ordered
// index does.
func HoldsIndexedData(key Key) bool {
	return key.Secondary != "" && strings.HasPrefix(key.Primary, tableEntryPrefix)
}

// Redact returns the key to show in audit records, logs, errors and statistics, none of which may contain values. It replaces an
// entry of an ordered index with the key of its row, and returns all other keys unchanged.
func Redact(key Key) Key {
	if !HoldsIndexedData(key) {
		return key
	}
	if row, ok := rowOfOrderedEntry(key); ok {
		return row
	}
	return Key{Primary: key.Primary}
}

// RedactRange is Redact for the bounds of a range. The entries of an ordered index that share a primary form a group, and a bound
// inside a group is widened to the group's edge.
func RedactRange(r Range) Range {
	if HoldsIndexedData(r.Start) {
		r.Start = Primary(r.Start.Primary).Start
	}
	if HoldsIndexedData(r.End) {
		r.End = Primary(r.End.Primary).End
	}
	return r
}

// rowOfOrderedEntry decodes the row's key from an entry. Package indexes defines the layout.
func rowOfOrderedEntry(entry Key) (_ Key, ok bool) {
	primaryPrefix, rest, hasPrimaryPrefix := CutTupleString(entry.Primary[len(tableEntryPrefix):])
	secondaryPrefix, _, hasSecondaryPrefix := CutTupleString(rest)
	_, row, hasPosition := CutTupleString(entry.Secondary)
	primary, secondary, hasPrimary := CutTupleString(row)
	ok = hasPrimaryPrefix && hasSecondaryPrefix && hasPosition && hasPrimary
	return K(primaryPrefix+primary, secondaryPrefix+secondary), ok
}
