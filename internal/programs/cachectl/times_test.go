package cachectl

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
)

func TestEventTimeIsARestoreTarget(t *testing.T) {
	server := listening(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"events": [{"at": "2027-01-31T17:30:00.9+08:00", "node": "n1", "kind": "delete_range"}]}`)
	})
	_, row, _ := strings.Cut(cachectl(t, "events", "--server", server).want(t, exitOK, "delete_range").out, "\n")
	shown, _, _ := strings.Cut(row, "  ")
	for _, text := range []string{shown, "2027-01-31 17:30:00 +0800", "2027-01-31 09:30:00 UTC"} {
		if at, _, err := cache.ParseRestoreTarget(text); err != nil || !at.Equal(time.Date(2027, 1, 31, 9, 30, 0, 0, time.UTC)) {
			t.Errorf("%q: %v, %v", text, at, err)
		}
	}
}
