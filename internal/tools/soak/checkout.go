package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// checkout is the working tree whose tests run.
type checkout struct {
	root string
}

// revision identifies the state of a checkout.
type revision struct {
	commit string
	code   string // a hash of all files that are neither ignored nor documents, including uncommitted changes
}

func openCheckout(ctx context.Context) (checkout, error) {
	root, err := checkout{root: "."}.output(ctx, nil, "git", "rev-parse", "--show-toplevel")
	return checkout{root: root}, err
}

// statePath returns a path in the ignored directory that has the results, the programs and the output of failures.
func (c checkout) statePath(elements ...string) string {
	return filepath.Join(c.root, ".soak", filepath.Join(elements...))
}

// command returns a command with the settings of .ci/run, so that both share Go's build cache. Later variables win.
func (c checkout) command(ctx context.Context, env []string, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = c.root
	shared := []string{
		"GOFLAGS=" + os.Getenv("GOFLAGS") + " -trimpath",
		"CGO_ENABLED=0",
		"GOGC=400",
		"GOMEMLIMIT=6GiB", // with that GOGC, a test that opens many stores would exhaust the machine
		"PATH=" + os.Getenv("PATH") + string(filepath.ListSeparator) + filepath.Join(c.root, "bin"),
	}
	cmd.Env = slices.Concat(os.Environ(), shared, env)
	endWithChildren(cmd)
	return cmd
}

// output runs a command and returns what it printed.
func (c checkout) output(ctx context.Context, env []string, name string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := c.command(ctx, env, name, args...)
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(string(stdout)), nil
}

// files returns the file names that a command of Git prints.
func (c checkout) files(ctx context.Context, command string, args ...string) ([]string, error) {
	listed, err := c.output(ctx, nil, "git", append([]string{command, "-z"}, args...)...)
	return strings.FieldsFunc(listed, func(r rune) bool { return r == 0 }), err
}

func (c checkout) revision(ctx context.Context) (revision, error) {
	commit, err := c.output(ctx, nil, "git", "rev-parse", "--short", "HEAD")
	if err != nil {
		return revision{}, err
	}
	names, err := c.files(ctx, "ls-files", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return revision{}, err
	}
	code, err := hashCode(os.DirFS(c.root), names)
	return revision{commit: commit, code: code}, err
}

// hashCode hashes the names and contents of those files that are not documents.
func hashCode(tree fs.FS, names []string) (string, error) {
	hash := sha256.New()
	for _, name := range slices.Sorted(slices.Values(names)) {
		if isDocument(name) {
			continue
		}
		info, err := fs.Lstat(tree, name)
		if errors.Is(err, fs.ErrNotExist) { // deleted, but not committed yet
			continue
		}
		var content []byte
		if err == nil && info.Mode().IsRegular() {
			content, err = fs.ReadFile(tree, name)
		}
		if err != nil {
			return "", err
		}
		fmt.Fprintf(hash, "%q %x\n", name, sha256.Sum256(content))
	}
	return hex.EncodeToString(hash.Sum(nil)[:8]), nil
}

func isDocument(name string) bool {
	if strings.Contains(name, "testdata/") {
		return false
	}
	return strings.HasSuffix(name, ".md") || strings.HasPrefix(name, "docs/")
}
