package cachectl

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestCompletionCandidates(t *testing.T) {
	for line, want := range map[string]string{
		"can":                                  "can-stop",
		"drain --d":                            "--dry-run",
		"--server 127.0.0.1:8080 drain --d":    "--dry-run",
		"--server=backup drain --d":            "--dry-run",
		"--token-file backup --json drain --d": "--dry-run",
		"completion f":                         "fish",
		"help undr":                            "undrain",
	} {
		got := cachectl(t, append([]string{"__completeNoDesc"}, strings.Fields(line)...)...)
		if candidates, _, _ := strings.Cut(got.out, "\n:"); candidates != want || got.code != exitOK {
			t.Errorf("%s completes to %+v, want %s", line, got, want)
		}
	}
}

// The shells can parse the scripts, and the one for bash works without the bash-completion package.
func TestCompletionScripts(t *testing.T) {
	testkit.CITier(t)
	cachectl(t, "completion", "powershell").want(t, exitOK, "__complete")
	for _, shell := range []string{"bash", "zsh", "fish"} {
		got := cachectl(t, "completion", shell).want(t, exitOK, "__complete")
		if path, err := exec.LookPath(shell); err == nil {
			cmd := exec.CommandContext(t.Context(), path, "-n")
			cmd.Stdin = strings.NewReader(got.out)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%s: %v: %s", shell, err, out)
			}
		}
	}
	const request = "__complete --server node1:8080 drain --d"
	script := cachectl(t, "completion", "bash").out + `
cachectl() { [ "$*" = "` + request + `" ] && printf %s "$candidates"; }
candidates=$1 COMP_LINE="cachectl --server node1:8080 drain --d"; COMP_POINT=${#COMP_LINE}
__start_cachectl; echo "${COMPREPLY[@]}"`
	out, err := exec.CommandContext(t.Context(), "bash", "-c", script, "bash", cachectl(t, strings.Fields(request)...).out).Output()
	if err != nil || string(out) != "--dry-run\n" {
		t.Errorf("bash completes drain --d to %q, %v", out, err)
	}
}
