// Package compactjson is a fast path for the JSON that the server and the Go client exchange in bulk.
package compactjson

import (
	"bytes"
	"encoding/json"
	"strconv"
	"unicode/utf8"
)

// Reader reads JSON whose exact layout is known in advance: no white space, and fields in a fixed order. It is several
// times faster than encoding/json on the batches and pages that the client and the server exchange.
//
// It is only a shortcut. After a mismatch, its methods return zero values and Done is false. The caller then discards
// what it has read and uses encoding/json, which reports any error.
type Reader struct {
	rest   []byte
	failed bool
}

// NewReader returns a reader of data.
func NewReader(data []byte) *Reader { return &Reader{rest: data} }

// Done reports whether everything matched and at most a final newline is left.
func (r *Reader) Done() bool { return !r.failed && (len(r.rest) == 0 || string(r.rest) == "\n") }

// Check records a mismatch if err is not nil.
func (r *Reader) Check(err error) {
	if err != nil {
		r.fail()
	}
}

func (r *Reader) fail() { r.rest, r.failed = nil, true }

// Accept consumes literal if it comes next, and reports whether it did.
func (r *Reader) Accept(literal string) bool {
	if len(r.rest) < len(literal) || string(r.rest[:len(literal)]) != literal {
		return false
	}
	r.rest = r.rest[len(literal):]
	return true
}

// Expect consumes literal, which must come next.
func (r *Reader) Expect(literal string) {
	if !r.Accept(literal) {
		r.fail()
	}
}

// Uint reads an unsigned integer.
func (r *Reader) Uint() uint64 {
	end := 0
	for end < len(r.rest) && '0' <= r.rest[end] && r.rest[end] <= '9' {
		end++
	}
	n, err := strconv.ParseUint(string(r.rest[:end]), 10, 64)
	if err != nil || end > 1 && r.rest[0] == '0' {
		r.fail()
		return 0
	}
	r.rest = r.rest[end:]
	return n
}

// Text reads a string, with the same result as encoding/json. The result may share memory with the document.
func (r *Reader) Text() []byte {
	quoted := r.rest
	r.Expect(`"`)
	if end := bytes.IndexByte(r.rest, '"'); end >= 0 && verbatim(r.rest[:end]) {
		text := r.rest[:end]
		r.rest = r.rest[end+1:]
		return text
	}
	end := 0
	for ; end < len(r.rest) && r.rest[end] != '"'; end++ {
		if r.rest[end] == '\\' {
			end++
		}
	}
	var text string
	if end >= len(r.rest) || json.Unmarshal(quoted[:end+2], &text) != nil {
		r.fail()
		return nil
	}
	r.rest = r.rest[end+1:]
	return []byte(text)
}

// verbatim reports whether the contents of a string are valid and need no decoding.
func verbatim(text []byte) bool {
	for _, c := range text {
		if c < ' ' {
			return false
		}
	}
	return bytes.IndexByte(text, '\\') < 0 && utf8.Valid(text)
}
