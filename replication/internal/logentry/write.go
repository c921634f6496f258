package logentry

import (
	"math"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Digest returns a fingerprint of the writes. Equal requests have equal digests, whenever they are made.
func Digest(writes []base.Write) uint64 {
	var buf []byte
	h := xxhash.New()
	for i := range writes {
		buf = appendWrite(buf[:0], &writes[i])
		buf[0] &^= writeIsIndexed // this flag depends on the state of the table, which may differ for a retry
		_, _ = h.Write(buf)
	}
	return h.Sum64()
}

// ttlMicros rounds a TTL up to microseconds, so that a positive TTL never becomes 0, which means no expiry.
func ttlMicros(ttl time.Duration) uint64 {
	if ttl <= 0 {
		return 0
	}
	return uint64((ttl + time.Microsecond - 1) / time.Microsecond)
}

// ExpiryOf returns when the value of a put with this version expires, in microseconds since the epoch, or 0 for never. An expiry time
// before the version is raised to the version, because the sweeper has already passed earlier times.
func ExpiryOf(w *base.Write, version base.Version) uint64 {
	if w.ExpiresAt != 0 {
		return uint64(max(w.ExpiresAt, version))
	}
	return ExpiresAt(version, w.TTL)
}

// ExpiresAt returns when a value with this version and TTL expires, in microseconds since the epoch, or 0 for never. A version is a
// time on the shard's clock, which is also the clock that decides expiry.
func ExpiresAt(version base.Version, ttl time.Duration) uint64 {
	if ttl <= 0 {
		return 0
	}
	return uint64(version) + ttlMicros(ttl)
}

// isPlain reports whether a command of version 1 can represent a write.
func isPlain(w *base.Write) bool { return w.Settled() && w.ExpiresAt == 0 }

// putWithExpiry is the encoded kind of a put that is not plain, because it has an expiry time or keeps the stored TTL.
const putWithExpiry = byte(base.WriteTouch) + 1

// The bits of the flags of a write that is not plain.
const (
	writeKeepsTTL = 1 << iota
	writeHasTTL
	writeHasExpiry
	writeHasMin
	writeHasMax

	knownWriteFlags = 1<<iota - 1
)

// In the first byte of a write, writeIsIndexed is the bit for base.Write.Indexed, and condMask selects the kind of its condition.
const (
	writeIsIndexed = 0x08
	condMask       = 0x07
)

// appendWrite appends the head of a write: kind<<4|indexed<<3|cond u8, the key, and the version of the condition if it has one. A
// plain put continues with its TTL in microseconds and its value. For a write that is not plain, see appendDetails.
func appendWrite(buf []byte, w *base.Write) []byte {
	plain := isPlain(w)
	kind := byte(w.Kind)
	if !plain && w.Kind == base.WritePut {
		kind = putWithExpiry
	}
	head := kind<<4 | byte(w.Cond.Kind)
	if w.Indexed {
		head |= writeIsIndexed
	}
	buf = AppendKey(append(buf, head), w.Key)
	if w.Cond.Kind == base.CondVersion {
		buf = wire.AppendUint64(buf, uint64(w.Cond.Version))
	}
	switch {
	case !plain:
		buf = appendDetails(buf, w)
	case w.Kind == base.WritePut:
		buf = wire.AppendUvarint(buf, ttlMicros(w.TTL))
		buf = wire.AppendBytes(buf, w.Value)
	}
	return buf
}

// appendDetails appends what follows the head of a write that is not plain:
//
//	flags u8 | [ttl uvarint] | [expiry u64]
//	of an add: delta u64 | [min u64] | [max u64]
//	of a put: value
func appendDetails(buf []byte, w *base.Write) []byte {
	add := base.Unbounded(0)
	if w.Add != nil {
		add = *w.Add
	}
	buf = append(buf, bitsOf(w.KeepTTL, w.TTL > 0, w.ExpiresAt != 0, add.Min != math.MinInt64, add.Max != math.MaxInt64))
	if w.TTL > 0 {
		buf = wire.AppendUvarint(buf, ttlMicros(w.TTL))
	}
	if w.ExpiresAt != 0 {
		buf = wire.AppendUint64(buf, uint64(w.ExpiresAt))
	}
	switch w.Kind {
	case base.WriteAdd:
		buf = wire.AppendUint64(buf, uint64(add.Delta))
		if add.Min != math.MinInt64 {
			buf = wire.AppendUint64(buf, uint64(add.Min))
		}
		if add.Max != math.MaxInt64 {
			buf = wire.AppendUint64(buf, uint64(add.Max))
		}
	case base.WritePut:
		buf = wire.AppendBytes(buf, w.Value)
	}
	return buf
}

func decodeWrite(r *wire.Reader) (w base.Write) {
	kind := decodeWriteHead(r, &w)
	if kind > byte(base.WriteCheck) {
		r.Fail("unknown write %d", kind)
	}
	w.Kind = base.WriteKind(kind)
	readPut(r, &w)
	return w
}

// decodeWriteHead reads the head of a write, which all kinds share, and returns the encoded kind.
func decodeWriteHead(r *wire.Reader, w *base.Write) (kind byte) {
	head := r.Byte()
	w.Cond.Kind = base.CondKind(head & condMask)
	w.Indexed = head&writeIsIndexed != 0
	if w.Cond.Kind > base.CondPresent {
		r.Fail("unknown condition %#x", head)
	}
	w.Key = DecodeKey(r)
	if w.Cond.Kind == base.CondVersion {
		w.Cond.Version = base.Version(r.Uint64())
	}
	return head >> 4
}

// readPut reads the TTL and the value that follow the head of a plain put. It does nothing for other kinds.
func readPut(r *wire.Reader, w *base.Write) {
	if w.Kind == base.WritePut {
		ttl := r.Uvarint()
		if ttl > math.MaxInt64/uint64(time.Microsecond) {
			r.Fail("ttl of %d us", ttl)
		}
		w.TTL = time.Duration(ttl) * time.Microsecond
		w.Value = r.Bytes(base.HardMaxValueBytes)
	}
}

// decodeAnyWrite reads a write of a command of version 2 or later.
func decodeAnyWrite(r *wire.Reader) (w base.Write) {
	kind := decodeWriteHead(r, &w)
	switch {
	case kind <= byte(base.WriteCheck):
		w.Kind = base.WriteKind(kind)
		readPut(r, &w)
		return w
	case kind == putWithExpiry:
		w.Kind = base.WritePut
	case kind < putWithExpiry:
		w.Kind = base.WriteKind(kind)
	default:
		r.Fail("unknown write %d", kind)
	}
	flags := r.Byte()
	if flags&^knownWriteFlags != 0 || w.Kind != base.WriteAdd && flags&(writeHasMin|writeHasMax) != 0 {
		r.Fail("flags %#x of a write", flags)
	}
	w.KeepTTL = flags&writeKeepsTTL != 0
	if flags&writeHasTTL != 0 {
		w.TTL = time.Duration(r.Number(math.MaxInt64/uint64(time.Microsecond))) * time.Microsecond
	}
	if flags&writeHasExpiry != 0 {
		w.ExpiresAt = base.Version(r.Uint64())
	}
	switch w.Kind {
	case base.WriteAdd:
		add := base.Unbounded(int64(r.Uint64()))
		if flags&writeHasMin != 0 {
			add.Min = int64(r.Uint64())
		}
		if flags&writeHasMax != 0 {
			add.Max = int64(r.Uint64())
		}
		w.Add = &add
	case base.WritePut:
		w.Value = r.Bytes(base.HardMaxValueBytes)
	}
	if r.Err() == nil && appendDetails(nil, &w)[0] != flags || kind == putWithExpiry && isPlain(&w) {
		r.Fail("non-canonical encoding of a write")
	}
	return w
}
