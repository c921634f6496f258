package cachectl

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

func TestDeleteRange(t *testing.T) {
	const old, denied = `{"error": {"code": "invalid", "message": "unknown parameter"}}`, `{"error": {"code": "permission_denied", "message": "denied"}}`
	for _, tc := range []struct {
		args      string
		status    int
		dryRun    string // the response to a dry run
		code      int
		want      string
		deletions int32
	}{
		{"--range --dry-run", 200, `{"count": 300}`, exitOK, "would delete 300 keys of primary u:1\n", 0},
		{"--range --dry-run", 200, `{"count": 9, "count_truncated": true}`, exitOK, "would delete at least 9 keys", 0},
		{"--range --dry-run --json", 200, `{"count": 0}`, exitOK, "\"dry_run\": true,\n  \"count\": 0", 0},
		{"--range --dry-run", 400, old, exitOK, "would delete 1 key of", 0},
		{"--range --dry-run", 403, denied, exitFailed, "denied", 0},
		{"--range --prefix x", 200, `{"count": 2}`, exitOK, "deleted 2 keys of primary u:1 with prefix x\n", 1},
		{"--range", 400, old, exitOK, "deleted 1 key of", 1},
		{"--range", 403, denied, exitOK, "deleted all keys of primary u:1\n", 1},
		{"--dry-run", 200, "", exitUsage, "require --range", 0},
	} {
		var deletions atomic.Int32
		server := listening(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Has("dry_run") {
				http.Error(w, tc.dryRun, tc.status)
				return
			}
			if r.Method == http.MethodDelete {
				deletions.Add(1)
			}
			fmt.Fprint(w, `{"ok": true, "items": [{"key": "u%3A1:x", "version": 1}]}`)
		})
		cachectl(t, append([]string{"del", "u:1", "--server", server}, strings.Fields(tc.args)...)...).want(t, tc.code, tc.want)
		if deletions.Load() != tc.deletions {
			t.Errorf("%+v: %d deletions", tc, deletions.Load())
		}
	}
}
