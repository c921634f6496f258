// Package proto parses Redis requests and encodes replies in RESP2 and RESP3. It does no I/O of
// its own beyond reading from the io.Reader that it is given.
package proto

import (
	"cmp"
	"fmt"
	"strconv"
)

// Kind is the type of a reply.
type Kind uint8

// The kinds of replies. RESP2 encodes maps, sets and pushes as arrays, and verbatim text, doubles
// and big numbers as bulk strings.
const (
	KindNull Kind = iota
	KindNullArray
	KindStatus
	KindError
	KindInt
	KindBulk
	KindVerbatim
	KindArray
	KindMap // Items alternate between keys and values
	KindPush
	KindSet
	KindDouble    // in Text
	KindBigNumber // in Text
	KindPairs     // a flat array in RESP2, and an array of pairs in RESP3
	KindPairMap   // Items are arrays of a key and a value, which RESP3 encodes as a map
)

// Value is a reply, independent of the protocol version. The zero Value is the null reply.
type Value struct {
	Kind   Kind
	Format [3]byte // of verbatim text; the default is txt
	Int    int64
	Text   string // of a status or an error, and of a bulk string if Bytes is nil
	Bytes  []byte
	Items  []Value
}

// Null returns the null reply.
func Null() Value { return Value{} }

// NullArray returns the reply of an aborted transaction, which RESP2 distinguishes from Null.
func NullArray() Value { return Value{Kind: KindNullArray} }

// OK returns the status OK.
func OK() Value { return Status("OK") }

// Status returns a simple string.
func Status(text string) Value { return Value{Kind: KindStatus, Text: text} }

// Error returns an error reply. The first word of text is the error code.
func Error(text string) Value { return Value{Kind: KindError, Text: text} }

// Errorf is Error with formatting.
func Errorf(format string, args ...any) Value { return Error(fmt.Sprintf(format, args...)) }

// Int returns an integer.
func Int[T ~int | ~int64 | ~uint64](n T) Value { return Value{Kind: KindInt, Int: int64(n)} }

// Bool returns the integer 1 or 0.
func Bool(b bool) Value {
	if b {
		return Int(1)
	}
	return Int(0)
}

// Bulk returns a bulk string that refers to b.
func Bulk(b []byte) Value { return Value{Kind: KindBulk, Bytes: b} }

// String returns a bulk string.
func String(s string) Value { return Value{Kind: KindBulk, Text: s} }

// Array returns an array.
func Array(items ...Value) Value { return Value{Kind: KindArray, Items: items} }

// Map returns a map of alternating keys and values.
func Map(items ...Value) Value { return Value{Kind: KindMap, Items: items} }

// Set returns an unordered collection.
func Set(items ...Value) Value { return Value{Kind: KindSet, Items: items} }

// Pairs returns alternating members and scores.
func Pairs(items ...Value) Value { return Value{Kind: KindPairs, Items: items} }

// PairMap returns arrays of two items as a map.
func PairMap(pairs ...Value) Value { return Value{Kind: KindPairMap, Items: pairs} }

// Push returns an out-of-band message.
func Push(items ...Value) Value { return Value{Kind: KindPush, Items: items} }

// Strings returns a bulk string for each of list.
func Strings(list ...string) []Value {
	items := make([]Value, len(list))
	for i, s := range list {
		items[i] = String(s)
	}
	return items
}

// IsError reports whether v is an error reply.
func (v *Value) IsError() bool { return v.Kind == KindError }

// PartBytes is the size from which AppendInParts passes its buffer on.
const PartBytes = 64 << 10

// Append appends the encoding of v to buf.
func (v *Value) Append(buf []byte, resp3 bool) []byte { return v.AppendInParts(buf, resp3, nil) }

