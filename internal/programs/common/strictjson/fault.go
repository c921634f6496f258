package strictjson

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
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

// syntaxFault explains an error of the decoder.
func (c *checker) syntaxFault(err error) *fault {
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok || errors.Is(err, io.ErrUnexpectedEOF) {
		return faultf(len(c.data), "unexpected end of JSON")
	}
	at := int(syntax.ByteOffset)
	if errors.Is(err, jsontext.ErrDuplicateName) {
		return faultf(at, "duplicate field %.100q", syntax.JSONPointer.LastToken())
	}
	// encoding/json accepts invalid Unicode, so it finds no error at that offset. It also has the clearer messages.
	other, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(c.data, new(struct{})))
	if !ok || int(other.Offset) > at+len(`\ud800\ud800`) {
		return faultf(at, "invalid Unicode; send binary values as base64")
	}
	return faultf(int(other.Offset)-1, "%v", other)
}

// semanticFault explains why valid JSON does not fit its type.
func semanticFault(err *jsonv2.SemanticError) *fault {
	at, path := int(err.ByteOffset), err.JSONPointer
	var f *fault
	switch {
	case err.Err == jsonv2.ErrUnknownName:
		f, path = faultf(at, "unknown field %.100q", path.LastToken()), path.Parent()
	case errors.Is(err.Err, cache.ErrInvalid), errors.Is(err.Err, cache.ErrTooLarge):
		f = faultf(at, "%s", strings.TrimPrefix(err.Err.Error(), cache.ErrInvalid.Error()+": "))
	case err.Err != nil && err.JSONKind != '0':
		f = faultf(at, "%v", err.Err)
	default:
		f = faultf(at, "expected %s, got %.100s", nameOfKind(err.GoType.Kind()), describeValue(err))
	}
	for _, token := range slices.Backward(slices.Collect(path.Tokens())) {
		if i, notIndex := strconv.Atoi(token); notIndex == nil {
			f.atIndex(i)
		} else {
			f.atField(token)
		}
	}
	return f
}

// describeValue returns the JSON type of the value that did not fit, and the value of a number that is out of range.
func describeValue(err *jsonv2.SemanticError) string {
	names := map[jsontext.Kind]string{'"': "string", '0': "number", 't': "bool", 'f': "bool", '{': "object", '[': "array"}
	if err.Err != nil {
		return names[err.JSONKind] + " " + string(err.JSONValue)
	}
	return names[err.JSONKind]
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
