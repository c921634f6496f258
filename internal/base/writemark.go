package base

import "errors"

// ErrWritten reports that a primary was written after its WriteMark. It does not cross the network.
var ErrWritten = errors.New("the primary was written after its mark")

// WriteMark is a point in the history of one primary. It detects whether any item was put after that point, even an item that has since
// been deleted, which the versions of the remaining items would not show. The Redis server implements WATCH with it.
type WriteMark struct {
	Primary string
	// Ignored is a range of keys that all have this primary. Puts of keys in the range do not count. The range must not be empty.
	Ignored Range
	// Since is the version after which puts count. It stays 0 if the shard cannot record them.
	Since Version
	// Written is set once a put after Since has been found.
	Written bool
}

// WriteMarks are marks of distinct primaries.
type WriteMarks []*WriteMark

// Ranges returns the keys whose puts count.
func (m *WriteMark) Ranges() [2]Range {
	all := Primary(m.Primary)
	return [2]Range{{Start: all.Start, End: m.Ignored.Start}, {Start: m.Ignored.End, End: all.End}}
}

// Covers reports whether the puts of a key count.
func (m *WriteMark) Covers(key Key) bool { return key.Primary == m.Primary && !m.Ignored.Contains(key) }
