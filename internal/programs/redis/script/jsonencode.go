package script

import (
	"fmt"
	"math"
	"strings"
)

// maxJSONDepth is cjson's limit on nesting. It also ends the encoding of a cyclic table.
const maxJSONDepth = 1000

// jsonNull is cjson.null, the only userdata. Unlike nil, it can be stored in a table.
type jsonNull struct{}

// jsonLibrary returns cjson with the default settings of Redis. They cannot be changed, because a
// change would outlast the script there.
func (m *machine) jsonLibrary() *table {
	functions := withMissing(map[string]native{"encode": jsonEncode, "decode": jsonDecode},
		"decode_invalid_numbers", "decode_max_depth", "encode_invalid_numbers", "encode_keep_buffer",
		"encode_max_depth", "encode_number_precision", "encode_sparse_array", "new")
	return m.library(functions, map[string]value{"null": jsonNull{}, "_NAME": "cjson", "_VERSION": "2.1.0"})
}

func jsonEncode(m *machine, args arguments) {
	if args.count() != 1 {
		args.fail(1, "expected 1 argument")
	}
	e := jsonEncoder{builder{m: m}}
	e.value(args.get(1), 1)
	m.push(e.out.String())
}

// jsonEncoder writes the bytes that cjson writes. Scripts compare them, and use them as set members.
type jsonEncoder struct{ builder }

func (e *jsonEncoder) refuse(v value, reason string) {
	e.m.failCaller("Cannot serialise %s: %s", typeName(v), reason)
}

func (e *jsonEncoder) value(v value, depth int) {
	e.m.step(1)
	switch v := v.(type) {
	case nil, jsonNull:
		e.add("null")
	case bool:
		e.add(describe(v))
	case float64:
		e.add(e.numeral(v))
	case string:
		e.quote(v)
	case *table:
		if depth > maxJSONDepth {
			e.m.failCaller("Cannot serialise, excessive nesting (%d)", depth)
		}
		if length := e.arrayLength(v); length > 0 {
			e.array(v, length, depth)
		} else {
			e.object(v, depth)
		}
	default:
		e.refuse(v, "type not supported")
	}
}

func (e *jsonEncoder) numeral(n float64) string {
	if !isFinite(n) {
		e.refuse(n, "must not be NaN or Inf")
	}
	return formatNumber(n)
}

// The bytes with a short escape, and the letters that stand for them after a backslash.
const (
	jsonEscaped = "\"\\/\b\f\n\r\t"
	jsonLetters = `"\/bfnrt`
)

func (e *jsonEncoder) quote(s string) {
	e.add(`"`)
	written := 0
	for i := range len(s) {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' && c != '/' && c != 0x7f {
			continue
		}
		e.m.step(1)
		e.add(s[written:i])
		written = i + 1
		if at := strings.IndexByte(jsonEscaped, c); at >= 0 {
			e.add(`\` + jsonLetters[at:at+1])
		} else {
			e.add(fmt.Sprintf(`\u%04x`, c))
		}
	}
	e.add(s[written:])
	e.add(`"`)
}

// arrayLength returns the largest key of a table that is encoded as an array, and otherwise 0.
func (e *jsonEncoder) arrayLength(t *table) int {
	const alwaysDense = 10
	length, items := 0, 0
	for key, _ := t.next(e.m, nil); key != nil; key, _ = t.next(e.m, key) {
		n, isNumber := key.(float64)
		switch {
		case !isNumber || n < 1 || n != math.Trunc(n):
			return 0
		case n > math.MaxInt32: // overflows in Redis, so a table keyed by milliseconds is an object
			length = 0
		default:
			length = max(length, int(n))
		}
		items++
	}
	if length > max(2*items, alwaysDense) {
		e.refuse(t, "excessively sparse array")
	}
	return length
}

func (e *jsonEncoder) array(t *table, length, depth int) {
	e.add("[")
	for i := 1; i <= length; i++ {
		if i > 1 {
			e.add(",")
		}
		e.value(t.at(i), depth+1)
	}
	e.add("]")
}

func (e *jsonEncoder) object(t *table, depth int) {
	e.add("{")
	separator := ""
	for key, v := t.next(e.m, nil); key != nil; key, v = t.next(e.m, key) {
		e.add(separator)
		separator = ","
		switch key := key.(type) {
		case string:
			e.quote(key)
		case float64:
			e.quote(e.numeral(key))
		default:
			e.refuse(key, "table key must be a number or string")
		}
		e.add(":")
		e.value(v, depth+1)
	}
	e.add("}")
}
