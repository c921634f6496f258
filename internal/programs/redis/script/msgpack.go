package script

import (
	"errors"
	"math"
	"unsafe"

	"github.com/tinylib/msgp/msgp"
)

const (
	// maxPackDepth is the nesting at which cmsgpack writes nil instead of a table. That also ends a cyclic one.
	maxPackDepth = 16
	// maxUnpackDepth bounds the recursion on untrusted bytes. Redis allows about four times as much.
	maxUnpackDepth = 1000
	// maxPackedHead is the size of the longest number, and of the longest prefix of a string or a table.
	maxPackedHead = 9
)

// msgpackFunctions returns the library cmsgpack. Package msgp reads and writes single values, so the nesting and every
// allocation stay under the budget of the run.
func msgpackFunctions() map[string]native {
	return map[string]native{
		"pack":         packValues,
		"unpack":       func(m *machine, args arguments) { unpackValues(m, args, 0, 0) },
		"unpack_one":   func(m *machine, args arguments) { unpackValues(m, args, 1, args.integerOr(2, 0)) },
		"unpack_limit": func(m *machine, args arguments) { unpackValues(m, args, args.integer(2), args.integerOr(3, 0)) },
	}
}

func packValues(m *machine, args arguments) {
	if args.count() == 0 {
		args.fail(0, "MessagePack pack needs input.")
	}
	p := packer{m: m}
	for _, v := range args.values {
		p.value(v, 0)
	}
	m.charge(len(p.out))
	m.push(string(p.out))
}

// packer writes the bytes that cmsgpack writes.
type packer struct {
	m   *machine
	out []byte
}

func (p *packer) value(v value, depth int) {
	p.m.step(1)
	p.m.charge(maxPackedHead)
	switch v := v.(type) {
	case bool:
		p.out = msgp.AppendBool(p.out, v)
	case float64:
		p.out = appendPackedNumber(p.out, v)
	case string:
		p.m.charge(len(v))
		p.out = msgp.AppendString(p.out, v)
	case *table:
		p.table(v, depth)
	default:
		p.out = msgp.AppendNil(p.out)
	}
}

// appendPackedNumber uses the shortest form that loses nothing.
func appendPackedNumber(out []byte, n float64) []byte {
	whole := toInteger(n)
	switch {
	case float64(whole) == n && whole >= 0:
		return msgp.AppendUint64(out, uint64(whole))
	case float64(whole) == n:
		return msgp.AppendInt64(out, whole)
	case float64(float32(n)) == n:
		return msgp.AppendFloat32(out, float32(n))
	}
	return msgp.AppendFloat64(out, n)
}

func (p *packer) table(t *table, depth int) {
	if depth == maxPackDepth {
		p.out = msgp.AppendNil(p.out)
		return
	}
	size := 0
	for key, _ := t.next(p.m, nil); key != nil; key, _ = t.next(p.m, key) {
		size++
	}
	if t.lengthToFirstHole() == size {
		p.out = msgp.AppendArrayHeader(p.out, uint32(size))
		for i := 1; i <= size; i++ {
			p.value(t.at(i), depth+1)
		}
		return
	}
	p.out = msgp.AppendMapHeader(p.out, uint32(size))
	for key, v := t.next(p.m, nil); key != nil; key, v = t.next(p.m, key) {
		p.value(key, depth+1)
		p.value(v, depth+1)
	}
}

// unpackValues pushes up to limit values from an offset on, after the offset of the rest or -1. If both numbers are 0, it
// pushes all values and no offset.
func unpackValues(m *machine, args arguments, limit, offset int) {
	text := args.text(1)
	if offset < 0 || limit < 0 { // Redis reports the length as the limit
		m.failCaller("Invalid request to unpack with offset of %d and limit of %d.", offset, len(text))
	}
	if offset > len(text) {
		m.failCaller("Start offset %d greater than input length %d.", offset, len(text))
	}
	all, first := limit == 0 && offset == 0, len(m.stack)
	if all {
		limit = math.MaxInt
	} else {
		m.push(-1.0)
	}
	// The bytes are only read. A copy for each call would make a loop of unpack_one quadratic.
	u := unpacker{m: m, rest: unsafe.Slice(unsafe.StringData(text), len(text))[offset:]}
	for n := 1; n <= limit && len(u.rest) > 0; n++ {
		if !args.hasRoom(n) {
			m.failCaller("too many return values at once; use unpack_one or unpack_limit instead.")
		}
		m.reserveStack(1)
		m.push(u.value(1))
	}
	if !all && len(u.rest) > 0 {
		m.stack[first] = float64(len(text) - len(u.rest))
	}
}

// unpacker reads untrusted bytes. A table grows with the items that are there, whatever size it claims.
type unpacker struct {
	m    *machine
	rest []byte
}

// unpackWith consumes what one of msgp's functions reads.
func unpackWith[T any](u *unpacker, read func([]byte) (T, []byte, error)) T {
	v, rest, err := read(u.rest)
	if errors.Is(err, msgp.ErrShortBytes) {
		u.failShort()
	} else if err != nil {
		u.failFormat()
	}
	u.rest = rest
	return v
}

func (u *unpacker) failShort()  { u.m.failCaller("Missing bytes in input.") }
func (u *unpacker) failFormat() { u.m.failCaller("Bad data format in input.") }

func (u *unpacker) value(depth int) value {
	u.m.step(1)
	if len(u.rest) == 0 {
		u.failShort()
	}
	switch msgp.NextType(u.rest) {
	case msgp.NilType:
		u.rest = u.rest[1:]
	case msgp.BoolType:
		return unpackWith(u, msgp.ReadBoolBytes)
	case msgp.IntType:
		return float64(unpackWith(u, msgp.ReadInt64Bytes))
	case msgp.UintType:
		return float64(int64(unpackWith(u, msgp.ReadUint64Bytes))) // it wraps around in Redis
	case msgp.Float32Type:
		return float64(unpackWith(u, msgp.ReadFloat32Bytes))
	case msgp.Float64Type:
		return unpackWith(u, msgp.ReadFloat64Bytes)
	case msgp.StrType:
		text := unpackWith(u, msgp.ReadStringZC)
		u.m.charge(len(text))
		return string(text)
	case msgp.ArrayType:
		t := u.newTable(depth)
		for i := range unpackWith(u, msgp.ReadArrayHeaderBytes) {
			t.setAt(u.m, int(i)+1, u.value(depth+1))
		}
		return t
	case msgp.MapType:
		t := u.newTable(depth)
		for range unpackWith(u, msgp.ReadMapHeaderBytes) {
			key := u.value(depth + 1)
			t.set(u.m, key, u.value(depth+1))
		}
		return t
	default: // cmsgpack is older than binary strings and extensions
		u.failFormat()
	}
	return nil
}

func (u *unpacker) newTable(depth int) *table {
	if depth > maxUnpackDepth {
		u.m.refused = true
		u.m.failCaller("cmsgpack cannot unpack more than %d nested tables", maxUnpackDepth)
	}
	return u.m.newTable(0, 0)
}
