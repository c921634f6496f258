package cachectl

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestTablesShowKeysUnescaped(t *testing.T) {
	const key = `"key": "user%3A1001:first%20name"`
	server := fakeServer(t, map[string]string{
		"/api/monitoring/hotkeys": `{"hotkeys": [{` + key + `}]}`,
		"/api/monitoring/slow":    `{"slow": [{` + key + `}]}`,
		"/api/cluster/reports":    `{"reports": [{"hot_total": 1, "hotkeys": [{` + key + `}]}]}`,
		"/api/scan":               `{"items": [{` + key + `, "version": 1}]}`,
	})
	for _, command := range []string{"hot", "slow", "big", "scan", "top --rounds 1"} {
		cachectl(t, append(strings.Fields(command), "--server", server)...).want(t, exitOK, "user:1001  'first name'")
	}
	for _, command := range []string{"hot", "slow", "big"} {
		cachectl(t, command, "--json", "--server", server).want(t, exitOK, key).want(t, exitOK, `"primary": "user:1001"`).want(t, exitOK, `"secondary": "first name"`)
	}
}

func TestHintsForMissingKeys(t *testing.T) {
	server := listening(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/healthz" {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"error": {"code": "not_found", "message": "not found"}}`)
	})
	for typed, want := range map[string]string{
		"user%3A1001:profile":  "  cachectl get user:1001 profile\ncachectl: ",
		"user%3A1001 profile":  "  cachectl get user:1001 profile\ncachectl: ",
		"user:1001:profile":    "  cachectl get user:1001 profile\n  cachectl get user 1001:profile\ncachectl: ",
		"a:-b%20c":             "  cachectl get a %bytes:-b%20c\ncachectl: ",
		"user:1001 discount5%": "cachectl: cache: get user:1001 discount5%: not found\n",
	} {
		got := cachectl(t, append([]string{"--server", server, "get"}, strings.Fields(typed)...)...).want(t, exitNo, want)
		if strings.Contains(got.errors, "Did you mean") != strings.Contains(want, "  cachectl") {
			t.Errorf("%s: %s", typed, got.errors)
		}
	}
}
