package server

import (
	_ "embed" // for the OpenAPI description
	"net/http"
	"sync"

	"go.yaml.in/yaml/v3"

	"github.com/distributedcache/cache"
)

const openAPIPattern = "/api/openapi.json"

//go:embed openapi.yaml
var openAPISource []byte

// docNode is a JSON object of the OpenAPI document.
type docNode = map[string]any

// openAPIDocument returns openapi.yaml with the version filled in.
func openAPIDocument() (docNode, error) {
	var doc docNode
	if err := yaml.Unmarshal(openAPISource, &doc); err != nil {
		return nil, err
	}
	delete(doc, "x-shared")
	doc["info"].(docNode)["version"] = cache.ReadBuildInfo().Version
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
