package cachectl

import (
	"strings"
	"testing"
)

func TestCountAndLs(t *testing.T) {
	server := fakeServer(t, map[string]string{
		"/api/count":     `{"count": 42}`,
		"/api/primaries": `{"primaries": [{"key": "a%20b:"}, {"key": "user%3A1:"}], "next_cursor": ""}`,
	})
	run := func(args string) result {
		return cachectl(t, append([]string{"--server", server}, strings.Fields(args)...)...)
	}
	for args, want := range map[string]string{"count": "42\n", "count user:1 --prefix x": "42\n", "ls": "'a b'\nuser:1\n", "ls a -n 1": "'a b'\n"} {
		if got := run(args).want(t, exitOK, ""); got.out != want {
			t.Errorf("%s printed %q, want %q", args, got.out, want)
		}
	}
	run("ls -n 1").want(t, exitOK, "--limit 0")
	run("ls --json").want(t, exitOK, `"primary": "user:1"`)
	run("count --json").want(t, exitOK, `"count": 42`)
	run("ls a --prefix b").want(t, exitUsage, "either")
	cachectl(t, "count", "").want(t, exitUsage, "empty")
}
