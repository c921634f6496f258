//go:build unix

package manual

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// unignoredFiles returns the files under dir that "git add" would stage.
func unignoredFiles(dir string) ([]string, error) {
	repository, err := os.MkdirTemp("", "manual-git-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(repository)
	if out, err := exec.Command("git", "init", "--bare", repository).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("git init: %w: %s", err, out)
	}
	out, err := exec.Command("git", "-C", dir, "--git-dir", repository, "--work-tree", ".",
		"ls-files", "-z", "--others", "--exclude-per-directory=.gitignore").Output()
	if err != nil {
		return nil, fmt.Errorf("git ls-files: %w", err)
	}
	return strings.Split(string(out), "\x00"), nil
}

// checkLeftovers fails if the commands left files that a reader could commit by accident, such as keys and tokens.
func checkLeftovers(dir string, sources []string) error {
	files, err := unignoredFiles(dir)
	if err != nil {
		return err
	}
	var leftovers []string
	for _, file := range files {
		if !slices.Contains(sources, file) {
			top, _, _ := strings.Cut(file, "/")
			leftovers = append(leftovers, top)
		}
	}
	if len(leftovers) > 0 {
		return fmt.Errorf("the commands create files that .gitignore does not cover, in %q", slices.Compact(leftovers))
	}
	return nil
}

func TestLeftoversAreDetected(t *testing.T) {
	testkit.CITier(t)
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(".gitignore", "/*.key\n")
	sources, err := unignoredFiles(dir)
	if err != nil {
		t.Fatal(err)
	}
	write("master.key", "")
	write("admin.token", "")
	if err := checkLeftovers(dir, sources); err == nil || !strings.HasSuffix(err.Error(), `["admin.token"]`) {
		t.Errorf("got %v, want only admin.token", err)
	}
}
