package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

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
