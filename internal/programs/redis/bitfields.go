package redis

import (
	"bytes"
	"math"
	"slices"

	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// fieldType is an integer type of BITFIELD, such as i5 or u16.
type fieldType struct {
	signed bool
	width  int
}

func parseFieldType(arg []byte) (_ fieldType, ok bool) {
	digits, signed := bytes.CutPrefix(arg, []byte("i"))
	maxWidth := int64(64)
	if !signed {
		digits, ok = bytes.CutPrefix(arg, []byte("u"))
		maxWidth = 63 // a reply is a signed integer
	}
	width, isNumber := proto.ParseInt(digits)
	return fieldType{signed, int(width)}, (signed || ok) && isNumber && width >= 1 && width <= maxWidth
}

// wrap returns the number that the lowest bits of n stand for.
func (f fieldType) wrap(n uint64) int64 {
	unused := 64 - f.width
	if f.signed {
		return int64(n<<unused) >> unused
	}
	return int64(n << unused >> unused)
}

func (f fieldType) bounds() (lowest, highest int64) {
	if f.signed {
		return math.MinInt64 >> (64 - f.width), math.MaxInt64 >> (64 - f.width)
	}
	return 0, math.MaxInt64 >> (63 - f.width)
}

// fieldOp is a GET, SET or INCRBY of BITFIELD.
type fieldOp struct {
	fieldType
	name     string
	offset   int64
	operand  int64
	overflow string // wrap, sat or fail
}

// parseFieldOps parses what follows the key. lastBit is the highest one that is written, or -1.
func parseFieldOps(args arguments) (ops []fieldOp, lastBit int64, refusal proto.Value) {
	overflow := "wrap"
	for lastBit = -1; len(args) > 0; {
		name, words := keyword(args[0]), 0
		switch name {
		case "overflow":
			words = 2
		case "get":
			words = 3
		case "set", "incrby":
			words = 4
		}
		if words == 0 || words > len(args) {
			return nil, 0, proto.Error(errSyntax)
		}
		operands := args[1:words]
		args = args[words:]
		if name == "overflow" {
			overflow = keyword(operands[0])
			if !slices.Contains([]string{"wrap", "sat", "fail"}, overflow) {
				return nil, 0, proto.Error("ERR Invalid OVERFLOW type specified")
			}
			continue
		}
		op := fieldOp{name: name, overflow: overflow}
		if refusal := op.parse(operands); refusal.IsError() {
			return nil, 0, refusal
		}
		if name != "get" {
			lastBit = max(lastBit, op.offset+int64(op.width)-1)
		}
		ops = append(ops, op)
	}
	return ops, lastBit, refusal
}

// parse reads the type, the offset and any operand.
func (op *fieldOp) parse(args arguments) (refusal proto.Value) {
	var ok bool
	if op.fieldType, ok = parseFieldType(args[0]); !ok {
		return proto.Error("ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.")
	}
	unit := 1
	digits, inFields := bytes.CutPrefix(args[1], []byte("#"))
	if inFields {
		unit = op.width
	}
	if op.offset, ok = parseBitOffset(digits, unit); !ok {
		return proto.Error(errBitOffset)
	}
	if len(args) == 2 {
		return refusal
	}
	if op.operand, ok = proto.ParseInt(args[2]); !ok {
		return proto.Error(errNotInteger)
	}
	return refusal
}

// result returns what a SET or INCRBY stores in a field that holds old. ok is false if it fails for an overflow.
func (op *fieldOp) result(old int64) (_ int64, ok bool) {
	if op.name == "set" {
		old = 0
	}
	lowest, highest := op.bounds()
	sum := old + op.operand
	wrapped := (sum > old) != (op.operand > 0)
	if !wrapped && sum >= lowest && sum <= highest {
		return sum, true
	}
	setsUnsigned := op.name == "set" && !op.signed // Redis takes a negative value as a huge one
	switch {
	case op.overflow != "sat":
		return op.wrap(uint64(sum)), op.overflow == "wrap"
	case op.operand > 0 || setsUnsigned:
		return highest, true
	}
	return lowest, true
}

// apply returns the reply of the operation, and whether it has changed b.
func (op *fieldOp) apply(b bitmap) (_ proto.Value, changed bool) {
	old := op.wrap(b.read(op.offset, op.width))
	if op.name == "get" {
		return proto.Int(old), false
	}
	stored, ok := op.result(old)
	if !ok {
		return proto.Null(), false
	}
	b.write(op.offset, op.width, uint64(stored))
	if op.name == "set" {
		return proto.Int(old), stored != old
	}
	return proto.Int(stored), stored != old
}

// bitField implements BITFIELD and BITFIELD_RO.
func bitField(readOnly bool) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		ops, lastBit, refusal := parseFieldOps(args[2:])
		if refusal.IsError() {
			return refusal
		}
		if readOnly && lastBit >= 0 {
			return proto.Error("ERR BITFIELD_RO only supports the GET subcommand")
		}
		old := t.getString(args[1])
		b := bitmap(old.Value)
		if lastBit >= 0 {
			b = t.growBitmap(old.Value, lastBit)
		}
		var replies []proto.Value
		dirty := len(b) > len(old.Value)
		for i := 0; i < len(ops) && !t.stopped(); i++ {
			reply, changed := ops[i].apply(b)
			replies = append(replies, reply)
			dirty = dirty || changed
			t.charge(0)
		}
		if dirty {
			t.put(old.Key, b, old.ExpiresAt)
		}
		return proto.Array(replies...)
	}
}
