package cachectl

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// The files SET-* are exports of the same items by a release. Each imports to the items of SET-all.jsonl.
func TestReleasedExportsAreImported(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	files, err := filepath.Glob("testdata/released/*")
	if err != nil || len(files) == 0 {
		t.Fatalf("no released exports: %v", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			set, _, _ := strings.Cut(file, "-")
			want, err := os.ReadFile(set + "-all.jsonl")
			if err != nil {
				t.Fatal(err)
			}
			run := standalone(t)
			run("", "import", file).want(t, exitOK, "imported")
			if got := run("", "export"); got.code != exitOK || got.out != string(want) {
				t.Errorf("got %+v, want:\n%s", got, want)
			}
		})
	}
}

// An import gives collections new generations, so their contents are compared instead of a second export.
func TestReleasedCollectionsAreImported(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	server := servertest.Standalone(t, servertest.Binary(t, "server"), t.TempDir(), "--redis-port=0")
	cachectl(t, "--server", server.API(), "import", "testdata/collections-0.3.0.jsonl").want(t, exitOK, "imported 9 rows")
	cachectl(t, "--server", server.API(), "import", "testdata/streams-0.6.0.jsonl").want(t, exitOK, "imported 2 rows")
	redis := servertest.DialRedis(t, server.Redis())
	for _, step := range [][2]string{
		{"LRANGE list 0 -1", `["a" "b" "a"]`},
		{"SMEMBERS set", `["a" "b"]`},
		{"EXPIRETIME set", "3786912000"},
		{"ZRANGE zset 0 -1 WITHSCORES", `["a" "-inf" "b" "1.5"]`},
		{"SELECT 3", "+OK"},
		{"GET string", `"3"`},
		{"LLEN large", "120"},
		{"LINDEX large 66", fmt.Sprintf(`"element-%040d"`, 67)},
		{"SELECT 4", "+OK"},
		{"XRANGE stream - +", `[["1-1" ["a" "1" "b" "2"]] ["1-2" ["a" "3"]]]`},
		{"XADD empty 9-* a 1", `"9-10"`},
	} {
		if got := redis.Do(strings.Fields(step[0])...); got != step[1] {
			t.Errorf("%s: got %s, want %s", step[0], got, step[1])
		}
	}
}
