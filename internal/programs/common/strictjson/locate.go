package strictjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"

	"github.com/distributedcache/cache"
)

// fault is an error at a position in the JSON.
type fault struct {
	offset  int
	path    string // such as .ops[2].value; it grows while the fault is returned to outer values
	message string
}

func faultf(offset int, format string, args ...any) *fault {
	return &fault{offset: offset, message: fmt.Sprintf(format, args...)}
}

func (f *fault) atField(name string) *fault {
	f.path = fmt.Sprintf(".%.100s%s", name, f.path)
	return f
}

func (f *fault) atIndex(i int) *fault {
	f.path = fmt.Sprintf("[%d]%s", i, f.path)
	return f
}

// in returns the error for a fault in data.
func (f *fault) in(data []byte) error {
	before := data[:min(max(f.offset, 0), len(data))]
	line := 1 + bytes.Count(before, []byte("\n"))
	column := 1 + utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
	message := f.message
	if f.path != "" {
		message = strings.TrimPrefix(f.path, ".") + ": " + message
	}
	return invalidf("%s (line %d, column %d)", message, line, column)
}

// locate finds out why the next value, which is valid JSON, does not decode into a t. encoding/json
// reports no position for unknown fields or for errors of UnmarshalJSON, so this decodes leaf by leaf.
func (r reader) locate(t reflect.Type) *fault {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	at, leaf := r.ahead(), reflect.New(t).Interface()
	_, custom := leaf.(json.Unmarshaler)
	switch {
	case !custom && t.Kind() == reflect.Struct && r.data[at] == '{':
		return r.locateField(t)
	case !custom && t.Kind() == reflect.Slice && r.data[at] == '[':
		_, _ = r.Token()
		for i := 0; r.More(); i++ {
			if f := r.locate(t.Elem()); f != nil {
				return f.atIndex(i)
			}
		}
		_, _ = r.Token()
		return nil
	}
	err := r.Decode(leaf)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return faultf(at, "expected %s, got %.100s", nameOfKind(wrong.Type.Kind()), wrong.Value)
	}
	if err != nil {
		return faultf(at, "%s", strings.TrimPrefix(err.Error(), cache.ErrInvalid.Error()+": "))
	}
	return nil
}

// locateField is locate for an object and a struct.
func (r reader) locateField(t reflect.Type) *fault {
	fields := map[string]reflect.Type{}
	for _, field := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
			fields[name] = field.Type
		} else if field.IsExported() && !field.Anonymous {
			fields[strings.ToLower(field.Name)] = field.Type
		}
	}
	for _, _ = r.Token(); r.More(); {
		at := r.ahead()
		token, _ := r.Token()
		name, _ := token.(string)
		if fields[name] == nil {
			return faultf(at, "unknown field %.100q", name)
		}
		if f := r.locate(fields[name]); f != nil {
			return f.atField(name)
		}
	}
	_, _ = r.Token()
	return nil
}

// nameOfKind returns the JSON type for a Go type.
func nameOfKind(k reflect.Kind) string {
	switch k {
	case reflect.String:
		return "a string"
	case reflect.Bool:
		return "true or false"
	case reflect.Slice:
		return "an array"
	case reflect.Struct, reflect.Map:
		return "an object"
	default:
		return "an integer"
	}
}
