package server

import (
	"encoding"
	"fmt"
	"maps"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/history"
	"github.com/distributedcache/cache/internal/programs/server/seeds"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// The committed file is valid by itself, and its last schemas match the Go types.
func TestOpenAPIFileIsComplete(t *testing.T) {
	const marker = "go test ./internal/programs/server -run TestOpenAPIFileIsComplete -update\n"
	written, _, _ := strings.Cut(string(openAPISource), marker)
	want := written + marker + generatedSchemaText(t)
	if testkit.Updating() {
		if err := os.WriteFile("openapi.yaml", []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(openAPISource) != want {
		t.Errorf("openapi.yaml is out of date; run %s", marker)
	}
	if strings.Contains(want, "<<:") {
		t.Error("openapi.yaml has a merge key, which YAML 1.2 parsers read as a field")
	}
	doc, err := openapi3.NewLoader().LoadFromData([]byte(want))
	if err == nil {
		err = doc.Validate(t.Context())
	}
	if err != nil {
		t.Error(err)
	}
}

// A generated client sends the declared default of each parameter that its caller omits. That must change nothing.
func TestOpenAPIDefaultsAreAccepted(t *testing.T) {
	doc, err := contract()
	if err != nil {
		t.Fatal(err)
	}
	a := newAPI(t, nil)
	a.want(200, a.do("PUT", "/api/kv/p/s", "v"))
	extra := map[string]string{"/api/kv": "&primary=p&secondary=s", "/api/watch": "&snapshot"}
	bodies := map[string]string{"/api/multiget": `{"keys": ["p:s"]}`}
	checked := 0
	for pattern, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			defaults := url.Values{}
			for _, p := range op.Parameters {
				if value := p.Value.Schema.Value.Default; value != nil {
					defaults.Set(p.Value.Name, fmt.Sprint(value))
				}
			}
			if len(defaults) > 0 {
				path := strings.NewReplacer("{primary}", "p", "{secondary}", "s").Replace(pattern)
				a.want(200, a.do(method, path+"?"+defaults.Encode()+extra[pattern], bodies[pattern]))
				checked++
			}
		}
	}
	if checked < 8 {
		t.Errorf("only %d operations have defaults", checked)
	}
}

// generatedSchemaText returns the generated schemas as entries of components.schemas.
func generatedSchemaText(t *testing.T) string {
	var text strings.Builder
	types := generatedSchemas()
	for _, name := range slices.Sorted(maps.Keys(types)) {
		var schema yaml.Node
		if err := schema.Encode(docNode{name: schemaOf(reflect.TypeOf(types[name]), types)}); err != nil {
			t.Fatal(err)
		}
		inlineLeaves(&schema)
		var entry strings.Builder
		encoder := yaml.NewEncoder(&entry)
		encoder.SetIndent(2)
		if err := encoder.Encode(&schema); err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(entry.String()) {
			text.WriteString("    " + line)
		}
	}
	return text.String()
}

// inlineLeaves puts each list or mapping of scalars on one line.
func inlineLeaves(n *yaml.Node) {
	n.Style = yaml.FlowStyle
	for _, child := range n.Content {
		if child.Kind != yaml.ScalarNode {
			n.Style = 0
			inlineLeaves(child)
		}
	}
}

// schemaOrReference refers to the schema of a named type, and spells out any other.
func schemaOrReference(t reflect.Type, named map[string]any) docNode {
	for name, value := range named {
		if reflect.TypeOf(value) == t {
			return docNode{"$ref": "#/components/schemas/" + name}
		}
	}
	return schemaOf(t, named)
}

// generatedSchemas returns the status types that openapi.yaml refers to by name. They mirror structs
// of the library, so their schemas are derived from those and cannot go out of date.
func generatedSchemas() map[string]any {
	return map[string]any{
		"Address": seeds.Address{}, "Alert": nodeAlert{}, "BackupInfo": cache.BackupInfo{}, "BuildInfo": cache.BuildInfo{},
		"ArchiveLineage": cache.ArchiveLineage{}, "ArchiveStatus": cache.ArchiveStatus{},
		"ClusterEvent": cache.ClusterEvent{}, "ClusterSettings": settingsJSON{}, "Comparison": comparisonJSON{},
		"Diagnosis": cache.Diagnosis{}, "DrainPlan": cache.DrainPlan{}, "EvictionRule": cache.EvictionRule{}, "EvictionStatus": cache.EvictionStatus{},
		"Health": cache.Health{}, "HotKey": nodeHotKey{},
		"NodeInfo": cache.NodeInfo{}, "NodeReport": reportJSON{}, "Plan": cache.Plan{}, "Progress": cache.Progress{},
		"Repairs": cache.Repairs{}, "Sample": history.Sample{}, "ShardInfo": cache.ShardInfo{}, "SlowOp": nodeSlowOp{},
		"ClusterSample": history.ClusterSample{}, "Stats": cache.Stats{}, "StopCheck": cache.StopCheck{}, "Work": workJSON{},
		"UpgradeStatus": cache.UpgradeStatus{}, "StandbyStatus": cache.StandbyStatus{}, "KnownStandby": cache.KnownStandby{},
		"TableInfo": cache.TableInfo{}, "Requirements": cache.Requirements{},
	}
}

// schemaOf returns the schema of what encoding/json writes for a type that is not recursive.
func schemaOf(t reflect.Type, named map[string]any) docNode {
	switch kind := t.Kind(); {
	case kind == reflect.Pointer:
		schema := schemaOf(t.Elem(), named)
		schema["nullable"] = true
		return schema
	case t == reflect.TypeFor[time.Time]():
		return docNode{"type": "string", "format": "date-time"}
	case kind == reflect.String, t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return docNode{"type": "string"}
	case kind == reflect.Bool:
		return docNode{"type": "boolean"}
	case kind == reflect.Float32, kind == reflect.Float64:
		return docNode{"type": "number"}
	case kind == reflect.Slice, kind == reflect.Array:
		return docNode{"type": "array", "nullable": true, "items": schemaOrReference(t.Elem(), named)}
	case kind == reflect.Map:
		return docNode{"type": "object", "nullable": true, "additionalProperties": schemaOrReference(t.Elem(), named)}
	case kind == reflect.Struct:
		return schemaOfStruct(t, named)
	}
	return docNode{"type": "integer", "format": "int64"}
}

func schemaOfStruct(t reflect.Type, named map[string]any) docNode {
	properties, required := docNode{}, []string{}
	for _, field := range reflect.VisibleFields(t) {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "" || name == "-" {
			continue
		}
		properties[name] = schemaOrReference(field.Type, named)
		if !strings.Contains(options, "omit") {
			required = append(required, name)
		}
	}
	if len(required) == 0 { // OpenAPI 3.0 forbids an empty list
		return docNode{"type": "object", "properties": properties}
	}
	return docNode{"type": "object", "properties": properties, "required": required}
}
