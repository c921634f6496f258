package main

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestWhichFilesTouchARow(t *testing.T) {
	importing := func(dir string) *fstest.MapFile {
		return &fstest.MapFile{Data: fmt.Appendf(nil, "package p\nimport (\"fmt\"; %q)", path.Join(modulePath, dir))}
	}
	tree := fstest.MapFS{
		"cache.go":                 importing("storage"),
		"storage/store.go":         importing("base"),
		"storage/store_windows.go": importing("errno"),
		"storage/store_test.go":    importing("testkit"),
		"api/api_test.go":          importing("."),
		"sites/sites_test.go":      importing("internal/test/servertest"),
	}
	for _, c := range []struct {
		pkg, file string
		want      bool
	}{
		{"storage", "storage/store.go", true},
		{"storage", "storage/internal/records/testdata/golden", true},
		{"storage", "go.sum", true},
		{"storage", "storage/DESIGN.md", false},
		{"storage", "storagex/store.go", false},
		{"storage", "testkit/rand.go", true},
		{"storage", "cache.go", false},
		{".", "cache.go", true},
		{".", "testdata/golden", true},
		{".", "storage/store.go", true},
		{"api", "cache.go", true},
		{"api", "base/key.go", true},
		{"api", "base/embedded.yaml", true},
		{"api", "errno/errno.go", true},
		{"api", "testkit/rand.go", false},
		{"api", "storage/store_test.go", false},
		{"api", "storage/testdata/golden", false},
		{"api", "Makefile", false},
		{"api", "internal/programs/server/main.go", false},
		{"sites", "internal/programs/server/main.go", true},
		{"sites", "examples/deploy/chart/values.yaml", true},
		{"sites", "internal/programs/server/main_test.go", false},
		{"sites", "internal/test/harness/node.go", false},
		{"sites", "internal/test/servertest/binary.go", true},
	} {
		r := row{pkg: c.pkg}
		imported, err := importsOfRows(tree, []row{r})
		if err != nil {
			t.Fatal(err)
		}
		if got := r.touchedBy(c.file, imported[c.pkg]); got != c.want {
			t.Errorf("%s touches %s: %v", c.file, c.pkg, got)
		}
	}
	tree["base/key.go"] = &fstest.MapFile{Data: []byte("not Go")}
	if _, err := importsOfRows(tree, []row{{pkg: "api"}}); err == nil {
		t.Error("a file whose imports cannot be read is accepted")
	}
}

func TestAFixRepeatsTheRowsThatUseIt(t *testing.T) {
	rows := allRows()
	imported, err := importsOfRows(os.DirFS(root), rows)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		file, row string
		want      bool
	}{
		{"replication/tx.go", "campaign/bank", true},
		{"replication/tx.go", "campaign/sites/nodes", true},
		{"replication/tx.go", "campaign/redis/three", true},
		{"replication/tx.go", "compare/http/3", true},
		{"replication/tx.go", "slow/dist", true},
		{"replication/tx.go", "check/linux-arm64", true},
		{"replication/tx.go", "race/internal/errno", false},
		{"internal/programs/cachectl/main.go", "upgrade/0.5.0/sites", true},
		{"internal/programs/cachectl/main.go", "campaign/interleavings", false},
	} {
		r := rows[slices.IndexFunc(rows, func(r row) bool { return r.name == c.row })]
		if got := r.touchedBy(c.file, imported[r.pkg]); got != c.want {
			t.Errorf("%s touches %s: %v", c.file, c.row, got)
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
		source := "package " + pkg
		if pkg == "importer" {
			source += `; import "` + modulePath + `/fixed"`
		}
		if err := os.WriteFile(filepath.Join(tree.root, pkg, "code.go"), []byte(source), 0o644); err != nil {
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
	before, first, fix := commit("importer"), commit("kept"), commit("fixed")
	create("untracked")

	fixes, err := tree.loadLateFixes(t.Context(), first, []row{{pkg: "importer"}})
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
		{"importer", first, false},
		{"importer", fix, true},
		{"unchanged", before, false},
		{"untracked", fix, false},
		{"kept", "", false},
	} {
		if got := fixes.keeps(row{pkg: c.pkg}, pass{Commit: c.passedOn}); got != c.want {
			t.Errorf("the pass of %s on %q is kept: %v", c.pkg, c.passedOn, got)
		}
	}
	if _, err := tree.loadLateFixes(t.Context(), "unknown", nil); err == nil {
		t.Error("an unknown commit is accepted")
	}
}
