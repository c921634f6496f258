package base

import (
	"iter"
	"strings"
)

// Reserved is a bit set of the kinds of internal keys that the cache and its servers store among the application's keys.
//
// A call that normally skips a kind still includes those keys if its range lies entirely within the kind's prefix, so every key can be
// read and deleted on purpose. Backups, archives and standbys skip nothing.
type Reserved uint8

// The kinds of reserved keys.
const (
	// LockKeys and LoaderKeys are skipped by tables and range deletions.
	LockKeys Reserved = 1 << iota
	LoaderKeys
	// ServerKeys are the records that servers share, such as Redis cursors, scripts and messages. They can contain the name of
	// any key, and every call with a range skips them.
	ServerKeys
	// TableKeys are the records and index entries of indexed tables. Every call with a range skips them.
	TableKeys

	LeaseKeys = LockKeys | LoaderKeys
	// HiddenKeys are those that every call with a range skips.
	HiddenKeys   = ServerKeys | TableKeys
	ReservedKeys = LeaseKeys | HiddenKeys
)

// reservedRange holds the primaries from start to before end.
type reservedRange struct {
	kind       Reserved
	start, end string
}

// reservedRanges returns all reserved prefixes, in key order. A prefix that ends in '/' has an end bound that ends in '0', the next byte.
func reservedRanges() [5]reservedRange {
	return [...]reservedRange{
		{ServerKeys, "\x00publish", "\x00publish\x00"},
		{TableKeys, TablePrefix, "\x00table0"},
		{LoaderKeys, LoaderPrefix, "_loader0"},
		{LockKeys, LockPrefix, "_lock0"},
		{ServerKeys, "_redisdb/server/", "_redisdb/server0"},
	}
}

// Ranges yields the ranges of the kinds, in order.
func (kinds Reserved) Ranges() iter.Seq[Range] {
	return func(yield func(Range) bool) {
		for _, r := range reservedRanges() {
			if r.kind&kinds != 0 && !yield(Range{Start: Key{Primary: r.start}, End: Key{Primary: r.end}}) {
				return
			}
		}
	}
}

// Has reports whether a key is of one of the kinds.
func (kinds Reserved) Has(key Key) bool {
	if !strings.HasPrefix(key.Primary, "_") && !strings.HasPrefix(key.Primary, "\x00") { // fast path for almost all keys
		return false
	}
	for r := range kinds.Ranges() {
		if r.Contains(key) {
			return true
		}
	}
	return false
}

// NamedBy reports whether r lies entirely within the prefix of one of the kinds, so that it selects those keys on purpose.
func (kinds Reserved) NamedBy(r Range) bool {
	for reserved := range kinds.Ranges() {
		if reserved.Covers(r) {
			return true
		}
	}
	return false
}

// Overlaps reports whether r can contain keys of the kinds.
func (kinds Reserved) Overlaps(r Range) bool {
	for reserved := range kinds.Ranges() {
		if reserved.Overlaps(r) {
			return true
		}
	}
	return false
}

// SkippedIn returns a predicate for the keys of the kinds that a call on r must skip. It returns nil if r contains no such keys, or
// selects them on purpose (see NamedBy).
func (kinds Reserved) SkippedIn(r Range) func(Key) bool {
	if !kinds.Overlaps(r) || kinds.NamedBy(r) {
		return nil
	}
	return kinds.Has
}

// Split returns, in order, the parts of r that remain after removing the keys that SkippedIn selects.
func (kinds Reserved) Split(r Range) (parts []Range) {
	if kinds.SkippedIn(r) == nil {
		return []Range{r}
	}
	for gap := range kinds.Ranges() {
		if before := Intersection(r, Range{End: gap.Start}); !before.Empty() {
			parts = append(parts, before)
		}
		r = Intersection(r, Range{Start: gap.End})
	}
	if !r.Empty() {
		parts = append(parts, r)
	}
	return parts
}

// EitherKey returns a predicate that matches the keys that a or b matches. A nil predicate matches no key, and the result is nil if both
// are nil.
func EitherKey(a, b func(Key) bool) func(Key) bool {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return func(key Key) bool { return a(key) || b(key) }
}
