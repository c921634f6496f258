package cachectl

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// Both servers have the default limits. The stream has 110 MB, which is more than a transaction, a reply or a script may take.
func TestStreamOfAMillionEntries(t *testing.T) {
	testkit.RowOnly(t)
	source, onSource := redisServer(t)
	target, onTarget := redisServer(t)
	want := func(do func(string, ...any) string, reply, command string, args ...any) {
		t.Helper()
		began := time.Now()
		got := do(command, args...)
		if t.Logf("%s %v took %v", command, args, time.Since(began)); got != reply {
			t.Fatalf("got %.200s, want %s", got, reply)
		}
	}
	for range 100 {
		onSource("EVAL", `for i = 1, 10000 do redis.call("XADD", "log", "1-*", "line", string.rep("x", 88)) end`, 0)
	}
	want(onSource, "1000000", "XLEN", "log")

	began, file := time.Now(), filepath.Join(t.TempDir(), "export.jsonl")
	if err := os.WriteFile(file, []byte(source("", "export").want(t, exitOK, "exported").out), 0o600); err != nil {
		t.Fatal(err)
	}
	target("", "import", file).want(t, exitOK, "imported")
	t.Logf("the export and the import took %v", time.Since(began))
	const count = `local page = redis.call("XRANGE", "log", "1-" .. ARGV[1], "+", "COUNT", 10000)
		for i, entry in ipairs(page) do assert(entry[1] == "1-" .. ARGV[1] + i - 1 and #entry[2][2] == 88) end
		return #page`
	for first := 0; first < 1_000_000; first += 10_000 {
		if got := onTarget("EVAL_RO", count, 0, first); got != "10000" {
			t.Fatalf("the copy has %s entries from %d on", got, first)
		}
	}
	want(onTarget, "1", "DEL", "log")
	want(onTarget, "[]", "KEYS", "*")

	want(onSource, "9984", "XTRIM", "log", "MAXLEN", "~", 1000) // the pages of 32 entries that fit into 10,000
	want(onSource, "1-1000000", "XADD", "log", "MAXLEN", 300_000, "1-*", "line", "last")
	want(onSource, "300000", "XLEN", "log")
	want(onSource, "99999", "XTRIM", "log", "MINID", "1-800000")
	want(onSource, "200000", "XTRIM", "log", "MAXLEN", 1)
	want(onSource, "[[1-1000000 [line last]]]", "XRANGE", "log", "-", "+")
	want(onSource, "1", "DEL", "log")
}
