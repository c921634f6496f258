// Package keyenc maps keys of the cache to the keys of the storage engine.
//
// An engine key, also called a physical key, is
//
//	[shard u16 BE][space byte][rest]
//
// so each shard is one contiguous range, and each space of a shard a range within it.
// In the record space, rest is the primary with 0x00 escaped as 0x00 0xFF, then the
// terminator 0x00 0x01, then the unescaped secondary. The byte order of these keys
// matches base.Key.Compare exactly. In the expiry space, the same encoding follows the
// expiry time as u64 BE, and in the change space it follows the version. In the other
// spaces, the owner of the space defines rest.
//
// The mapping is part of the storage format. Golden bytes in the tests fix it, and it
// never changes for an existing space.
package keyenc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// Space is the byte that separates the kinds of data in a shard. The values leave gaps for future spaces that must sort between
// existing ones. No space is 0x00 or 0xFF, which are the bounds of a shard's range.
type Space byte

// The spaces of a shard.
const (
	SpaceMeta    Space = 0x10 // the state machine's applied index, clock and deduplication state
	SpaceRecord  Space = 0x20 // the values
	SpaceLock    Space = 0x30 // locks and pending writes of prepared transactions
	SpaceTxn     Space = 0x40 // transaction records
	SpaceRequest Space = 0x50 // results of requests, kept so that a retry is applied only once
	SpaceExpiry  Space = 0x60 // the index of records by expiry time
	SpaceHistory Space = 0x70 // reserved
	SpaceChange  Space = 0x80 // the watch history, in version order; must be the last space
)

// PrefixLen is the length of the prefix, shard and space, that every engine key has.
const PrefixLen = 3

// ExpiryPrefixLen is the length of the prefix and the expiry time, which precede the record's key in an expiry entry.
const ExpiryPrefixLen = PrefixLen + 8

const (
	escape     = 0x00 // introduces an escape or the terminator
	escaped00  = 0xFF // after escape: a 0x00 of the primary
	terminator = 0x01 // after escape: the primary ends
)

// ErrMalformed is the cause of every decoding error.
var ErrMalformed = errors.New("malformed physical key")

// AppendPrefix appends the prefix of one space of a shard.
func AppendPrefix(buf []byte, shard base.ShardID, space Space) []byte {
	return append(buf, byte(shard>>8), byte(shard), byte(space))
}

// AppendShardStart appends the smallest engine key that a shard can have.
func AppendShardStart(buf []byte, shard base.ShardID) []byte {
	return append(buf, byte(shard>>8), byte(shard), 0x00)
}

// AppendShardEnd appends a bound after every engine key of a shard.
func AppendShardEnd(buf []byte, shard base.ShardID) []byte {
	return append(buf, byte(shard>>8), byte(shard), 0xFF)
}

// RecordKeyLen returns the length of the engine key of a record.
func RecordKeyLen(key base.Key) int {
	return PrefixLen + encodedLen(key)
}

// ExpiryKeyLen returns the length of the engine key of an expiry entry.
func ExpiryKeyLen(key base.Key) int {
	return ExpiryPrefixLen + encodedLen(key)
}

func encodedLen(key base.Key) int {
	return len(key.Primary) + strings.Count(key.Primary, "\x00") + 2 + len(key.Secondary)
}

// AppendRecordKey appends the engine key of a record, or of a range bound. A bound may contain any bytes and may exceed the length
// limits of keys. The encoding preserves the order of Key.Compare, for bounds as well as for valid keys.
func AppendRecordKey(buf []byte, shard base.ShardID, key base.Key) []byte {
	return appendKey(AppendPrefix(buf, shard, SpaceRecord), key)
}

// AppendRangeEnd is AppendRecordKey for the end of a range, where the zero key
// stands for the end of the shard's records.
func AppendRangeEnd(buf []byte, shard base.ShardID, end base.Key) []byte {
	if end.IsZero() {
		return AppendPrefix(buf, shard, SpaceRecord+1)
	}
	return AppendRecordKey(buf, shard, end)
}

// AppendExpiryKey appends the engine key of the expiry entry of a record
// that expires at the given time in microseconds.
func AppendExpiryKey(buf []byte, shard base.ShardID, at uint64, key base.Key) []byte {
	buf = AppendPrefix(buf, shard, SpaceExpiry)
	buf = binary.BigEndian.AppendUint64(buf, at)
	return appendKey(buf, key)
}

// ChangeKeyLen returns the length of the engine key of a change.
func ChangeKeyLen(key base.Key) int { return PrefixLen + 8 + encodedLen(key) }

// AppendChangeKey appends the engine key of a change. key may be the bound of a range.
func AppendChangeKey(buf []byte, shard base.ShardID, version base.Version, key base.Key) []byte {
	return appendKey(AppendChangeBound(buf, shard, version), key)
}

// AppendChangeBound appends a bound before all changes of a version, and after those of earlier ones.
func AppendChangeBound(buf []byte, shard base.ShardID, version base.Version) []byte {
	return binary.BigEndian.AppendUint64(AppendPrefix(buf, shard, SpaceChange), uint64(version))
}

