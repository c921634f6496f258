//go:build unix

package endtoend

import (
	"os"
	"os/exec"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// need runs a command that probes for a tool. If that fails, the test fails in CI and is skipped elsewhere.
func need(t *testing.T, name string, args ...string) {
	t.Helper()
	err := exec.Command(name, args...).Run()
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatalf("%s %q: %v; run .ci/redis-tools", name, args, err)
	} else if err != nil {
		testkit.Missing(t, "%s %q: %v; run .ci/redis-tools", name, args, err)
	}
}

// run returns the output of a command that must succeed.
func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
