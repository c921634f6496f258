// Package console serves the web console under /ui. Its HTML, styles and JavaScript modules are embedded
// without a build step, and use only the HTTP API.
//
// uPlot.iife.min.js and uPlot.min.css are unmodified copies from the npm package uplot 1.6.32. Its MIT
// license is in LICENSE.uPlot, from where the release archives take it.
package console

import (
	"bytes"
	"embed"
	"net/http"
	"path"
	"strings"
)

//go:embed *.html *.css *.js
var files embed.FS

// Serve answers a request for /ui or a file below it.
func Serve(w http.ResponseWriter, r *http.Request) {
	name := strings.Trim(strings.TrimPrefix(r.URL.Path, "/ui"), "/")
	if name == "" {
		name = "index.html"
	}
	text, err := files.ReadFile(name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	if r.URL.Path == "/ui" { // links are relative, since a proxy may have the console below a path
		text = bytes.ReplaceAll(text, []byte(`"../ui/`), []byte(`"ui/`))
	}
	types := map[string]string{".html": "text/html", ".css": "text/css", ".js": "text/javascript"}
	h := w.Header()
	h.Set("Content-Type", types[path.Ext(name)]+"; charset=utf-8")
	h.Set("Content-Security-Policy", "default-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("X-Content-Type-Options", "nosniff")
	_, _ = w.Write(text) // the browser has gone
}