// AppendInParts is Append that needs no memory in proportion to v. If send is not nil, it is given the
// buffer whenever that has PartBytes, and returns the buffer to continue with.
func (v *Value) AppendInParts(buf []byte, resp3 bool, send func([]byte) []byte) []byte {
	switch v.Kind {
	case KindNull, KindNullArray:
		switch {
		case resp3:
			return append(buf, "_\r\n"...)
		case v.Kind == KindNull:
			return append(buf, "$-1\r\n"...)
		}
		return append(buf, "*-1\r\n"...)
	case KindStatus:
		return appendLine(append(buf, '+'), v.Text)
	case KindError:
		return appendLine(append(buf, '-'), v.Text)
	case KindInt:
		return appendHeader(buf, ':', v.Int)
	case KindDouble, KindBigNumber:
		if resp3 && v.Kind == KindDouble {
			return appendLine(append(buf, ','), v.Text)
		} else if resp3 {
			return appendLine(append(buf, '('), v.Text)
		}
		fallthrough
	case KindBulk, KindVerbatim:
		size := int64(len(v.Text) + len(v.Bytes))
		if resp3 && v.Kind == KindVerbatim {
			format := cmp.Or(v.Format, [3]byte{'t', 'x', 't'})
			buf = append(appendHeader(buf, '=', size+4), format[0], format[1], format[2], ':')
		} else {
			buf = appendHeader(buf, '$', size)
		}
		return append(appendBulk(appendBulk(buf, v.Text, send), v.Bytes, send), "\r\n"...)
	}
	if resp3 && v.Kind == KindPairMap {
		flat := Map()
		for i := range v.Items {
			flat.Items = append(flat.Items, v.Items[i].Items...)
		}
		return flat.AppendInParts(buf, resp3, send)
	}
	marker, count := byte('*'), len(v.Items)
	if resp3 && v.Kind == KindMap {
		marker, count = '%', count/2
	} else if resp3 && v.Kind == KindPush {
		marker = '>'
	} else if resp3 && v.Kind == KindSet {
		marker = '~'
	}
	paired := resp3 && v.Kind == KindPairs
	if paired {
		count /= 2
	}
	buf = appendHeader(buf, marker, int64(count))
	for i := range v.Items {
		if paired && i%2 == 0 {
			buf = appendHeader(buf, '*', 2)
		}
		if len(buf) >= PartBytes && send != nil {
			buf = send(buf)
		}
		buf = v.Items[i].AppendInParts(buf, resp3, send)
	}
	return buf
}

// AppendMessageHead appends a push of some strings and a payload, up to where the bytes of the payload begin.
func AppendMessageHead(buf []byte, resp3 bool, header []string, payloadBytes int) []byte {
	marker := byte('*')
	if resp3 {
		marker = '>'
	}
	buf = appendHeader(buf, marker, int64(len(header)+1))
	for _, word := range header {
		buf = append(append(appendHeader(buf, '$', int64(len(word))), word...), "\r\n"...)
	}
	return appendHeader(buf, '$', int64(payloadBytes))
}

func appendBulk[T string | []byte](buf []byte, bulk T, send func([]byte) []byte) []byte {
	for len(buf)+len(bulk) > PartBytes && send != nil {
		fits := max(PartBytes-len(buf), 0)
		buf = send(append(buf, bulk[:fits]...))
		bulk = bulk[fits:]
	}
	return append(buf, bulk...)
}

func appendHeader(buf []byte, marker byte, n int64) []byte {
	return append(strconv.AppendInt(append(buf, marker), n, 10), "\r\n"...)
}

// appendLine replaces line breaks, so that text from a client cannot forge a second reply.
func appendLine(buf []byte, text string) []byte {
	for i := range len(text) {
		c := text[i]
		if c == '\r' || c == '\n' {
			c = ' '
		}
		buf = append(buf, c)
	}
	return append(buf, "\r\n"...)
}

// ParseInt parses an integer in the only form that Redis accepts: decimal, without a plus sign,
// spaces or leading zeros.
func ParseInt(b []byte) (n int64, ok bool) {
	digits, limit := b, uint64(1<<63-1)
	if len(b) > 0 && b[0] == '-' {
		digits, limit = b[1:], 1<<63
	}
	if len(digits) == 0 || len(digits) > 19 || digits[0] == '0' && len(b) > 1 {
		return 0, false
	}
	var u uint64
	for _, c := range digits {
		if c < '0' || c > '9' {
			return 0, false
		}
		u = u*10 + uint64(c-'0')
	}
	if u > limit {
		return 0, false
	}
	if b[0] == '-' {
		u = -u
	}
	return int64(u), true
}
