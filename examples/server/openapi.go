package main

import (
	_ "embed" // for the OpenAPI description
	"encoding"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/server/history"
	"github.com/distributedcache/cache/examples/server/seeds"
)

const openAPIPattern = "/api/openapi.json"

//go:embed openapi.yaml
var openAPISource []byte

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
		"UpgradeStatus": cache.UpgradeStatus{}, "StandbyStatus": cache.StandbyStatus{},
	}
}

// docNode is a JSON object of the OpenAPI document.
type docNode = map[string]any

// openAPIDocument returns openapi.yaml with the generated schemas and the version filled in.
func openAPIDocument() (docNode, error) {
	var doc docNode
	if err := yaml.Unmarshal(openAPISource, &doc); err != nil {
		return nil, err
	}
	delete(doc, "x-shared")
	doc["info"].(docNode)["version"] = cache.ReadBuildInfo().Version
	schemas := doc["components"].(docNode)["schemas"].(docNode)
	for name, value := range generatedSchemas() {
		schemas[name] = schemaOf(reflect.TypeOf(value))
	}
	return doc, nil
}

// serveOpenAPI returns the handler of GET /api/openapi.json. It builds the document on first use.
func serveOpenAPI() handlerFunc {
	document := sync.OnceValues(openAPIDocument)
	return func(w http.ResponseWriter, r *http.Request) error {
		if err := parseQuery(r).err; err != nil {
			return err
		}
		doc, err := document()
		if err == nil {
			writeJSON(w, http.StatusOK, doc)
		}
		return err
	}
}

// schemaOf returns the schema of what encoding/json writes for a type that is not recursive.
func schemaOf(t reflect.Type) docNode {
	switch kind := t.Kind(); {
	case kind == reflect.Pointer:
		schema := schemaOf(t.Elem())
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
		return docNode{"type": "array", "nullable": true, "items": schemaOf(t.Elem())}
	case kind == reflect.Map:
		return docNode{"type": "object", "nullable": true, "additionalProperties": schemaOf(t.Elem())}
	case kind == reflect.Struct:
		return schemaOfStruct(t)
	}
	return docNode{"type": "integer", "format": "int64"}
}

func schemaOfStruct(t reflect.Type) docNode {
	properties, required := docNode{}, []string{}
	for _, field := range reflect.VisibleFields(t) {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "" || name == "-" {
			continue
		}
		properties[name] = schemaOf(field.Type)
		if !strings.Contains(options, "omit") {
			required = append(required, name)
		}
	}
	if len(required) == 0 { // OpenAPI 3.0 forbids an empty list
		return docNode{"type": "object", "properties": properties}
	}
	return docNode{"type": "object", "properties": properties, "required": required}
}
