package cachectl

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestConsistentExportFailsUnlessComplete(t *testing.T) {
	const page = `{"items":[{"key":"a:","value":"MQ==","version":1}]}` + "\n"
	for _, c := range []struct {
		status int
		body   string
		want   string
	}{
		{200, page, "ended early"},
		{200, page + `{"items":[`, "incomplete: 1 row written"},
		{200, page + `{"error":{"code":"unavailable","message":"a node stopped"}}`, "a node stopped"},
		{429, `{"error":{"code":"overloaded","message":"too many concurrent exports"}}`, "too many"},
		{404, `{"error":{"code":"no_route","message":"no such route"}}`, "newer than 0.2.0"},
	} {
		mux := http.NewServeMux()
		mux.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprint(w, "{}") })
		mux.HandleFunc("/api/export", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(c.status)
			_, _ = fmt.Fprint(w, c.body)
		})
		server := httptest.NewServer(mux)
		t.Cleanup(server.Close)
		cachectl(t, "--server", server.URL, "export").want(t, exitFailed, c.want).want(t, exitFailed, "--consistent=false")
	}
}
