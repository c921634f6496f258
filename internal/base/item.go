package base

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"
)

// Version is the commit timestamp of a write in microseconds since the Unix
// epoch. The versions of one key strictly increase and never repeat, even
// after a delete, an expiry, a failover or a restore. 0 means an absent key.
// A Version is below 2^53, so a JSON number holds it exactly.
type Version uint64

// Time returns the commit time that v stands for, in UTC; the zero Time for
// version 0.
func (v Version) Time() time.Time {
	if v == 0 {
		return time.Time{}
	}
	return time.UnixMicro(int64(v)).UTC()
}

// VersionAt returns the version that a commit at t would have.
func VersionAt(t time.Time) Version {
	if us := t.UnixMicro(); us > 0 {
		return Version(us)
	}
	return 0
}

// Item is one key with its value. Value belongs to the caller: it is never
// changed or reused by the cache. ExpiresAt is the zero Time for an item that
// does not expire.
type Item struct {
	Key       Key
	Value     []byte    // owned by the caller
	Version   Version   // 0 if the key does not exist
	ExpiresAt time.Time // zero if the item does not expire
}

// Exists reports whether the item was found; MultiGet returns items that do
// not exist for missing keys.
func (i Item) Exists() bool { return i.Version != 0 }

// Cursor returns an opaque, URL-safe string from which a RangeScan resumes
// right after this item, in either direction.
func (i Item) Cursor() string { return EncodeCursor(i.Key) }

const cursorVersion = 1

// EncodeCursor returns the cursor of a scan whose last item was key.
func EncodeCursor(key Key) string {
	buf := make([]byte, 0, 1+3+key.Bytes()+4)
	buf = append(buf, cursorVersion)
	buf = binary.AppendUvarint(buf, uint64(len(key.Primary)))
	buf = append(buf, key.Primary...)
	buf = append(buf, key.Secondary...)
	return sealCursor(buf)
}

// DecodeCursor is the inverse of EncodeCursor. It returns an error that wraps
// ErrInvalid if the cursor is corrupt or has another format version.
func DecodeCursor(cursor string) (Key, error) {
	body, err := openCursor(cursor, cursorVersion)
	if err != nil {
		return Key{}, err
	}
	n, used := binary.Uvarint(body[1:])
	if used <= 0 || n > uint64(len(body)-1-used) {
		return Key{}, badCursor("is corrupt")
	}
	rest := body[1+used:]
	key := Key{Primary: string(rest[:n]), Secondary: string(rest[n:])}
	if err := key.Validate(); err != nil {
		return Key{}, badCursor("contains an invalid key")
	}
	if EncodeCursor(key) != cursor { // accept only the canonical encoding
		return Key{}, badCursor("is corrupt")
	}
	return key, nil
}

// sealCursor adds a checksum and returns the text of a cursor.
func sealCursor(buf []byte) string {
	buf = binary.LittleEndian.AppendUint32(buf, uint32(xxhash.Sum64(buf)))
	return base64.RawURLEncoding.EncodeToString(buf)
}

// openCursor is the inverse of sealCursor. It verifies the checksum, and that the first byte of the result equals version.
func openCursor(cursor string, version byte) ([]byte, error) {
	if len(cursor) > base64.RawURLEncoding.EncodedLen(64+2*(MaxPrimaryBytes+MaxSecondaryBytes)) {
		return nil, badCursor("is too long")
	}
	buf, err := base64.RawURLEncoding.Strict().DecodeString(cursor)
	if err != nil || len(buf) < 6 {
		return nil, badCursor("is not in a recognized format")
	}
	body, sum := buf[:len(buf)-4], binary.LittleEndian.Uint32(buf[len(buf)-4:])
	switch {
	case uint32(xxhash.Sum64(body)) != sum:
		return nil, badCursor("is corrupt")
	case body[0] == version:
		return body, nil
	case body[0] == watchCursorVersion:
		return nil, badCursor("belongs to a watch")
	case body[0] == indexCursorVersion:
		return nil, badCursor("belongs to an index")
	case body[0] == cursorVersion:
		return nil, badCursor("belongs to a scan")
	}
	return nil, badCursor("has an unknown version")
}

func badCursor(why string) error {
	return fmt.Errorf("%w: cursor %s; start again without it", ErrInvalid, why)
}
