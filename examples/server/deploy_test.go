package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// takes wants the server to accept a command line that a file of examples/deploy has.
func takes(t *testing.T, file string, args []string) config {
	t.Helper()
	cfg, err := parseConfig(args, func(string) (string, bool) { return "", false })
	if err != nil {
		t.Errorf("%s: %q: %v", file, args, err)
	}
	return cfg
}

func deployed(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../deploy/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestSystemdUnit(t *testing.T) {
	const name = "cache.service"
	_, rest, _ := strings.Cut(deployed(t, name), "\nExecStart=")
	line, _, found := strings.Cut(rest, "\n")
	if !found {
		t.Fatal("there is no ExecStart")
	}
	line = strings.Replace(line, " --config /etc/cache/config.yaml", "", 1) // which the operator writes
	cfg := takes(t, name, strings.Fields(line)[1:])
	if cfg.logDir != "" {
		t.Errorf("under systemd the log goes to stderr, not to %q", cfg.logDir)
	}
	if mounted := "\nRequiresMountsFor=" + cfg.dataDir + "\n"; !strings.Contains(deployed(t, name), mounted) {
		t.Errorf("without %q the server starts with an empty directory if its disk is missing", mounted)
	}
	if path, err := exec.LookPath("systemd-analyze"); err == nil {
		out, _ := exec.Command(path, "verify", "../deploy/"+name).CombinedOutput()
		for line := range strings.Lines(string(out)) { // it also complains of the program, which is not installed
			if strings.Contains(line, "Unknown") || strings.Contains(line, "Failed to parse") {
				t.Errorf("%s", line)
			}
		}
	}
}

func TestContainerfile(t *testing.T) {
	const name = "Containerfile"
	_, rest, _ := strings.Cut(deployed(t, name), "\nENTRYPOINT ")
	var args []string
	if err := json.Unmarshal([]byte(rest), &args); err != nil {
		t.Fatal(err)
	}
	takes(t, name, append(args[1:], "--auth=false"))
}
