// Package strictjson decodes the JSON of requests and role files. It rejects input that could mean
// something other than its author intended, and reports where the problem is.
package strictjson

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"slices"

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
	c := newChecker(data, maxEntries)
	if f := c.check(); f != nil {
		return f.in(data)
	}
	if c.tooLong != nil {
		return c.tooLong
	}
	err := unmarshal(data, dst)
	if wrong, ok := errors.AsType[*jsonv2.SemanticError](err); ok {
		return semanticFault(wrong).in(data)
	}
	if err != nil {
		return invalidf("%v", err)
	}
	return nil
}

// unmarshal decodes as encoding/json does, but refuses unknown fields, and its errors have a position.
func unmarshal(data []byte, dst any) error {
	return jsonv2.Unmarshal(data, dst, json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false), jsonv2.RejectUnknownMembers(true))
}

// checker finds what Decode refuses, except unknown names and wrong types. Its decoder refuses invalid syntax, invalid Unicode
// and duplicate names.
type checker struct {
	*jsontext.Decoder
	data       []byte
	maxEntries int
	tooLong    error // for the first list with more than maxEntries
}

func newChecker(data []byte, maxEntries int) *checker {
	return &checker{Decoder: jsontext.NewDecoder(bytes.NewBuffer(data)), data: data, maxEntries: maxEntries}
}

func (c *checker) check() *fault {
	if kind := c.PeekKind(); kind != '{' && kind != 0 {
		return faultf(0, "expected a JSON object")
	}
	if f := c.checkValue(nil); f != nil {
		return f
	}
	if rest := bytes.TrimLeft(c.data[c.InputOffset():], " \t\r\n"); len(rest) > 0 {
		return faultf(len(c.data)-len(rest), "unexpected data after the object")
	}
	return nil
}

// ahead returns the offset of the next name or value.
func (c *checker) ahead() int {
	return len(c.data) - len(bytes.TrimLeft(c.data[c.InputOffset():], " \t\r\n,:"))
}

// checkValue checks the next value. field is the quoted name of the innermost field that contains it.
func (c *checker) checkValue(field []byte) *fault {
	token, err := c.ReadToken()
	switch kind, end := token.Kind(), int(c.InputOffset()); {
	case err != nil:
		return c.syntaxFault(err)
	case kind == 'n':
		return faultf(end-len("null"), "null is not allowed; omit the field")
	case c.StackDepth() > maxDepth:
		return faultf(end-1, "nested more than %d levels deep", maxDepth)
	case kind == '{':
		return c.checkObject()
	case kind == '[':
		return c.checkList(field)
	}
	return nil
}

func (c *checker) checkList(field []byte) *fault {
	entries := 0
	for ; c.PeekKind() != ']'; entries++ {
		if f := c.checkValue(field); f != nil {
			return f.atIndex(entries)
		}
	}
	if entries > c.maxEntries && c.tooLong == nil {
		c.tooLong = fmt.Errorf("%w: %.100s has %d entries; the limit is %d", cache.ErrTooLarge, unquote(field), entries, c.maxEntries)
	}
	return c.readEnd()
}

func (c *checker) checkObject() *fault {
	for fields := 0; c.PeekKind() != '}'; fields++ {
		at := c.ahead()
		if _, err := c.ReadToken(); err != nil {
			return c.syntaxFault(err)
		}
		name := c.data[at:c.InputOffset()]
		switch {
		case !isLowerCase(unquote(name)):
			return faultf(at, "unknown field %.100q", unquote(name))
		case fields == maxFields:
			return faultf(at, "more than %d fields in one object", maxFields)
		}
		if f := c.checkValue(name); f != nil {
			return f.atField(string(unquote(name)))
		}
	}
	return c.readEnd()
}

// readEnd reads the end of an object or a list.
func (c *checker) readEnd() *fault {
	if _, err := c.ReadToken(); err != nil {
		return c.syntaxFault(err)
	}
	return nil
}

// unquote returns the text of a valid JSON string. The result may share its memory.
func unquote(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1]
	}
	text, _ := jsontext.AppendUnquote(nil, quoted) // the decoder has checked it
	return text
}

// isLowerCase reports whether a name could be that of a field. Names match without regard to case, so a duplicate in another case
// would go unnoticed.
func isLowerCase(name []byte) bool {
	return !slices.ContainsFunc(name, func(c byte) bool { return (c < 'a' || c > 'z') && c != '_' })
}
