package server

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// surface is the set of routes, parameters, statuses, headers and typed fields in an OpenAPI document.
type surface map[string]bool

func surfaceOf(t *testing.T, document []byte) surface {
	t.Helper()
	doc, err := openapi3.NewLoader().LoadFromData(document)
	if err != nil {
		t.Fatal(err)
	}
	s := surface{}
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			route := method + " " + path
			for _, p := range slices.Concat(item.Parameters, op.Parameters) {
				s.addSchema(route+" "+p.Value.In+" "+p.Value.Name, p.Value.Schema)
			}
			if op.RequestBody != nil {
				s.addContent(route+" request", op.RequestBody.Value.Content)
			}
			for status, response := range op.Responses.Map() {
				s.addContent(route+" "+status, response.Value.Content)
				for name := range response.Value.Headers {
					s[route+" "+status+" header "+name] = true
				}
			}
		}
	}
	return s
}

func (s surface) addContent(at string, content openapi3.Content) {
	s[at] = true
	for kind, media := range content {
		s.addSchema(at+" "+kind+" ", media.Schema)
	}
}

func (s surface) addSchema(at string, ref *openapi3.SchemaRef) {
	if ref == nil {
		return
	}
	s[at] = true
	schema := ref.Value
	for _, kind := range schema.Type.Slice() {
		s[at+" is "+kind] = true
	}
	for _, value := range schema.Enum {
		s[fmt.Sprint(at, " = ", value)] = true
	}
	for name, field := range schema.Properties {
		s.addSchema(at+"."+name, field)
	}
	for _, part := range slices.Concat(schema.AllOf, schema.AnyOf, schema.OneOf) {
		s.addSchema(at, part)
	}
	s.addSchema(at+"[]", schema.Items)
	s.addSchema(at+".*", schema.AdditionalProperties.Schema)
}

func (s surface) missingFrom(other surface) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(entry string) bool { return other[entry] })
}

// The API still has all that each release described. Other tests check the server against its description.
func TestReleasedOpenAPI(t *testing.T) {
	doc, err := openAPIDocument()
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(doc)
	files, _ := filepath.Glob("testdata/openapi-*.json") // the pattern is valid
	if err != nil || len(files) == 0 {
		t.Fatalf("released documents %q: %v", files, err)
	}
	current := surfaceOf(t, text)
	for _, file := range files {
		released, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, entry := range surfaceOf(t, released).missingFrom(current) {
			t.Errorf("%s: %s is gone", file, entry)
		}
	}
	renamed := strings.ReplaceAll(string(text), `"lag_ns"`, `"lag"`)
	if len(current.missingFrom(surfaceOf(t, []byte(renamed)))) == 0 {
		t.Error("a renamed field goes unnoticed")
	}
}
