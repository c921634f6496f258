package script

import (
	"fmt"
	"math"
	"math/bits"
	"strings"
)

// bitFunctions returns the library bit. It computes with 32 bits, and its results are signed.
func bitFunctions() map[string]native {
	return map[string]native{
		"tobit":   bitUnary(func(x uint32) uint32 { return x }),
		"bnot":    bitUnary(func(x uint32) uint32 { return ^x }),
		"bswap":   bitUnary(bits.ReverseBytes32),
		"band":    bitFold(func(x, y uint32) uint32 { return x & y }),
		"bor":     bitFold(func(x, y uint32) uint32 { return x | y }),
		"bxor":    bitFold(func(x, y uint32) uint32 { return x ^ y }),
		"lshift":  bitShift(func(x uint32, n int) uint32 { return x << n }),
		"rshift":  bitShift(func(x uint32, n int) uint32 { return x >> n }),
		"arshift": bitShift(func(x uint32, n int) uint32 { return uint32(int32(x) >> n) }),
		"rol":     bitShift(bits.RotateLeft32),
		"ror":     bitShift(func(x uint32, n int) uint32 { return bits.RotateLeft32(x, -n) }),
		"tohex":   toHex,
	}
}

// word returns the low 32 bits of an argument, rounded to even. The sum puts them at the end of the mantissa. Beyond 2^51
// it gives other bits, and the same as in Redis.
func (a arguments) word(n int) uint32 {
	const bias = 1<<52 + 1<<51
	return uint32(math.Float64bits(a.number(n) + bias))
}

func (m *machine) pushWord(x uint32) { m.push(float64(int32(x))) }

func bitUnary(apply func(x uint32) uint32) native {
	return func(m *machine, args arguments) { m.pushWord(apply(args.word(1))) }
}

func bitFold(apply func(x, y uint32) uint32) native {
	return func(m *machine, args arguments) {
		m.step(args.count())
		result := args.word(1)
		for n := args.count(); n > 1; n-- { // the order decides which bad argument is reported
			result = apply(result, args.word(n))
		}
		m.pushWord(result)
	}
}

func bitShift(apply func(x uint32, n int) uint32) native {
	return func(m *machine, args arguments) { m.pushWord(apply(args.word(1), int(args.word(2)%32))) }
}

// toHex returns the last digits of a number, in uppercase if their count is negative.
func toHex(m *machine, args arguments) {
	const maxDigits = 8
	text, digits := fmt.Sprintf("%08x", args.word(1)), int64(maxDigits)
	if args.count() > 1 {
		digits = int64(int32(args.word(2)))
	}
	if digits < 0 {
		text = strings.ToUpper(text)
		digits = -digits
	}
	m.charge(maxDigits)
	m.push(text[maxDigits-min(digits, maxDigits):])
}
