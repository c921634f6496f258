package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestWhichFilesTouchARow(t *testing.T) {
	for _, c := range []struct {
		pkg, file string
		want      bool
	}{
		{"storage", "storage/store.go", true},
		{"storage", "storage/internal/records/testdata/golden", true},
		{"storage", "go.sum", true},
		{"storage", "storage/DESIGN.md", false},
		{"storage", "storagex/store.go", false},
		{".", "cache.go", true},
		{".", "storage/store.go", false},
	} {
		if got := (row{pkg: c.pkg}).touchedBy(c.file); got != c.want {
			t.Errorf("%s touches %s: %v", c.file, c.pkg, got)
		}
	}
}

func TestLateFixesKeepOnlyPassesOfUnchangedPackages(t *testing.T) {
	testkit.CITier(t)
	tree := checkout{root: t.TempDir()}
	git := func(args ...string) string {
		t.Helper()
		settings := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false"}
		printed, err := tree.output(t.Context(), nil, "git", append(settings, args...)...)
		if err != nil {
			t.Fatal(err)
		}
		return printed
	}
	create := func(pkg string) {
		t.Helper()
		if err := os.Mkdir(filepath.Join(tree.root, pkg), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(tree.root, pkg, "code.go"), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	commit := func(pkg string) string {
		t.Helper()
		create(pkg)
		git("add", ".")
		git("commit", "-m", pkg)
		return git("rev-parse", "--short", "HEAD")
	}
	git("init")
	before, first, fix := commit("old"), commit("kept"), commit("fixed")
	create("untracked")

	fixes, err := tree.loadLateFixes(t.Context(), first)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		pkg, passedOn string
		want          bool
	}{
		{"kept", first, true},
		{"fixed", first, false},
		{"fixed", fix, true},
		{"old", before, false},
		{"untracked", fix, false},
		{"kept", "", false},
	} {
		if got := fixes.keeps(row{pkg: c.pkg}, pass{Commit: c.passedOn}); got != c.want {
			t.Errorf("the pass of %s on %q is kept: %v", c.pkg, c.passedOn, got)
		}
	}
	if _, err := tree.loadLateFixes(t.Context(), "unknown"); err == nil {
		t.Error("an unknown commit is accepted")
	}
}
