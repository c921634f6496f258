package cachectl

import (
	"strings"
	"testing"
	"unicode"
)

// Text that users have chosen stays in its cell, also if the output goes to a pager or a script.
func TestTablesEscapeControlCharacters(t *testing.T) {
	const hostile = `"a\u001b[2J\r\nforged\trow\u202e\u000c"`
	server := fakeServer(t, map[string]string{
		"/api/auth/roles":        `{"roles":[{"name":` + hostile + `,"rules":[{"primary_prefix":` + hostile + `,"allow":["read"]}]}]}`,
		"/api/cluster/eviction":  `{"rules":[{"prefix":` + hostile + `,"max_bytes":1000}]}`,
		"/api/monitoring/events": `{"events":[{"node":"n1","kind":"role","by":` + hostile + `,"message":` + hostile + `}]}`,
	})
	for _, command := range []string{"roles", "eviction", "events"} {
		out := cachectl(t, "--server", server, command).want(t, 0, "forged").out
		raw := strings.ContainsFunc(out, func(r rune) bool { return r != '\n' && !unicode.IsGraphic(r) })
		if raw || strings.Count(out, "\n") != 2 {
			t.Errorf("%s prints %q", command, out)
		}
	}
}
