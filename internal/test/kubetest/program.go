package kubetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// Program returns the path of a program that .ci/deploy-tools installs. If it is missing, the test fails in CI and is
// skipped elsewhere.
func Program(t *testing.T, name string) string {
	t.Helper()
	module, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		t.Fatal(err)
	}
	program, err := exec.LookPath(filepath.Join(filepath.Dir(strings.TrimSpace(string(module))), "bin", name))
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatalf("%s is missing; run .ci/deploy-tools: %v", name, err)
	} else if err != nil {
		testkit.Missing(t, "%s is missing; run .ci/deploy-tools: %v", name, err)
	}
	return program
}

// process is a program that runs until it is killed or the test ends.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
}

// logTail is how many bytes of a program's log a failed test shows.
const logTail = 2000

func spawn(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &process{cmd: cmd, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // the log has the reason
		close(p.exited)
	}()
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			t.Logf("end of the log of %s:\n%s", filepath.Base(cmd.Path), log.String()[max(0, log.Len()-logTail):])
		}
	})
	return p
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have exited
	<-p.exited
}
