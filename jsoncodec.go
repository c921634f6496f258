package cache

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"reflect"

	"github.com/distributedcache/cache/internal/base/jsonnumber"
)

// JSON returns a codec that uses encoding/json. It ignores fields that T lacks, so
// an update erases them. See [StrictJSON].
//
// A number in an interface value, such as in a map[string]any, is decoded as a float64.
// If that would round it, as with an ID of 19 digits, it is a [json.Number] instead.
// A fraction that is a float64 printed with 16 or 17 digits, such as 0.10000000000000001,
// is that float64, and is encoded in its shortest form, here 0.1.
// A type with its own UnmarshalJSON method decodes its numbers itself.
func JSON[T any]() Codec[T] {
	return jsonCodec[T]{untyped: jsonnumber.HasInterface(reflect.TypeFor[T]())}
}

// StrictJSON is like [JSON], but a value with a field that T lacks fails with
// [ErrDecode]. During a rolling deploy, this keeps an old binary from erasing a field
// that a new one has stored. A type with its own UnmarshalJSON method must do that
// check itself.
func StrictJSON[T any]() Codec[T] {
	return jsonCodec[T]{strict: true, untyped: jsonnumber.HasInterface(reflect.TypeFor[T]())}
}

type jsonCodec[T any] struct {
	strict  bool // unknown fields are errors
	untyped bool // a T can hold numbers in interface values
}

func (jsonCodec[T]) Encode(value T) ([]byte, error) { return json.Marshal(value) }

func (c jsonCodec[T]) Decode(data []byte) (value T, err error) {
	if !c.strict && !c.untyped {
		err = json.Unmarshal(data, &value)
		return value, err
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	if c.strict {
		decoder.DisallowUnknownFields()
	}
	if c.untyped {
		decoder.UseNumber()
	}
	err = decoder.Decode(&value)
	if c.untyped {
		jsonnumber.Narrow(&value)
	}
	if err == nil && !atEnd(decoder) {
		err = errors.New("json: unexpected data after the value")
	}
	if err != nil && !c.strict && !json.Valid(data) {
		var zero T
		return zero, json.Unmarshal(data, &zero) // return Unmarshal's *json.SyntaxError, as the fast path above does for other types
	}
	return value, err
}

func atEnd(decoder *json.Decoder) bool {
	_, err := decoder.Token()
	return errors.Is(err, io.EOF)
}