// DecodeChangeKey splits the engine key of a change. The key's strings are copies.
func DecodeChangeKey(engineKey []byte) (version base.Version, key base.Key, err error) {
	version, bound, err := SplitChangeKey(engineKey)
	if err != nil {
		return 0, base.Key{}, err
	}
	key, err = DecodeBound(bound)
	return version, key, err
}

// SplitChangeKey is like DecodeChangeKey, but copies nothing, and returns the key in the encoding of AppendBound.
func SplitChangeKey(engineKey []byte) (version base.Version, bound []byte, err error) {
	_, space, body, err := SplitPrefix(engineKey)
	if err != nil {
		return 0, nil, err
	}
	if space != SpaceChange || len(body) < 8 {
		return 0, nil, fmt.Errorf("%w: not a change", ErrMalformed)
	}
	return base.Version(binary.BigEndian.Uint64(body)), body[8:], nil
}

// BoundLen returns the number of bytes that AppendBound appends.
func BoundLen(bound base.Key) int { return encodedLen(bound) }

// AppendBound appends a key or range bound in the encoding that engine keys use, without their prefix.
func AppendBound(buf []byte, bound base.Key) []byte { return appendKey(buf, bound) }

// DecodeBound is the inverse of AppendBound. The result need not be a valid key.
func DecodeBound(body []byte) (base.Key, error) {
	n := EncodedPrimaryLen(body)
	if n == 0 {
		return base.Key{}, fmt.Errorf("%w: unterminated primary", ErrMalformed)
	}
	var scratch [64]byte
	return base.Key{Primary: string(AppendPrimary(scratch[:0], body[:n])), Secondary: string(body[n:])}, nil
}

func appendKey(buf []byte, key base.Key) []byte {
	primary := key.Primary
	for {
		i := strings.IndexByte(primary, escape)
		if i < 0 {
			break
		}
		buf = append(buf, primary[:i]...)
		buf = append(buf, escape, escaped00)
		primary = primary[i+1:]
	}
	buf = append(buf, primary...)
	buf = append(buf, escape, terminator)
	return append(buf, key.Secondary...)
}

// Shard returns the shard of an engine key, which must be at least as long as the prefix.
func Shard(engineKey []byte) base.ShardID {
	return base.ShardID(binary.BigEndian.Uint16(engineKey))
}

// SplitPrefix splits an engine key into shard, space and rest.
func SplitPrefix(engineKey []byte) (base.ShardID, Space, []byte, error) {
	if len(engineKey) < PrefixLen {
		return 0, 0, nil, fmt.Errorf("%w: %d bytes, shorter than the prefix", ErrMalformed, len(engineKey))
	}
	return Shard(engineKey), Space(engineKey[2]), engineKey[PrefixLen:], nil
}

// EncodedPrimaryLen returns the length of the encoded primary and its terminator at the start of body, which is a record's engine
// key without its prefix. It returns 0 if body has no terminator or an invalid escape.
func EncodedPrimaryLen(body []byte) int {
	for i := 0; ; {
		at := bytes.IndexByte(body[i:], escape)
		if at < 0 || i+at+1 >= len(body) {
			return 0
		}
		i += at + 2
		switch body[i-1] {
		case terminator:
			return i
		case escaped00:
		default:
			return 0
		}
	}
}

// AppendPrimary decodes a primary and appends it. encoded includes the terminator, as measured by EncodedPrimaryLen.
func AppendPrimary(buf, encoded []byte) []byte {
	encoded = encoded[:len(encoded)-2]
	if bytes.IndexByte(encoded, escape) < 0 {
		return append(buf, encoded...)
	}
	for i := 0; i < len(encoded); i++ {
		buf = append(buf, encoded[i])
		if encoded[i] == escape {
			i++ // skip escaped00
		}
	}
	return buf
}

// DecodeRecordKey splits a record's engine key. The key's strings are copies.
func DecodeRecordKey(engineKey []byte) (base.ShardID, base.Key, error) {
	shard, space, body, err := SplitPrefix(engineKey)
	if err != nil {
		return 0, base.Key{}, err
	}
	if space != SpaceRecord {
		return 0, base.Key{}, fmt.Errorf("%w: space %#x is not the record space", ErrMalformed, byte(space))
	}
	key, err := decodeKey(body)
	return shard, key, err
}

// DecodeExpiryKey splits the engine key of an expiry entry. The key's
// strings are copies.
func DecodeExpiryKey(engineKey []byte) (shard base.ShardID, at uint64, key base.Key, err error) {
	shard, space, body, err := SplitPrefix(engineKey)
	if err != nil {
		return 0, 0, base.Key{}, err
	}
	if space != SpaceExpiry || len(body) < 8 {
		return 0, 0, base.Key{}, fmt.Errorf("%w: not an expiry entry", ErrMalformed)
	}
	key, err = decodeKey(body[8:])
	return shard, binary.BigEndian.Uint64(body), key, err
}

func decodeKey(body []byte) (base.Key, error) {
	key, err := DecodeBound(body)
	if err != nil {
		return base.Key{}, err
	}
	if err := key.Validate(); err != nil {
		return base.Key{}, fmt.Errorf("%w: %v", ErrMalformed, err)
	}
	return key, nil
}
