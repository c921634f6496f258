package main

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
)

// lateFixes lets a release keep the passes that it has collected since a commit. A fix then repeats only the rows of the
// packages that it touches. The maintainer chooses this, because a fix can also break the packages that import its own.
// It maps the full hash of each commit whose passes can count to the files that have changed since then.
type lateFixes map[string][]string

// loadLateFixes reads what has changed since each commit from first to HEAD, including uncommitted changes.
func (c checkout) loadLateFixes(ctx context.Context, first string) (lateFixes, error) {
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
	fixes := lateFixes{}
	for _, commit := range strings.Fields(commits) {
		changed, err := c.files(ctx, "diff", "--name-only", "--no-renames", commit)
		if err != nil {
			return nil, err
		}
		fixes[commit] = append(changed, untracked...)
	}
	return fixes, nil
}

// keeps reports whether a pass of a row on earlier code still counts.
func (f lateFixes) keeps(r row, p pass) bool {
	for commit, changed := range f {
		if p.Commit != "" && strings.HasPrefix(commit, p.Commit) {
			return !slices.ContainsFunc(changed, r.touchedBy)
		}
	}
	return false
}

// touchedBy reports whether a file is code in the row's package or in a folder below it. A change of the dependencies touches
// every row.
func (r row) touchedBy(file string) bool {
	switch {
	case isDocument(file):
		return false
	case file == "go.mod", file == "go.sum":
		return true
	}
	return path.Dir(file) == r.pkg || strings.HasPrefix(file, r.pkg+"/")
}
