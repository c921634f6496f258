package base

import "fmt"

// Range is the half-open interval [Start, End) of keys. The zero Start is
// before every key; the zero End is after every key. Ranges are usually made
// with All, Primary and PrimaryPrefix and narrowed with Prefix and Between.
type Range struct {
	Start, End Key
}

// All returns the range of every key.
func All() Range { return Range{} }

// Primary returns the range of all keys whose primary is p. Its keys are
// on one shard.
func Primary(p string) Range {
	return Range{Start: Key{Primary: p}, End: Key{Primary: p + "\x00"}}
}

// PrimaryPrefix returns the range of all keys whose primary starts with p.
func PrimaryPrefix(p string) Range {
	return Range{Start: Key{Primary: p}, End: Key{Primary: prefixEnd(p)}}
}

// OneKey returns the range of a single key.
func OneKey(key Key) Range { return Range{Start: key, End: key.next()} }

// Covers reports whether all keys of other lie in r.
func (r Range) Covers(other Range) bool {
	return r.Start.Compare(other.Start) <= 0 && (r.End.IsZero() || !other.End.IsZero() && other.End.Compare(r.End) <= 0)
}

// Overlaps reports whether some key may lie in both ranges.
func (r Range) Overlaps(other Range) bool {
	return (r.End.IsZero() || other.Start.Compare(r.End) < 0) && (other.End.IsZero() || r.Start.Compare(other.End) < 0)
}

// notOnePrimary marks an invalid range. Narrowing a range of several primaries by secondaries cannot be expressed as a Range, so
// Between returns a range with this text as the secondary of its Start. Validate rejects that range, with this text as the message.
const notOnePrimary = "Prefix and Between require a range returned by Primary"

// Prefix narrows a range made by Primary to the keys whose secondary starts
// with the given string. On any other range, it returns a range that scans reject with ErrInvalid.
func (r Range) Prefix(secondary string) Range {
	return r.Between(secondary, prefixEnd(secondary))
}

// Between narrows a range made by Primary, which may already be narrowed, to secondaries in
// [from, to). An empty to means the end of the primary. On any other range, it returns a range
// that scans reject with ErrInvalid.
func (r Range) Between(from, to string) Range {
	p, single := r.SinglePrimary()
	if !single && !InEmptyPrimary(r) {
		return Range{Start: Key{Secondary: notOnePrimary}}
	}
	if start := (Key{p, from}); start.Compare(r.Start) > 0 {
		r.Start = start
	}
	if end := (Key{p, to}); to != "" && end.Compare(r.End) < 0 {
		r.End = end
	}
	return r
}

// Contains reports whether key lies in r.
func (r Range) Contains(key Key) bool {
	return key.Compare(r.Start) >= 0 && (r.End.IsZero() || key.Compare(r.End) < 0)
}

// Empty reports whether no key can lie in r.
func (r Range) Empty() bool { return !r.End.IsZero() && r.Start.Compare(r.End) >= 0 }

// SinglePrimary returns the only primary that keys of r can have, if there is
// just one.
func (r Range) SinglePrimary() (string, bool) {
	p := r.Start.Primary
	if p == "" || r.End.IsZero() {
		return "", false
	}
	inside := r.End.Primary == p || (r.End.Primary == p+"\x00" && r.End.Secondary == "")
	return p, inside
}

// InEmptyPrimary reports whether r is Primary(""), perhaps narrowed. No stored key has that primary, but a key in an ordered
// index can.
func InEmptyPrimary(r Range) bool {
	narrowedEnd := r.End.Primary == "" && r.End.Secondary != ""
	return r.Start.Primary == "" && (narrowedEnd || r.End == Primary("").End)
}

// Validate returns an error that wraps ErrInvalid if r cannot be scanned. An
// empty range is valid: it has no items.
func (r Range) Validate() error {
	// A bound may be one byte longer than a key, because Primary(p) ends at p + "\x00".
	for _, k := range []Key{r.Start, r.End} {
		if len(k.Primary) > MaxPrimaryBytes+1 || len(k.Secondary) > MaxSecondaryBytes+1 {
			return fmt.Errorf("%w: a range bound exceeds the maximum key length", ErrInvalid)
		}
	}
	if r.Start == (Key{Secondary: notOnePrimary}) {
		return fmt.Errorf("%w: %s", ErrInvalid, notOnePrimary)
	}
	if r.Start.Primary == "" && r.Start.Secondary != "" {
		return fmt.Errorf("%w: the start of a range has a secondary but no primary", ErrInvalid)
	}
	if r.End.Primary == "" && r.End.Secondary != "" {
		return fmt.Errorf("%w: the end of a range has a secondary but no primary", ErrInvalid)
	}
	return nil
}

// String returns the range as "[start, end)". It omits the secondaries of index entries, which contain fields of values.
func (r Range) String() string {
	r = RedactRange(r)
	end := "end"
	if !r.End.IsZero() {
		end = r.End.String()
	}
	return "[" + r.Start.String() + ", " + end + ")"
}

// prefixEnd returns the smallest string after every string that starts with
// p, or "" if there is none.
func prefixEnd(p string) string {
	// strings.TrimRight would not work here: its cutset consists of runes, and it
	// treats every byte that is invalid in UTF-8 as the same rune.
	last := len(p) - 1
	for last >= 0 && p[last] == 0xff {
		last--
	}
	if last < 0 {
		return ""
	}
	return p[:last] + string([]byte{p[last] + 1})
}

// Intersection returns the range of the keys that are in both ranges. It may be empty.
func Intersection(a, b Range) Range {
	if b.Start.Compare(a.Start) > 0 {
		a.Start = b.Start
	}
	if a.End.IsZero() || !b.End.IsZero() && b.End.Compare(a.End) < 0 {
		a.End = b.End
	}
	return a
}
