package base

import (
	"encoding/binary"
	"fmt"
)

// EventKind is the type of an Event.
type EventKind uint8

// The kinds of events. The numbers of the first four are part of the format of a shard's history.
const (
	EventPut    EventKind = iota + 1 // a value was stored by Put, Add or Touch
	EventDelete                      // a caller deleted the key
	EventExpire                      // the value expired or was evicted
	// EventDeleteRange: all keys from Item.Key to before End are gone.
	EventDeleteRange
	// EventCurrent: all changes up to Item.Version were reported.
	EventCurrent
	// EventReset: the watch has missed changes. Forget the earlier events; all items follow.
	EventReset
)

// String returns the name of the kind, such as "put" or "delete_range".
func (k EventKind) String() string {
	names := [...]string{
		EventPut: "put", EventDelete: "delete", EventExpire: "expire", EventDeleteRange: "delete_range", EventCurrent: "current", EventReset: "reset",
	}
	if k == 0 || int(k) >= len(names) {
		return fmt.Sprintf("event(%d)", int(k))
	}
	return names[k]
}

// Event is what a watch yields.
type Event struct {
	Kind EventKind
	Item Item // Key and the Version of the change; all fields for EventPut
	End  Key  // exclusive end of an EventDeleteRange; zero means unbounded
	More bool // the next event belongs to the same transaction
	// Previous is the item that the change has replaced or removed, if the watch has WithPrevious.
	Previous Item

	cursor string
	after  WatchCursor // the watch's position just after this event; used if cursor is empty
}

// Removes reports whether the event removes key. A deletion or expiry of the key does, as do a range deletion that contains it and an
// EventReset.
func (e Event) Removes(key Key) bool {
	switch e.Kind {
	case EventDelete, EventExpire:
		return e.Item.Key == key
	case EventDeleteRange:
		return Range{Start: e.Item.Key, End: e.End}.Contains(key)
	case EventReset:
		return true
	default:
		return false
	}
}

// EventAt returns e with the cursor c, which is the position of the watch just after the event.
func EventAt(e Event, c WatchCursor) Event {
	e.after = c
	return e
}

// Cursor returns a URL-safe string from which a watch resumes right after the event. It is not encrypted.
func (e Event) Cursor() string {
	if e.cursor != "" || e.after == (WatchCursor{}) {
		return e.cursor
	}
	return e.after.Encode()
}

// WithCursor returns the event with another cursor. It is for clients and fakes that forward the events of a remote cache.
func (e Event) WithCursor(cursor string) Event {
	e.cursor, e.after = cursor, WatchCursor{}
	return e
}

// Position is a point in the change history of some shards. It covers all changes with versions before Version, and the changes at
// Version up to Key, or all of them if Key is zero.
type Position struct {
	Version Version
	Key     Key
}

// Compare returns -1, 0 or 1 if p is before, at or after q.
func (p Position) Compare(q Position) int {
	switch {
	case p.Version < q.Version:
		return -1
	case p.Version > q.Version:
		return 1
	case p.Key == q.Key:
		return 0
	case p.Key.IsZero():
		return 1
	case q.Key.IsZero():
		return -1
	}
	return p.Key.Compare(q.Key)
}

// Before returns the newest version whose changes p covers completely.
func (p Position) Before() Version {
	if p.Key.IsZero() {
		return p.Version
	}
	return p.Version - 1
}

// WatchCursor is the position of a watch.
type WatchCursor struct {
	Lineage uint32 // identifies the history; a restore starts a new one
	At      Position
	// Scanning means that the watch is still delivering the items that existed at At, and has reached the key Scanned.
	Scanning bool
	Scanned  Key
}

const watchCursorVersion = 2

// Encode returns the cursor as a URL-safe string:
//
//	version u8 | scanning u8 | lineage u32 | version u64 | key | scanned key | checksum u32
//
// A key is the length of its primary, its primary, the length of its secondary, and its secondary.
func (c WatchCursor) Encode() string {
	buf := make([]byte, 0, 32+c.At.Key.Bytes()+c.Scanned.Bytes())
	buf = append(buf, watchCursorVersion, 0)
	if c.Scanning {
		buf[1] = 1
	}
	buf = binary.BigEndian.AppendUint32(buf, c.Lineage)
	buf = binary.BigEndian.AppendUint64(buf, uint64(c.At.Version))
	for _, s := range []string{c.At.Key.Primary, c.At.Key.Secondary, c.Scanned.Primary, c.Scanned.Secondary} {
		buf = append(binary.AppendUvarint(buf, uint64(len(s))), s...)
	}
	return sealCursor(buf)
}

// DecodeWatchCursor is the inverse of Encode. It returns an error that wraps ErrInvalid for a corrupt cursor, or for the cursor of a
// scan.
func DecodeWatchCursor(cursor string) (c WatchCursor, err error) {
	body, err := openCursor(cursor, watchCursorVersion)
	if err != nil {
		return c, err
	}
	if len(body) < 14 || body[1] > 1 {
		return c, badCursor("is corrupt")
	}
	c.Scanning, c.Lineage = body[1] == 1, binary.BigEndian.Uint32(body[2:])
	c.At.Version = Version(binary.BigEndian.Uint64(body[6:]))
	rest := body[14:]
	for _, s := range []*string{&c.At.Key.Primary, &c.At.Key.Secondary, &c.Scanned.Primary, &c.Scanned.Secondary} {
		n, used := binary.Uvarint(rest)
		if used <= 0 || n > uint64(len(rest)-used) {
			return WatchCursor{}, badCursor("is corrupt")
		}
		*s, rest = string(rest[used:used+int(n)]), rest[used+int(n):]
	}
	if c.Encode() != cursor { // accept only the canonical encoding
		return WatchCursor{}, badCursor("is corrupt")
	}
	return c, nil
}
