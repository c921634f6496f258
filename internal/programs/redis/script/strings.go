package script

import (
	"math"
	"slices"
	"strings"
)

func stringFunctions() map[string]native {
	return map[string]native{
		"byte":    stringByte,
		"char":    stringChar,
		"find":    func(m *machine, args arguments) { find(m, args, true) },
		"format":  format,
		"gmatch":  gmatch,
		"gsub":    gsub,
		"len":     func(m *machine, args arguments) { m.push(float64(len(args.text(1)))) },
		"lower":   shiftLetters('A', 'a'),
		"match":   func(m *machine, args arguments) { find(m, args, false) },
		"rep":     stringRep,
		"reverse": transform(slices.Reverse[[]byte]),
		"sub":     stringSub,
		"upper":   shiftLetters('a', 'A'),
	}
}

func transform(change func([]byte)) native {
	return func(m *machine, args arguments) {
		s := args.text(1)
		m.charge(len(s))
		b := []byte(s)
		change(b)
		m.push(string(b))
	}
}

func shiftLetters(from, to byte) native {
	return transform(func(b []byte) {
		for i, c := range b {
			if c-from < 26 {
				b[i] = c - from + to
			}
		}
	})
}

// substring returns the bytes from position first to last, which count from 1 and may be out of range.
func substring(s string, first, last int) string {
	last = min(last, len(s))
	return s[min(max(first-1, 0), last):last]
}

func stringSub(m *machine, args arguments) {
	s := args.text(1)
	m.push(substring(s, args.position(2, s), args.positionOr(3, s, len(s))))
}

func stringRep(m *machine, args arguments) {
	s := args.text(1)
	// A huge count exceeds the budget. A negative one wraps around, as in Redis.
	n := min(max(toInteger(args.number(2)), int64(args.integer(2)), 0), maxBulkBytes+1)
	m.charge(int(min(int64(len(s))*n, maxBulkBytes+1)))
	m.push(strings.Repeat(s, int(n)))
}

func stringByte(m *machine, args arguments) {
	s := args.text(1)
	first := args.positionOr(2, s, 1)
	s = substring(s, first, args.positionOr(3, s, first))
	if !args.hasRoom(len(s)) {
		m.failCaller("stack overflow (string slice too long)")
	}
	m.reserveStack(len(s))
	for i := range len(s) {
		m.push(float64(s[i]))
	}
}

func stringChar(m *machine, args arguments) {
	m.charge(args.count())
	b := make([]byte, args.count())
	for i := range b {
		c := args.integer(i + 1)
		if c < 0 || c > 255 {
			args.fail(i+1, "invalid value")
		}
		b[i] = byte(c)
	}
	m.push(string(b))
}

// builder is a string under construction that is charged to the run.
type builder struct {
	m   *machine
	out strings.Builder
}

func (b *builder) add(s string) {
	b.m.charge(len(s))
	b.out.WriteString(s)
}

// find implements string.find, which returns positions, and string.match.
func find(m *machine, args arguments, positions bool) {
	subject, pattern := args.text(1), args.text(2)
	from := min(max(args.positionOr(3, subject, 1)-1, 0), len(subject))
	if positions && (truthy(args.get(4)) || !strings.ContainsAny(beforeNUL(pattern), "^$*+?.([%-")) {
		if at := m.indexOf(subject[from:], pattern); at >= 0 {
			m.push(float64(from+at+1), float64(from+at+len(pattern)))
		} else {
			m.push(nil)
		}
		return
	}
	pattern, anchored := strings.CutPrefix(beforeNUL(pattern), "^")
	x := matcher{m: m, subject: subject}
	if !x.search(pattern, from, anchored) {
		m.push(nil)
		return
	}
	if positions {
		m.push(float64(x.start+1), float64(x.end))
	}
	if !positions || len(x.captures) > 0 {
		x.pushCaptures()
	}
}

// indexOf is strings.Index within the budget. For a long text, that function can take quadratic time.
func (m *machine) indexOf(subject, text string) int {
	const prefixBytes = 32
	prefix := text[:min(len(text), prefixBytes)]
	for at := 0; ; at++ {
		m.step(1)
		skipped := strings.Index(subject[at:], prefix)
		if skipped < 0 {
			return noMatch
		}
		at += skipped
		if strings.HasPrefix(subject[at:], text) {
			return at
		}
	}
}

func gmatch(m *machine, args arguments) {
	m.charge(2 * objectBytes)
	subject, pattern := args.text(1), beforeNUL(args.text(2))
	from := 0
	m.push(&function{native: func(m *machine, _ arguments) {
		x := matcher{m: m, subject: subject}
		if x.search(pattern, from, false) {
			from = max(x.end, x.start+1)
			x.pushCaptures()
		}
	}})
}

func gsub(m *machine, args arguments) {
	subject := args.text(1)
	pattern, anchored := strings.CutPrefix(beforeNUL(args.text(2)), "^")
	limit := args.integerOr(4, math.MaxInt32)
	switch args.get(3).(type) {
	case nil, bool:
		args.fail(3, "string/function/table expected")
	}
	x, b := matcher{m: m, subject: subject}, builder{m: m}
	count, copied := 0, 0
	for from := 0; count < limit && (!anchored || count == 0) && x.search(pattern, from, anchored); count++ {
		b.add(subject[copied:x.start])
		x.replace(&b, args.get(3))
		copied, from = x.end, max(x.end, x.start+1)
	}
	b.add(subject[copied:])
	m.push(b.out.String(), float64(count))
}

// replace adds the replacement for the current match to b.
func (x *matcher) replace(b *builder, with value) {
	var result value
	switch with.(type) {
	case *table:
		result = x.m.index(with, x.capture(0), nil)
	case *function:
		base := len(x.m.stack)
		x.pushCaptures()
		x.m.callBack(with, base, nil)
		result = x.m.popFirst(base)
	default:
		x.expand(b, describe(with))
		return
	}
	text, ok := asString(result)
	if !truthy(result) {
		text = x.subject[x.start:x.end]
	} else if !ok {
		x.m.failCaller("invalid replacement value (a %s)", typeName(result))
	}
	b.add(text)
}

// expand adds a template to b, with the captures in place of %1 to %9.
func (x *matcher) expand(b *builder, template string) {
	for i := 0; i < len(template); i++ {
		x.m.step(1)
		escaped := template[i] == '%'
		if escaped {
			i++
		}
		switch {
		case i == len(template): // Lua reads the terminator of its C string
			b.add("\x00")
		case !escaped || template[i] < '0' || template[i] > '9':
			b.add(template[i : i+1])
		case template[i] == '0':
			b.add(x.subject[x.start:x.end])
		default:
			b.add(describe(x.capture(int(template[i] - '1'))))
		}
	}
}
