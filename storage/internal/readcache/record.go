package readcache

import (
	"encoding/binary"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/records"
)

// ringRecord is the bytes of a ring from the start of a record:
//
//	version u64 | expiry u64 | hash u64 | value length u32 | primary length, secondary length, shard u16 | live u8 | primary | secondary | value
type ringRecord []byte

const (
	liveOffset  = 34
	headerBytes = 35
)

// address identifies a record.
type address struct {
	hash  uint64
	shard base.ShardID
	key   base.Key
}

// fill writes a live record.
func (r ringRecord) fill(a address, head records.Head, value []byte) {
	r.setHead(head)
	binary.LittleEndian.PutUint64(r[16:], a.hash)
	binary.LittleEndian.PutUint32(r[24:], uint32(len(value)))
	binary.LittleEndian.PutUint16(r[28:], uint16(len(a.key.Primary)))
	binary.LittleEndian.PutUint16(r[30:], uint16(len(a.key.Secondary)))
	binary.LittleEndian.PutUint16(r[32:], uint16(a.shard))
	r[liveOffset] = 1
	primary, secondary, room := r.parts()
	copy(primary, a.key.Primary)
	copy(secondary, a.key.Secondary)
	copy(room, value)
}

func (r ringRecord) head() records.Head {
	return records.Head{Version: base.Version(binary.LittleEndian.Uint64(r)), ExpiresAt: binary.LittleEndian.Uint64(r[8:])}
}

func (r ringRecord) setHead(h records.Head) {
	binary.LittleEndian.PutUint64(r, uint64(h.Version))
	binary.LittleEndian.PutUint64(r[8:], h.ExpiresAt)
}

func (r ringRecord) hash() uint64 { return binary.LittleEndian.Uint64(r[16:]) }

func (r ringRecord) shard() base.ShardID { return base.ShardID(binary.LittleEndian.Uint16(r[32:])) }

func (r ringRecord) live() bool { return r[liveOffset] == 1 }

func (r ringRecord) parts() (primary, secondary, value []byte) {
	primary = r[headerBytes:][:binary.LittleEndian.Uint16(r[28:])]
	secondary = r[headerBytes+len(primary):][:binary.LittleEndian.Uint16(r[30:])]
	return primary, secondary, r[headerBytes+len(primary)+len(secondary):][:binary.LittleEndian.Uint32(r[24:])]
}

func (r ringRecord) size() int {
	primary, secondary, value := r.parts()
	return headerBytes + len(primary) + len(secondary) + len(value)
}
