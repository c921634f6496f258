package redis

import (
	"fmt"
	"math/bits"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	errBitOffset = "ERR bit offset is not an integer or out of range"
	// maxBitOffset is the limit of Redis, whose strings have up to 512 MiB. Reading beyond our own limit finds zeros.
	maxBitOffset = 1<<32 - 1
)

func bitmapCommands() []command {
	key := keySpec{1, 1, 1}
	return []command{
		{name: "getbit", arity: 3, flags: reads, keys: key, run: getBit},
		{name: "bitcount", arity: -2, flags: reads, keys: key, run: bitCount},
		{name: "bitfield_ro", arity: -2, flags: reads, keys: key, run: bitField(true)},
		{name: "setbit", arity: 4, flags: writes, keys: key, run: setBit},
		{name: "bitfield", arity: -2, flags: writes, keys: key, run: bitField(false)},
	}
}

// bitmap is a string as bits, from the most significant one of its first byte on.
type bitmap []byte

// read returns width bits as a number. Those beyond the end are 0.
func (b bitmap) read(offset int64, width int) (n uint64) {
	for at := offset; at < offset+int64(width); at++ {
		n <<= 1
		if at/8 < int64(len(b)) {
			n |= uint64(b[at/8] >> (7 - at%8) & 1)
		}
	}
	return n
}

// write stores the lowest width bits of n, which must lie within b.
func (b bitmap) write(offset int64, width int, n uint64) {
	for at := offset + int64(width) - 1; at >= offset; at-- {
		shift := 7 - at%8
		b[at/8] = b[at/8]&^(1<<shift) | byte(n&1)<<shift
		n >>= 1
	}
}

// growBitmap returns a string that was read, padded to include a bit. It returns nil if the command has stopped.
func (t *txn) growBitmap(value []byte, lastBit int64) bitmap {
	size := max(int(lastBit/8)+1, len(value))
	if limit := t.internals.Limits().MaxValueBytes; size > limit && !t.stopped() {
		t.fail(fmt.Errorf("%w: bit %d needs a value of %d bytes, at most %d are allowed; use smaller offsets or several keys", cache.ErrTooLarge, lastBit, size, limit))
	}
	if !t.stopped() {
		t.hold((1 + writeCopies) * (size - len(value)))
	}
	if t.stopped() {
		return nil
	}
	return append(value, make([]byte, size-len(value))...)
}

// parseBitOffset returns the offset of the bit that follows so many fields of a width.
func parseBitOffset(arg []byte, width int) (offset int64, ok bool) {
	fields, ok := proto.ParseInt(arg)
	return fields * int64(width), ok && fields >= 0 && fields <= maxBitOffset/int64(width)
}

func getBit(t *txn, args arguments) proto.Value {
	offset, ok := parseBitOffset(args[2], 1)
	if !ok {
		return proto.Error(errBitOffset)
	}
	return proto.Int(int(bitmap(t.getString(args[1]).Value).read(offset, 1)))
}

func setBit(t *txn, args arguments) proto.Value {
	offset, ok := parseBitOffset(args[2], 1)
	if !ok {
		return proto.Error(errBitOffset)
	}
	bit, ok := proto.ParseInt(args[3])
	if !ok || bit&^1 != 0 {
		return proto.Error("ERR bit is not an integer or out of range")
	}
	old := t.getString(args[1])
	b := t.growBitmap(old.Value, offset)
	if b == nil {
		return proto.Null()
	}
	before := b.read(offset, 1)
	if before != uint64(bit) || len(b) > len(old.Value) {
		b.write(offset, 1, uint64(bit))
		t.put(old.Key, b, old.ExpiresAt)
	}
	return proto.Int(int(before))
}

func bitCount(t *txn, args arguments) proto.Value {
	item := t.getString(args[1])
	if !item.Exists() { // Redis 7.2 checks the range only for a key that exists
		return proto.Int(0)
	}
	b := bitmap(item.Value)
	from, to, refusal := parseBitRange(args[2:], 8*int64(len(b)))
	if refusal.IsError() {
		return refusal
	}
	return proto.Int(b.count(from, to))
}

// parseBitRange returns the bits [from, to) that the options of BITCOUNT select among so many.
func parseBitRange(options arguments, size int64) (from, to int64, refusal proto.Value) {
	if len(options) == 0 {
		return 0, size, refusal
	}
	if len(options) == 1 || len(options) > 3 {
		return 0, 0, proto.Error(errSyntax)
	}
	x, ok := parseIndexes(options[0], options[1])
	if !ok {
		return 0, 0, proto.Error(errNotInteger)
	}
	if x.start < 0 && x.start > x.stop {
		return 0, 0, refusal
	}
	unit := int64(8)
	switch {
	case len(options) == 2 || keyword(options[2]) == "byte":
	case keyword(options[2]) == "bit":
		unit = 1
	default:
		return 0, 0, proto.Error(errSyntax)
	}
	x.stop = max(x.stop, -size/unit) // unlike in a list, an end before the first element selects that element
	first, end := x.ranks(int(size / unit))
	return int64(first) * unit, int64(end) * unit, refusal
}

// count returns the number of ones in [from, to).
func (b bitmap) count(from, to int64) (ones int) {
	if from >= to {
		return 0
	}
	for _, c := range b[from/8 : (to+7)/8] {
		ones += bits.OnesCount8(c)
	}
	before, after := b.read(from-from%8, int(from%8)), b.read(to, int(-to&7))
	return ones - bits.OnesCount64(before) - bits.OnesCount64(after)
}
