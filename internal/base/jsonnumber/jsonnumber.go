// Package jsonnumber keeps encoding/json from rounding the numbers that it decodes into interface values.
//
// Decode with json.Decoder.UseNumber, and call Narrow. The result is that of a plain decode, except that a number stays a
// json.Number if converting it to a float64 and encoding it again would change its value. As an exception, a fraction that is exactly
// how some float64 prints with 16 or 17 digits becomes that float64, even though encoding/json writes it with fewer digits.
package jsonnumber

import (
	"encoding"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
)

// HasInterface reports whether decoding into a value of type t may store a number in an interface value.
func HasInterface(t reflect.Type) bool { return hasInterface(t, map[reflect.Type]bool{}) }

func hasInterface(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Interface:
		return t.NumMethod() == 0
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return hasInterface(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if isDecoded(field) && hasInterface(field.Type, seen) {
				return true
			}
		}
	}
	return false
}

// isDecoded reports whether encoding/json may store into a field, or into fields that it promotes.
func isDecoded(field reflect.StructField) bool {
	return (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-"
}

// Narrow replaces each json.Number in an interface value with a float64, unless that would lose digits. decoded is the pointer
// that was passed to the decoder. Values that decode themselves are left alone.
func Narrow(decoded any) { narrow(reflect.ValueOf(decoded)) }

func narrow(v reflect.Value) {
	if !mayHoldInterface(v.Kind()) || decodesItself(v.Type()) {
		return
	}
	switch v.Kind() {
	case reflect.Interface:
		if !v.IsNil() && v.CanSet() {
			v.Set(reflect.ValueOf(narrowed(v.Interface())))
		}
	case reflect.Pointer:
		narrow(v.Elem())
	case reflect.Struct:
		narrowFields(v)
	case reflect.Slice, reflect.Array:
		if !mayHoldInterface(v.Type().Elem().Kind()) {
			return
		}
		for i := range v.Len() {
			narrow(v.Index(i))
		}
	case reflect.Map:
		narrowMap(v)
	}
}

func mayHoldInterface(kind reflect.Kind) bool {
	switch kind {
	case reflect.Interface, reflect.Pointer, reflect.Struct, reflect.Slice, reflect.Array, reflect.Map:
		return true
	}
	return false
}

// decodesItself reports whether encoding/json calls a method to decode a value of type t.
func decodesItself(t reflect.Type) bool {
	if t.Name() != "" {
		t = reflect.PointerTo(t)
	}
	hasMethod := t.Implements(reflect.TypeFor[json.Unmarshaler]()) || t.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
	return t.Kind() == reflect.Pointer && hasMethod
}

func narrowFields(v reflect.Value) {
	for field, value := range v.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		promotes := field.Anonymous && name == "" && reflect.Indirect(value).Kind() == reflect.Struct
		switch {
		case !isDecoded(field):
		case promotes: // the decoder sets its fields directly, whatever methods it has
			narrowFields(reflect.Indirect(value))
		default:
			narrow(value)
		}
	}
}

func narrowMap(v reflect.Value) {
	if !v.CanSet() || !mayHoldInterface(v.Type().Elem().Kind()) {
		return
	}
	element := reflect.New(v.Type().Elem()).Elem() // the elements of a map cannot be changed in place
	for entries := v.MapRange(); entries.Next(); {
		element.SetIterValue(entries)
		narrow(element)
		v.SetMapIndex(entries.Key(), element)
	}
}

// narrowed is narrow for what the decoder stores in an interface value.
func narrowed(value any) any {
	switch value := value.(type) {
	case json.Number:
		if f, err := value.Float64(); err == nil && isSpelling(f, string(value)) {
			return f
		}
	case []any:
		for i, element := range value {
			value[i] = narrowed(element)
		}
	case map[string]any:
		for name, element := range value {
			value[name] = narrowed(element)
		}
	}
	return value
}

const (
	// exactDigits is how many decimal digits always survive a float64.
	exactDigits = 15
	// longestInteger is the most digits that encoding/json writes for a float64 without an exponent.
	longestInteger = 21
)

// isSpelling reports whether text stands for f, which was parsed from it, and not for a more precise number.
//
// An integer may be an ID, so it must be encoded as it was: with the same digits, and without an exponent, which a decoder of
// integers would reject. Any other number may be spelled differently, as 10.50 is, or be what %.16g or %.17g print for f.
func isSpelling(f float64, text string) bool {
	if len(text) <= exactDigits && !strings.ContainsAny(text, "eE") {
		return true
	}
	// f is the nearest float64, so the same digits cannot stand for another power of ten.
	digits := significantDigits(text)
	if isInteger := !strings.ContainsAny(text, ".eE"); isInteger {
		return len(strings.TrimPrefix(text, "-")) <= longestInteger && digits == shortestDigits(f)
	}
	return digits == shortestDigits(f) || digits == roundedDigits(f, 17) || digits == roundedDigits(f, 16)
}

// shortestDigits returns the significant digits that encoding/json writes for f.
func shortestDigits(f float64) string { return significantDigits(strconv.FormatFloat(f, 'e', -1, 64)) }

// roundedDigits returns the significant digits of f, rounded to n of them.
func roundedDigits(f float64, n int) string {
	return significantDigits(strconv.FormatFloat(f, 'e', n-1, 64))
}

// significantDigits returns the digits of a number without its exponent, and without leading and trailing zeros.
func significantDigits(number string) string {
	if exponent := strings.IndexAny(number, "eE"); exponent >= 0 {
		number = number[:exponent]
	}
	return strings.Trim(strings.Replace(number, ".", "", 1), "-0")
}
