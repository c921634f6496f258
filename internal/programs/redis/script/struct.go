package script

import (
	"iter"
	"math"
	"math/bits"
	"slices"
	"strconv"
	"strings"
)

// maxIntegerBytes is the widest integer of the struct library. Only its low 8 bytes count.
const maxIntegerBytes = 32

// structFunctions returns the library for binary records, with the sizes and byte order of x86-64.
func structFunctions() map[string]native {
	return map[string]native{"pack": structPack, "unpack": structUnpack, "size": structSize}
}

// structField is one field of a format string.
type structField struct {
	letter    byte
	size      int // 0 for a string of any length
	alignment int // the most that the format requires
	bigEndian bool
}

// structFormat is the unread rest of a format string.
type structFormat struct {
	m    *machine
	rest string
}

// number consumes a size, if one follows.
func (f *structFormat) number(otherwise int) int {
	digits := f.rest[:len(f.rest)-len(strings.TrimLeft(f.rest, "0123456789"))]
	if digits == "" {
		return otherwise
	}
	f.rest = f.rest[len(digits):]
	n, err := strconv.ParseInt(digits, 10, 32)
	if err != nil {
		f.m.failCaller("integral size overflow")
	}
	return int(n)
}

// size returns the size of the field that a letter starts.
func (f *structFormat) size(letter byte) (size int, isField bool) {
	switch letter {
	case 'b', 'B', 'x':
		return 1, true
	case 'h', 'H':
		return 2, true
	case 'f':
		return 4, true
	case 'l', 'L', 'T', 'd':
		return 8, true
	case 'c':
		return f.number(1), true
	case 'i', 'I':
		size = f.number(4)
		if size > maxIntegerBytes {
			f.m.failCaller("integral size %d is larger than limit of %d", size, maxIntegerBytes)
		}
		return size, true
	}
	return 0, letter == 's'
}

// structFields iterates over the format in the first argument.
func structFields(args arguments) iter.Seq[structField] {
	format := structFormat{m: args.m, rest: beforeNUL(args.text(1))}
	return func(yield func(structField) bool) {
		alignment, bigEndian := 1, false
		for format.rest != "" {
			args.m.step(1)
			letter := format.rest[0]
			format.rest = format.rest[1:]
			switch size, isField := format.size(letter); {
			case isField:
				if !yield(structField{letter: letter, size: size, alignment: alignment, bigEndian: bigEndian}) {
					return
				}
			case letter == '<' || letter == '>':
				bigEndian = letter == '>'
			case letter == '!':
				alignment = format.number(8)
				if bits.OnesCount(uint(alignment)) != 1 {
					args.m.failCaller("alignment %d is not a power of 2", alignment)
				}
			case letter != ' ':
				args.fail(1, "invalid format option '"+string([]byte{letter})+"'")
			}
		}
	}
}

// padding returns how many bytes to skip at offset, so that the field is aligned.
func (f structField) padding(offset int) int {
	if f.size == 0 || f.letter == 'c' {
		return 0
	}
	unit := min(f.size, f.alignment)
	return (unit - offset&(unit-1)) & (unit - 1)
}

func (f structField) encodeNumber(n float64) string {
	var raw uint64
	switch f.letter {
	case 'd':
		raw = math.Float64bits(n)
	case 'f':
		raw = uint64(math.Float32bits(float32(n)))
	default:
		raw = toUnsigned(n)
	}
	encoded := make([]byte, f.size)
	for i := range encoded {
		encoded[i] = byte(raw >> (8 * i))
	}
	if f.bigEndian {
		slices.Reverse(encoded)
	}
	return string(encoded)
}

func (f structField) decodeNumber(data string) float64 {
	encoded := []byte(data[:f.size])
	if f.bigEndian {
		slices.Reverse(encoded)
	}
	var raw uint64
	for i, b := range encoded {
		raw |= uint64(b) << (8 * i)
	}
	switch f.letter {
	case 'd':
		return math.Float64frombits(raw)
	case 'f':
		return float64(math.Float32frombits(uint32(raw)))
	case 'b', 'h', 'i', 'l':
		signBits := uint64(math.MaxUint64) << ((8*f.size - 1) & 63)
		if raw&signBits != 0 {
			raw |= signBits
		}
		return float64(int64(raw))
	}
	return float64(raw)
}

func structPack(m *machine, args arguments) {
	fields := structFields(args)
	args.values = append(args.values, nil) // Redis reports a missing value as nil
	b := builder{m: m}
	next := 2
	for field := range fields {
		b.add(strings.Repeat("\x00", field.padding(b.out.Len())))
		switch field.letter {
		case 'x':
			b.add("\x00")
			continue
		case 's':
			b.add(args.text(next))
			b.add("\x00")
		case 'c':
			text := args.text(next)
			if len(text) < field.size {
				args.fail(next+1, "string too short") // Redis names the following argument
			}
			if field.size > 0 {
				text = text[:field.size]
			}
			b.add(text)
		default:
			b.add(field.encodeNumber(args.number(next)))
		}
		next++
	}
	m.push(b.out.String())
}

func structUnpack(m *machine, args arguments) {
	fields, data := structFields(args), args.text(2)
	offset := args.integerOr(3, 1) - 1
	if offset == -1 {
		args.fail(3, "offset must be 1 or greater")
	}
	base := len(m.stack)
	for field := range fields {
		offset += field.padding(offset)
		if field.letter == 'c' && field.size == 0 {
			field.size = m.popSize(base)
		}
		if offset < 0 || field.size < 0 || field.size > len(data)-offset {
			args.fail(2, "data string too short")
		}
		m.reserveStack(2)
		switch field.letter {
		case 'x':
		case 's':
			text, _, terminated := strings.Cut(data[offset:], "\x00")
			if !terminated {
				m.failCaller("unfinished string in data")
			}
			field.size = len(text) + 1
			m.push(text)
		case 'c':
			m.push(data[offset : offset+field.size])
		default:
			m.push(field.decodeNumber(data[offset:]))
		}
		offset += field.size
	}
	m.push(float64(offset + 1))
}

// popSize removes the last of the results that start at base. It is the length of the string that follows.
func (m *machine) popSize(base int) int {
	size, ok := asNumber(m.popFirst(max(base, len(m.stack)-1)))
	if !ok {
		m.failCaller("format 'c0' needs a previous size")
	}
	return int(toUnsigned(size))
}

func structSize(m *machine, args arguments) {
	size := 0
	for field := range structFields(args) {
		if field.letter == 's' {
			args.fail(1, "option 's' has no fixed size")
		}
		if field.letter == 'c' && field.size == 0 {
			args.fail(1, "option 'c0' has no fixed size")
		}
		size += field.padding(size) + field.size
	}
	m.push(float64(size))
}
