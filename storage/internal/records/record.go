// Package records defines the stored form of a record, and builds the pages in which scans return records. It does not depend on the
// storage engine.
package records

import (
	"encoding/binary"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
)

// Record is one stored value. ExpiresAt is in microseconds since the Unix
// epoch, 0 for never. The zero Record stands for an absent key.
type Record struct {
	Version   base.Version
	ExpiresAt uint64
	Value     []byte
}

// Exists reports whether the record was found.
func (r Record) Exists() bool { return r.Version != 0 }

// Head returns the record without its value.
func (r Record) Head() Head { return Head{Version: r.Version, ExpiresAt: r.ExpiresAt} }

// Item returns the record as the item of a key. It shares the value.
func (r Record) Item(key base.Key) base.Item {
	return base.Item{Key: key, Value: r.Value, Version: r.Version, ExpiresAt: base.Version(r.ExpiresAt).Time()}
}

// Head is a Record without its value; the zero Head stands for an absent key.
type Head struct {
	Version   base.Version
	ExpiresAt uint64
}

// Exists reports whether the record was found.
func (h Head) Exists() bool { return h.Version != 0 }

// Expired reports whether the record has expired at the time now, in microseconds. If now is 0, nothing has expired. A record that
// was written with an expiry time in the past has its version as its expiry time. It always counts as expired, even for a reader
// whose clock is earlier than that version.
func (h Head) Expired(now uint64) bool {
	return h.ExpiresAt != 0 && now != 0 && (h.ExpiresAt <= now || h.ExpiresAt == uint64(h.Version))
}

// Expired is like Head.Expired.
func (r Record) Expired(now uint64) bool { return Head{r.Version, r.ExpiresAt}.Expired(now) }

// A record is stored as
//
//	[format u8 = 1][flags u8][version u64 BE]([expiry u64 BE])[value]
//
// with the expiry if flagExpiry is set.
const (
	format       = 1
	flagExpiry   = 1 << 0
	HeaderLen    = 2 + 8
	maxHeaderLen = HeaderLen + 8
)

// Len returns the length of the stored form of rec.
func Len(rec Record) int {
	if rec.ExpiresAt != 0 {
		return maxHeaderLen + len(rec.Value)
	}
	return HeaderLen + len(rec.Value)
}

// Append appends the stored form of rec.
func Append(buf []byte, rec Record) []byte {
	var flags byte
	if rec.ExpiresAt != 0 {
		flags |= flagExpiry
	}
	buf = append(buf, format, flags)
	buf = binary.BigEndian.AppendUint64(buf, uint64(rec.Version))
	if rec.ExpiresAt != 0 {
		buf = binary.BigEndian.AppendUint64(buf, rec.ExpiresAt)
	}
	return append(buf, rec.Value...)
}

// Decode decodes what Append appended. Value aliases buf.
func Decode(buf []byte) (Record, error) {
	head, n, err := DecodeHead(buf)
	if err != nil {
		return Record{}, err
	}
	return Record{Version: head.Version, ExpiresAt: head.ExpiresAt, Value: buf[n:]}, nil
}

// DecodeHead decodes the header of a record and returns where the value
// starts.
func DecodeHead(buf []byte) (Head, int, error) {
	if len(buf) < HeaderLen {
		return Head{}, 0, fmt.Errorf("%w: record of %d bytes, shorter than its header", base.ErrCorrupt, len(buf))
	}
	if buf[0] != format || buf[1]&^flagExpiry != 0 {
		return Head{}, 0, fmt.Errorf("%w: record of unknown format %d, flags %#x", base.ErrCorrupt, buf[0], buf[1])
	}
	head := Head{Version: base.Version(binary.BigEndian.Uint64(buf[2:]))}
	n := HeaderLen
	if buf[1]&flagExpiry != 0 {
		if len(buf) < maxHeaderLen {
			return Head{}, 0, fmt.Errorf("%w: truncated record header", base.ErrCorrupt)
		}
		head.ExpiresAt = binary.BigEndian.Uint64(buf[n:])
		n = maxHeaderLen
	}
	if head.Version == 0 || (n == maxHeaderLen && head.ExpiresAt == 0) {
		return Head{}, 0, fmt.Errorf("%w: record without a version or expiry", base.ErrCorrupt)
	}
	return head, n, nil
}

// ExpiryLen is the length of the value of an expiry entry: the version of the record that the entry was written for.
const ExpiryLen = 8

// DecodeExpiry returns the version in the value of an expiry entry.
func DecodeExpiry(buf []byte) (base.Version, error) {
	if len(buf) != ExpiryLen {
		return 0, fmt.Errorf("%w: expiry entry with a value of %d bytes", base.ErrCorrupt, len(buf))
	}
	return base.Version(binary.BigEndian.Uint64(buf)), nil
}

// Clone returns a copy that is never nil.
func Clone(b []byte) []byte {
	c := make([]byte, len(b))
	copy(c, b)
	return c
}
