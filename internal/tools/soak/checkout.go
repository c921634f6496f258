package main

import (
	"context"
	"fmt"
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

func openCheckout(ctx context.Context) (checkout, error) {
	root, err := checkout{root: "."}.output(ctx, nil, "git", "rev-parse", "--show-toplevel")
	return checkout{root: root}, err
}

// statePath returns a path in the ignored directory that has the programs of releases and the output of failures.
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
