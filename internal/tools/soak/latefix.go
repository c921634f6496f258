package main

import (
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
)

// lateFixes lets a release keep the passes that it has collected since a commit. A fix then repeats only the rows that
// use the code that it touches.
type lateFixes struct {
	changed  map[string][]string   // the files that have changed, by the full hash of each commit whose passes can count
	imported map[string]packageSet // by the package of a row
}

// loadLateFixes reads what has changed since each commit from first to HEAD, including uncommitted changes.
func (c checkout) loadLateFixes(ctx context.Context, first string, rows []row) (*lateFixes, error) {
	if _, err := c.output(ctx, nil, "git", "merge-base", "--is-ancestor", first, "HEAD"); err != nil {
		return nil, fmt.Errorf("-since: %s is not in the history of this checkout: %w", first, err)
	}
	commits, err := c.output(ctx, nil, "git", "rev-list", "HEAD", "--not", first+"^@")
	if err != nil {
		return nil, err
	}
	untracked, err := c.files(ctx, "ls-files", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	imported, err := importsOfRows(os.DirFS(c.root), rows)
	if err != nil {
		return nil, err
	}
	fixes := &lateFixes{changed: map[string][]string{}, imported: imported}
	for _, commit := range strings.Fields(commits) {
		changed, err := c.files(ctx, "diff", "--name-only", "--no-renames", commit)
		if err != nil {
			return nil, err
		}
		fixes.changed[commit] = append(changed, untracked...)
	}
	return fixes, nil
}

// keeps reports whether a pass of a row on earlier code still counts.
func (f *lateFixes) keeps(r row, p pass) bool {
	for commit, changed := range f.changed {
		if p.Commit != "" && strings.HasPrefix(commit, p.Commit) {
			return !slices.ContainsFunc(changed, func(file string) bool { return r.touchedBy(file, f.imported[r.pkg]) })
		}
	}
	return false
}

// touchedBy reports whether a change of a file can affect a row whose test program imports the given packages.
func (r row) touchedBy(file string, imported packageSet) bool {
	dir := path.Dir(file)
	switch {
	case isDocument(file):
		return false
	case file == "go.mod", file == "go.sum", r.kind == ciStage: // a stage may compile anything
		return true
	case dir == r.pkg, strings.HasPrefix(file, r.pkg+"/"), strings.HasPrefix(file, path.Join(r.pkg, "testdata")+"/"):
		return true
	case strings.HasSuffix(file, "_test.go"):
		return false
	case r.buildsPrograms(imported) && !strings.HasPrefix(file, "internal/test/"):
		return true
	case dir == ".": // its other files, such as the Makefile, are not part of the package
		return imported[dir] && strings.HasSuffix(file, ".go")
	}
	return imported[dir]
}

// buildsPrograms reports whether the row's tests build servers or packages. Imports do not show what those consist of.
func (r row) buildsPrograms(imported packageSet) bool {
	return imported["internal/test/servertest"] || r.pkg == "internal/tools/dist"
}
