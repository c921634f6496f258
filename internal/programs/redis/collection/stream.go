package collection

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"strconv"
	"strings"
)

// maxLeafEntries bounds a leaf of a stream, like a node in Redis. Clients choose the LIMIT of a trim for that size.
const maxLeafEntries = 100

// idBytes is the size of a stored ID.
const idBytes = 16

// ID identifies an entry of a stream. No entry has the zero ID.
type ID struct {
	Time     uint64 // usually Unix milliseconds
	Sequence uint64
}

// ParseID parses "time-sequence", or a time alone, which gets the given sequence.
func ParseID(text string, sequence uint64) (id ID, ok bool) {
	const maxText = 127 // as in Redis
	if len(text) > maxText {
		return ID{}, false
	}
	first, second, hasSequence := strings.Cut(text, "-")
	time, err := strconv.ParseUint(strings.TrimPrefix(first, "+"), 10, 64)
	if err == nil && hasSequence {
		sequence, err = strconv.ParseUint(strings.TrimPrefix(second, "+"), 10, 64)
	}
	return ID{time, sequence}, err == nil
}

// String returns the ID as "time-sequence".
func (id ID) String() string {
	return strconv.FormatUint(id.Time, 10) + "-" + strconv.FormatUint(id.Sequence, 10)
}

// Compare returns -1, 0 or 1 if id is before, equal to or after other.
func (id ID) Compare(other ID) int {
	return cmp.Or(cmp.Compare(id.Time, other.Time), cmp.Compare(id.Sequence, other.Sequence))
}

// Next returns the ID that follows, or false if id is the largest.
func (id ID) Next() (ID, bool) {
	if id.Sequence < math.MaxUint64 {
		return ID{id.Time, id.Sequence + 1}, true
	}
	return ID{id.Time + 1, 0}, id.Time < math.MaxUint64
}

// Previous returns the ID that precedes, or false if id is zero.
func (id ID) Previous() (ID, bool) {
	if id.Sequence > 0 {
		return ID{id.Time, id.Sequence - 1}, true
	}
	return ID{id.Time - 1, math.MaxUint64}, id.Time > 0
}

// Entry is an element of a stream.
type Entry struct {
	ID     ID
	Fields [][]byte // names and values in turn
}

// Size returns the bytes of the stored entry. The limit on the size of a value applies to them.
func (e Entry) Size() int { return len(encodeEntry(e)) }

// StreamState is what a stream remembers of entries that it may no longer have.
type StreamState struct {
	LastID       ID     // of the latest entry; a new one must be above it
	MaxDeletedID ID     // the largest that Delete has removed
	Added        uint64 // all entries, including the removed ones
}

// Stream returns the state of a stream.
func (c *Collection) Stream() StreamState { return c.stream }

// SetStream replaces the state of a stream, and makes it exist. No entry may be above state.LastID.
func (c *Collection) SetStream(state StreamState) {
	c.stream = state
	c.created = true
	c.edits++
}

// Append adds an entry to a stream, and reports whether its ID is above the last one. Otherwise it does nothing.
func (c *Collection) Append(e Entry) bool {
	state := c.stream
	if e.ID.Compare(state.LastID) <= 0 {
		return false
	}
	c.insert(Element{Value: encodeEntry(e)}, 0)
	state.LastID = e.ID
	state.Added++
	c.SetStream(state)
	return true
}

// Delete removes an entry of a stream, and reports whether it was present.
func (c *Collection) Delete(id ID) bool {
	from, to := c.CountBefore(id), c.CountThrough(id)
	if from >= to {
		return false
	}
	c.RemoveRange(from, to)
	if id.Compare(c.stream.MaxDeletedID) > 0 {
		c.stream.MaxDeletedID = id
	}
	return true
}

// CountBefore returns how many entries of a stream have a lower ID.
func (c *Collection) CountBefore(id ID) int {
	switch {
	case id == ID{}:
		return 0
	case id.Compare(c.stream.LastID) > 0: // a reader that has seen everything needs no page
		return c.length
	}
	rank, _, _ := c.elements.search(Element{Value: appendID(nil, id)})
	return rank
}

// CountThrough returns how many entries of a stream have no higher ID.
func (c *Collection) CountThrough(id ID) int {
	if next, ok := id.Next(); ok {
		return c.CountBefore(next)
	}
	return c.length
}

// Entries is [Collection.Range] for a stream.
func (c *Collection) Entries(from, to int, reverse bool) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for element := range c.Range(from, to, reverse) {
			e, ok := decodeEntry(element.Value)
			if !ok {
				c.corrupt("an entry of the stream is malformed")
			}
			if !ok || !yield(e) {
				return
			}
		}
	}
}

// WholeLeaves returns how many elements the first leaves hold, up to maxElements.
// Removing those rewrites no leaf.
func (c *Collection) WholeLeaves(maxElements int) (elements int) {
	maxElements = min(maxElements, c.length)
	for elements < maxElements {
		size := c.elements.leafSize(elements)
		if size == 0 || elements+size > maxElements {
			break
		}
		elements += size
	}
	return elements
}

func appendID(b []byte, id ID) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, id.Time), id.Sequence)
}

func (d *decoder) id() ID { return ID{d.fixed(), d.fixed()} }

func encodeEntry(e Entry) []byte {
	size := idBytes
	for _, field := range e.Fields {
		size += binary.MaxVarintLen32 + len(field)
	}
	b := appendID(make([]byte, 0, size), e.ID)
	for _, field := range e.Fields {
		b = append(binary.AppendUvarint(b, uint64(len(field))), field...)
	}
	return b
}

func decodeEntry(b []byte) (e Entry, ok bool) {
	d := decoder{rest: b}
	e.ID = d.id()
	for len(d.rest) > 0 && !d.bad {
		e.Fields = append(e.Fields, d.bytes(d.number(math.MaxUint32)))
	}
	return e, d.complete() && len(e.Fields)%2 == 0
}
