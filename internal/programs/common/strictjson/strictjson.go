// Package strictjson decodes the JSON of requests and role files. It rejects input that could mean
// something other than its author intended, and reports where the problem is.
package strictjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"slices"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/distributedcache/cache"
)

// Bounds of the JSON of a request. The deepest there is has 4 levels and the
// widest object 8 names.
const (
	maxDepth  = 8
	maxFields = 16
)

func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", cache.ErrInvalid, fmt.Sprintf(format, args...))
}

// Decode decodes exactly one object into dst. It is strict where
// encoding/json is lenient, because a batch that means something else than its
// sender thought must not be applied: unknown, misspelt and duplicate names,
// nulls, trailing data, excess depth and text that is not Unicode are refused.
// An error matches cache.ErrInvalid and has the line, the column and a path such as ops[17].value.
func Decode(data []byte, dst any) error { return DecodeLimited(data, dst, math.MaxInt) }

// DecodeLimited is Decode that refuses a list of more than maxEntries with cache.ErrTooLarge, before it allocates anything for it.
func DecodeLimited(data []byte, dst any, maxEntries int) error {
	data = bytes.TrimPrefix(data, []byte("\xef\xbb\xbf")) // some editors and shells begin files with it
	if len(data) > 1 && (data[0] == 0 || data[1] == 0 || data[0] >= 0xfe && data[1] >= 0xfe) {
		return invalidf("the JSON is encoded as UTF-16; use UTF-8")
	}
	if len(bytes.TrimSpace(data)) == 0 {
		return invalidf("the input is empty; expected a JSON object")
	}
	if f := check(data); f != nil {
		return f.in(data)
	}
	if name, entries := longList(data, maxEntries); entries > 0 {
		return fmt.Errorf("%w: %.100s has %d entries; the limit is %d", cache.ErrTooLarge, name, entries, maxEntries)
	}
	err := newReader(data).Decode(dst)
	if err == nil {
		return nil
	}
	if f := newReader(data).locate(reflect.TypeOf(dst)); f != nil {
		return f.in(data)
	}
	return invalidf("%v", err)
}

// reader is a decoder that can look ahead.
type reader struct {
	*json.Decoder
	data []byte
}

func newReader(data []byte) reader {
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.DisallowUnknownFields()
	return reader{dec, data}
}

// ahead returns the offset of the next name or value.
func (r reader) ahead() int {
	return len(r.data) - len(bytes.TrimLeft(r.data[r.InputOffset():], " \t\r\n,:"))
}

// check finds what Decode promises to refuse, except unknown names and wrong types.
func check(data []byte) *fault {
	if at := max(invalidUTF8(data), loneSurrogate(data)); at >= 0 {
		return faultf(at, "invalid Unicode; send binary values as base64")
	}
	if plain(data) {
		return nil
	}
	return checkTokens(data)
}

// checkTokens finds faults in the structure and the names.
func checkTokens(data []byte) *fault {
	r := newReader(data)
	r.UseNumber()
	if f := r.checkValue(0); f != nil {
		return f
	}
	if rest := bytes.TrimLeft(data[r.InputOffset():], " \t\r\n"); len(rest) > 0 {
		return faultf(len(data)-len(rest), "unexpected data after the object")
	}
	return nil
}

// invalidUTF8 returns the offset of the first byte that is not UTF-8, or -1.
func invalidUTF8(data []byte) int {
	if utf8.Valid(data) {
		return -1
	}
	for at := 0; ; {
		r, size := utf8.DecodeRune(data[at:])
		if r == utf8.RuneError && size <= 1 {
			return at
		}
		at += size
	}
}

func (r reader) next() (json.Token, *fault) {
	token, err := r.Token()
	if err != nil && isTruncated(r.data) {
		return nil, faultf(len(r.data), "unexpected end of JSON")
	}
	if err != nil {
		at := int(r.InputOffset())
		// The offsets of a Decoder's syntax errors leave out what Token has read.
		if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(r.data, new(struct{}))); ok {
			at, err = int(syntax.Offset)-1, syntax
		}
		return nil, faultf(at, "%v", err)
	}
	return token, nil
}

// isTruncated reports whether data ends within its first value. The error of Token does not tell that after a call of More.
func isTruncated(data []byte) bool {
	err := newReader(data).Decode(new(json.RawMessage))
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// checkValue checks the next value, which is nested in depth others.
func (r reader) checkValue(depth int) *fault {
	token, f := r.next()
	open, nested := token.(json.Delim)
	switch at := int(r.InputOffset()); {
	case f != nil:
		return f
	case depth == 0 && open != '{':
		return faultf(0, "expected a JSON object")
	case token == nil:
		return faultf(at-len("null"), "null is not allowed; omit the field")
	case !nested:
		return nil
	case depth == maxDepth:
		return faultf(at-1, "nested more than %d levels deep", maxDepth)
	}
	var names []string
	for i := 0; r.More(); i++ {
		if open == '[' {
			if f := r.checkValue(depth + 1); f != nil {
				return f.atIndex(i)
			}
			continue
		}
		name, f := r.checkName(names)
		if f != nil {
			return f
		}
		names = append(names, name)
		if f := r.checkValue(depth + 1); f != nil {
			return f.atField(name)
		}
	}
	_, f = r.next() // the end of the object or list
	return f
}

// checkName reads the next name of an object. encoding/json matches names without regard to
// case, so only lower case may pass for a duplicate to be recognized as one.
func (r reader) checkName(before []string) (string, *fault) {
	at := r.ahead()
	token, f := r.next()
	if f != nil {
		return "", f
	}
	name := token.(string) // or there would be an error
	for _, c := range []byte(name) {
		if (c < 'a' || c > 'z') && c != '_' {
			return "", faultf(at, "unknown field %.100q", name)
		}
	}
	if slices.Contains(before, name) {
		return "", faultf(at, "duplicate field %.100q", name)
	}
	if len(before) == maxFields {
		return "", faultf(at, "more than %d fields in one object", maxFields)
	}
	return name, nil
}

// loneSurrogate returns the offset of the first \u escape of half a character, or -1.
// encoding/json would replace it silently. Escapes occur in strings only;
// anything else about them is left to the decoder.
func loneSurrogate(data []byte) int {
	for size := len(data); ; {
		at := bytes.IndexByte(data, '\\')
		if at < 0 {
			return -1
		}
		r, rest := unicodeEscape(data[at:])
		if utf16.IsSurrogate(r) {
			var second rune
			if second, rest = unicodeEscape(rest); utf16.DecodeRune(r, second) == utf8.RuneError {
				return size - len(data) + at
			}
		}
		data = rest
	}
}

// unicodeEscape reads the escape of a UTF-16 unit at the start of data, and returns its value and the rest of data. The value
// of any other escape is -1.
func unicodeEscape(data []byte) (r rune, rest []byte) {
	if len(data) >= 6 && data[0] == '\\' && data[1] == 'u' {
		if v, err := strconv.ParseUint(string(data[2:6]), 16, 16); err == nil {
			return rune(v), data[6:]
		}
	}
	return -1, data[min(2, len(data)):]
}
