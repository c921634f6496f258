package readcache

import (
	"encoding/binary"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/records"
)

const (
	liveOffset  = 34
	headerBytes = 35
)

// header is the fixed-size start of a record in a ring's byte queue. The primary, the secondary and the value follow it. Its
// layout is:
//
//	version u64 | expiry u64 | hash u64 | value length u32 | primary length, secondary length, shard u16 | live u8
type header [headerBytes]byte

// address identifies a record.
type address struct {
	hash  uint64
	shard base.ShardID
	key   base.Key
}

// fill sets all fields of the header, and marks the record as live.
func (h *header) fill(a address, head records.Head, valueBytes int) {
	h.setHead(head)
	binary.LittleEndian.PutUint64(h[16:], a.hash)
	binary.LittleEndian.PutUint32(h[24:], uint32(valueBytes))
	binary.LittleEndian.PutUint16(h[28:], uint16(len(a.key.Primary)))
	binary.LittleEndian.PutUint16(h[30:], uint16(len(a.key.Secondary)))
	binary.LittleEndian.PutUint16(h[32:], uint16(a.shard))
	h[liveOffset] = 1
}

func (h *header) head() records.Head {
	return records.Head{Version: base.Version(binary.LittleEndian.Uint64(h[:])), ExpiresAt: binary.LittleEndian.Uint64(h[8:])}
}

func (h *header) setHead(head records.Head) {
	binary.LittleEndian.PutUint64(h[:], uint64(head.Version))
	binary.LittleEndian.PutUint64(h[8:], head.ExpiresAt)
}

func (h *header) hash() uint64 { return binary.LittleEndian.Uint64(h[16:]) }

func (h *header) valueBytes() int { return int(binary.LittleEndian.Uint32(h[24:])) }

func (h *header) primaryBytes() int { return int(binary.LittleEndian.Uint16(h[28:])) }

func (h *header) secondaryBytes() int { return int(binary.LittleEndian.Uint16(h[30:])) }

func (h *header) shard() base.ShardID { return base.ShardID(binary.LittleEndian.Uint16(h[32:])) }

func (h *header) live() bool { return h[liveOffset] == 1 }

func (h *header) size() int {
	return headerBytes + h.primaryBytes() + h.secondaryBytes() + h.valueBytes()
}

// header reads the header of a record and advances the cursor. The result points into the byte queue in which the ring stores its
// records, unless the header spans two of the queue's pages. In that case it is a copy in buffer.
func (c *cursor) header(buffer *header) *header {
	if len(c.rest) < headerBytes {
		c.read(buffer[:])
		return buffer
	}
	h := (*header)(c.rest)
	c.rest = c.rest[headerBytes:]
	return h
}

// matchesKey reports whether the record whose header h the cursor has just read has the address a. If so, it advances past the key.
func (c *cursor) matchesKey(h *header, a address) bool {
	sameLengths := h.primaryBytes() == len(a.key.Primary) && h.secondaryBytes() == len(a.key.Secondary)
	return sameLengths && h.shard() == a.shard && c.matches(a.key.Primary) && c.matches(a.key.Secondary)
}

// clone returns a copy of the next n bytes, and advances the cursor.
func (c *cursor) clone(n int) []byte {
	if n <= len(c.rest) {
		copied := records.Clone(c.rest[:n])
		c.rest = c.rest[n:]
		return copied
	}
	copied := make([]byte, n)
	c.read(copied)
	return copied
}

// text returns the next n bytes as a string, and advances the cursor.
func (c *cursor) text(n int) string {
	if n <= len(c.rest) {
		text := string(c.rest[:n])
		c.rest = c.rest[n:]
		return text
	}
	return string(c.clone(n))
}
