package loadgen

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestSize takes real time: the nodes are processes. The harness has the same changes with checkers.
func TestSize(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	dir, steps := t.TempDir(), "away,replace,grow,shrink,roll,crash,backup,restore"
	var stdout, stderr bytes.Buffer
	args := []string{"size", "--dir", dir, "--shards", "4", "--keys", "300", "--rate", "20", "--clients", "4", "--for", "100ms", "--steps", steps}
	if code := run(args, &stdout, &stderr); code != exitFine {
		t.Fatalf("exit code %d: %s\n%s", code, stderr.String(), stdout.String())
	}
	for step := range strings.SplitSeq(steps, ",") {
		if !strings.Contains(stdout.String(), "\n"+step+" ") {
			t.Errorf("no line for %s:\n%s", step, stdout.String())
		}
	}
	if !strings.Contains(stdout.String(), "all 300 items") {
		t.Errorf("the backup was not checked:\n%s", stdout.String())
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("it left %v behind: %v", left, err)
	}
}

func TestStepsThatCannotBe(t *testing.T) {
	for args, want := range map[string]string{
		"--steps shrink":              "keeps three",
		"--steps grow,shrink,shrink":  "keeps three",
		"--nodes 1 --steps roll":      "keeps three",
		"--nodes 2":                   "want 1, or 3",
		"--steps restore":             "after backup",
		"--steps backup,restore,grow": "comes last",
		"--steps dance":               `"dance"`,
		"--json a":                    "no --json",
	} {
		var stdout, stderr bytes.Buffer
		if code := run(strings.Fields("size "+args), &stdout, &stderr); code != exitUsage || !strings.Contains(stderr.String(), want) {
			t.Errorf("%s: exit code %d, %s", args, code, stderr.String())
		}
	}
}
