package cachectl

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestCompareNamesItsFindings(t *testing.T) {
	const skipped = `{"skipped": [{"shard": 2, "node": "n3", "reason": "down"}, {"shard": 5, "node": "n3", "reason": "down"}]}`
	for want, answer := range map[string]string{
		`shard 4, ann eur: differs from the majority on n2`: `{"differences": [{"shard": 4, "key": "ann:eur", "outvoted": true, "nodes": ["n2"]}]}`,
		"the catalog, key hidden: no majority among n1, n2": `{"differences": [{"shard": -1, "key": "", "nodes": ["n1", "n2"]}]}`,
		"not all replicas were compared":                    skipped,
		"skipped shard 2 and 1 more on n3: down":            skipped,
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, answer)
		}))
		cachectl(t, "compare", "--server", server.URL).want(t, exitNo, want)
		server.Close()
	}
}
