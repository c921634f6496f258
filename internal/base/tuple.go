package base

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// A tuple is the concatenation of its parts. Each part begins with a byte that identifies its type, and is self-delimiting:
//
//	string    ' | bytes, with 0x00 and 0x01 escaped as 0x01 0x01 and 0x01 0x02 | 0x00
//	time      @ | Unix seconds as an integer | nine digits of nanoseconds
//	negative  Z for one digit, Y for two, and so on | the digits, each subtracted from 9
//	integer   a for one digit, b for two, and so on | the digits
//
// A bool is the integer 0 or 1, and a byte array is a string. Applications store tuples, so this must never change.
const (
	tupleString   = '\''
	tupleTime     = '@'
	tupleNegative = 'Z'
	tupleInteger  = 'a'

	tupleEnd    = 0x00
	tupleEscape = 0x01

	nanosecondDigits = 9
	maxIntegerDigits = 20
)

// Tuple encodes strings, byte slices and arrays, integers, bools and times so that the results sort as the parts do. It panics
// for another type.
func Tuple(parts ...any) string {
	buf := make([]byte, 0, 64)
	for i, part := range parts {
		switch v := reflect.ValueOf(part); {
		case v.CanInt():
			buf = appendSigned(buf, v.Int())
		case v.CanUint():
			buf = appendMagnitude(buf, v.Uint(), false)
		case v.Kind() == reflect.String:
			buf = appendTupleString(buf, v.String())
		case v.Kind() == reflect.Bool:
			buf = appendBool(buf, v.Bool())
		case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
			buf = appendTupleString(buf, string(v.Bytes()))
		case v.Kind() == reflect.Array && v.Type().Elem().Kind() == reflect.Uint8:
			buf = appendTupleString(buf, stringOfArray(v))
		default:
			t, ok := timeOf(part)
			if !ok {
				panic(fmt.Sprintf("cache.Tuple: part %d has type %v; use a string, a byte slice or array, an integer, a bool or a time.Time", i, reflect.TypeOf(part)))
			}
			buf = fmt.Appendf(appendSigned(append(buf, tupleTime), t.Unix()), "%0*d", nanosecondDigits, t.Nanosecond())
		}
	}
	return string(buf)
}

func appendBool(buf []byte, b bool) []byte {
	if b {
		return appendSigned(buf, 1)
	}
	return appendSigned(buf, 0)
}

// stringOfArray returns the bytes of an array. Value.Bytes would need an addressable one.
func stringOfArray(array reflect.Value) string {
	bytes := make([]byte, array.Len())
	for i := range bytes {
		bytes[i] = byte(array.Index(i).Uint())
	}
	return string(bytes)
}

// timeOf converts a time.Time, or a value of a type that is defined from it.
func timeOf(part any) (_ time.Time, ok bool) {
	if t, ok := part.(time.Time); ok {
		return t, true
	}
	v, timeType := reflect.ValueOf(part), reflect.TypeFor[time.Time]()
	if v.Kind() != reflect.Struct || !v.CanConvert(timeType) {
		return time.Time{}, false
	}
	return reflect.TypeAssert[time.Time](v.Convert(timeType))
}

func appendTupleString(buf []byte, s string) []byte {
	buf = append(buf, tupleString)
	for i := range len(s) {
		if s[i] <= tupleEscape {
			buf = append(buf, tupleEscape, s[i]+1)
		} else {
			buf = append(buf, s[i])
		}
	}
	return append(buf, tupleEnd)
}

func appendSigned(buf []byte, n int64) []byte {
	if n < 0 {
		return appendMagnitude(buf, -uint64(n), true)
	}
	return appendMagnitude(buf, uint64(n), false)
}

func appendMagnitude(buf []byte, n uint64, negative bool) []byte {
	at := len(buf)
	buf = strconv.AppendUint(append(buf, 0), n, 10)
	digits := buf[at+1:]
	buf[at] = tupleInteger + byte(len(digits)-1)
	if negative {
		buf[at] = tupleNegative - byte(len(digits)-1)
		complement(digits)
	}
	return buf
}

func complement(digits []byte) {
	for i, digit := range digits {
		digits[i] = '9' - (digit - '0')
	}
}

// ParseTuple is the inverse of Tuple. The error wraps ErrInvalid.
func ParseTuple(s string) ([]any, error) {
	var parts []any
	for rest := s; rest != ""; {
		part := firstTuplePart(rest)
		if part == nil || !strings.HasPrefix(rest, Tuple(part)) { // re-encoding also rejects leading zeros, overflows and bad escapes
			return nil, fmt.Errorf("%w: %.100q is not a tuple: part %d is malformed", ErrInvalid, s, len(parts))
		}
		parts = append(parts, part)
		rest = rest[len(Tuple(part)):]
	}
	return parts, nil
}

// firstTuplePart decodes the first part of a tuple. If the part is malformed, the result is nil or an arbitrary value, so the caller
// must check it by encoding it again.
func firstTuplePart(s string) any {
	switch s[0] {
	case tupleString:
		part, _, _ := CutTupleString(s)
		return part
	case tupleTime:
		number, rest := cutInteger(s[1:])
		seconds, _ := number.(int64)
		nanoseconds, _ := strconv.Atoi(rest[:min(len(rest), nanosecondDigits)])
		return time.Unix(seconds, int64(nanoseconds)).UTC()
	}
	number, _ := cutInteger(s)
	return number
}

// CutTupleString returns the string with which a tuple begins, and what follows it.
func CutTupleString(s string) (part, rest string, ok bool) {
	if s == "" || s[0] != tupleString {
		return "", "", false
	}
	escaped, rest, ok := strings.Cut(s[1:], "\x00")
	if strings.IndexByte(escaped, tupleEscape) < 0 {
		return escaped, rest, ok
	}
	bytes := make([]byte, 0, len(escaped))
	for i := 0; i < len(escaped); i++ {
		b := escaped[i]
		if b == tupleEscape {
			i++
			if i == len(escaped) || escaped[i]-1 > tupleEscape {
				return "", "", false
			}
			b = escaped[i] - 1
		}
		bytes = append(bytes, b)
	}
	return string(bytes), rest, ok
}

// cutInteger returns the int64 or uint64 at the start of s, or nil, and what follows it.
func cutInteger(s string) (number any, rest string) {
	if s == "" {
		return nil, ""
	}
	length, negative := int(s[0])-tupleInteger+1, s[0] <= tupleNegative
	if negative {
		length = tupleNegative - int(s[0]) + 1
	}
	if length < 1 || length > maxIntegerDigits || length >= len(s) {
		return nil, ""
	}
	digits, rest := []byte(s[1:1+length]), s[1+length:]
	if negative {
		complement(digits)
	}
	magnitude, err := strconv.ParseUint(string(digits), 10, 64)
	switch {
	case err != nil:
		return nil, ""
	case negative:
		return -int64(magnitude), rest
	case magnitude > math.MaxInt64:
		return magnitude, rest
	}
	return int64(magnitude), rest
}
