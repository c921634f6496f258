package script

import (
	"regexp"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// jsonToken is a kind of token or a lexical error, spelled as in the error messages of cjson.
type jsonToken string

const (
	jsonObjectBegin jsonToken = "T_OBJ_BEGIN"
	jsonObjectEnd   jsonToken = "T_OBJ_END"
	jsonArrayBegin  jsonToken = "T_ARR_BEGIN"
	jsonArrayEnd    jsonToken = "T_ARR_END"
	jsonColon       jsonToken = "T_COLON"
	jsonComma       jsonToken = "T_COMMA"
	jsonString      jsonToken = "T_STRING"
	jsonEnd         jsonToken = "T_END"
)

// jsonNumeral matches what C's strtod reads, which is more than JSON allows.
var jsonNumeral = regexp.MustCompile(`^(?i)[+-]?(?:inf(?:inity)?|nan(?:\(\w*\))?|` +
	`0x(?:[\da-f]+\.?[\da-f]*|\.[\da-f]+)(?:p[+-]?\d+)?|(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?)`)

// jsonDecoder parses like cjson. Package encoding/json would replace invalid UTF-8 and escape the budget.
type jsonDecoder struct {
	m    *machine
	text string
	next int // offset after the current token

	token  jsonToken
	start  int   // offset of the token, or of the error within it
	scalar value // the token's value, if it has one
}

func jsonDecode(m *machine, args arguments) {
	if args.count() != 1 {
		args.fail(1, "expected 1 argument")
	}
	text := args.text(1)
	d := jsonDecoder{m: m, text: beforeNUL(text)}
	if len(text) >= 2 && len(d.text) < 2 {
		m.failCaller("JSON parser does not support UTF-16 or UTF-32")
	}
	d.advance()
	result := d.value(1)
	d.expect(jsonEnd, "the end")
	m.push(result)
}

func (d *jsonDecoder) fail(expected string) {
	d.m.failCaller("Expected %s but found %s at character %d", expected, d.token, d.start+1)
}

// expect consumes a token of this kind.
func (d *jsonDecoder) expect(token jsonToken, description string) {
	if d.token != token {
		d.fail(description)
	}
	d.advance()
}

// value consumes the value that starts at the current token.
func (d *jsonDecoder) value(depth int) value {
	opening, scalar := d.token, d.scalar
	if scalar != nil {
		d.advance()
		return scalar
	}
	if opening != jsonObjectBegin && opening != jsonArrayBegin {
		d.fail("value")
	}
	if depth > maxJSONDepth {
		d.m.failCaller("Found too many nested data structures (%d) at character %d", depth, d.next)
	}
	d.advance()
	t := d.m.newTable(0, 0)
	if opening == jsonArrayBegin {
		d.items(jsonArrayEnd, "comma or array end", func(i int) { t.setAt(d.m, i, d.value(depth+1)) })
		return t
	}
	d.items(jsonObjectEnd, "comma or object end", func(int) {
		key := d.scalar
		d.expect(jsonString, "object key string")
		d.expect(jsonColon, "colon")
		t.set(d.m, key, d.value(depth+1))
	})
	return t
}

// items consumes a comma-separated list and its closing token.
func (d *jsonDecoder) items(closing jsonToken, separator string, item func(i int)) {
	for i := 1; d.token != closing; i++ {
		if i > 1 {
			d.expect(jsonComma, separator)
		}
		item(i)
	}
	d.advance()
}

// advance reads the next token.
func (d *jsonDecoder) advance() {
	d.m.step(1)
	rest := strings.TrimLeft(d.text[d.next:], " \t\n\r")
	d.start = len(d.text) - len(rest)
	if rest == "" {
		d.emit(jsonEnd, 0, nil)
		return
	}
	punctuation := [...]jsonToken{jsonObjectBegin, jsonObjectEnd, jsonArrayBegin, jsonArrayEnd, jsonColon, jsonComma}
	switch at := strings.IndexByte("{}[]:,", rest[0]); {
	case at >= 0:
		d.emit(punctuation[at], 1, nil)
	case rest[0] == '"':
		d.readString(rest)
	case strings.HasPrefix(rest, "true"):
		d.emit("T_BOOLEAN", len("true"), true)
	case strings.HasPrefix(rest, "false"):
		d.emit("T_BOOLEAN", len("false"), false)
	case strings.HasPrefix(rest, "null"):
		d.emit("T_NULL", len("null"), jsonNull{})
	default:
		d.readNumber(rest)
	}
}

func (d *jsonDecoder) emit(token jsonToken, length int, scalar value) {
	d.token = token
	d.scalar = scalar
	d.next = d.start + length
}

// emitError reports a lexical error at an offset within the token.
func (d *jsonDecoder) emitError(reason jsonToken, offset int) {
	d.start += offset
	d.emit(reason, 0, nil)
}

func (d *jsonDecoder) readNumber(rest string) {
	word := rest
	if end := strings.IndexAny(rest, ",]}"); end >= 0 {
		word = rest[:end]
	}
	d.m.step(len(word))
	numeral := jsonNumeral.FindString(word)
	switch n, ok := parseNumber(numeral); {
	case ok && rest[0] != '.':
		d.emit("T_NUMBER", len(numeral), n)
	case rest[0] == '-' || rest[0] == '+':
		d.emitError("invalid number", 0)
	default:
		d.emitError("invalid token", 0)
	}
}

func (d *jsonDecoder) readString(rest string) {
	b := builder{m: d.m}
	for at := 1; ; {
		d.m.step(1)
		plain := strings.IndexAny(rest[at:], `"\`)
		if plain < 0 {
			d.emitError("unexpected end of string", len(rest))
			return
		}
		b.add(rest[at : at+plain])
		at += plain
		if rest[at] == '"' {
			d.emit(jsonString, at+1, b.out.String())
			return
		}
		r, length, problem := unescapeJSON(rest[at:])
		if problem != "" {
			d.emitError(problem, at)
			return
		}
		b.add(string(r))
		at += length
	}
}

const unicodeEscapeBytes = len(`\u0000`)

// unescapeJSON reads the escape sequence at the start of s.
func unescapeJSON(s string) (r rune, length int, problem jsonToken) {
	if !strings.HasPrefix(s, `\u`) {
		if len(s) < 2 || !strings.Contains(jsonLetters, s[1:2]) {
			return 0, 0, "invalid escape code"
		}
		return rune(jsonEscaped[strings.IndexByte(jsonLetters, s[1])]), 2, ""
	}
	first := codeUnit(s)
	if utf16.IsSurrogate(first) {
		if pair := utf16.DecodeRune(first, codeUnit(s[unicodeEscapeBytes:])); pair != utf8.RuneError {
			return pair, 2 * unicodeEscapeBytes, ""
		}
	} else if first >= 0 {
		return first, unicodeEscapeBytes, ""
	}
	return 0, 0, "invalid unicode escape code"
}

// codeUnit returns the number in the \u escape at the start of s, or -1.
func codeUnit(s string) rune {
	if len(s) < unicodeEscapeBytes || !strings.HasPrefix(s, `\u`) {
		return -1
	}
	n, err := strconv.ParseUint(s[2:unicodeEscapeBytes], 16, 16)
	if err != nil {
		return -1
	}
	return rune(n)
}
