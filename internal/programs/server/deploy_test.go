package server

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/servertest"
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
	text, err := os.ReadFile("../../../examples/deploy/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// documentedArchive is the archive URL in examples/deploy/README.md.
const documentedArchive = "s3://bank/prod"

// archiveEnv returns the documented archive.env with another URL, and with an endpoint on loopback.
func archiveEnv(t *testing.T, url string) string {
	t.Helper()
	text := codeBlocks(t, "../../../examples/deploy/README.md", "ini")[0]
	return strings.NewReplacer(documentedArchive, url, "https://s3.example.com", "http://127.0.0.1:1").Replace(text)
}

// spawnWith starts a server with additional environment variables, given as NAME=value.
func (s *servers) spawnWith(env, args []string) *servertest.Process {
	s.t.Helper()
	return servertest.Start(s.t, "env", s.Dir, slices.Concat(env, []string{s.Binary}, args)...)
}

func TestArchiveEnvFile(t *testing.T) {
	env := map[string]string{}
	for line := range strings.FieldsSeq(archiveEnv(t, documentedArchive)) {
		name, value, _ := strings.Cut(line, "=")
		env[name] = value
	}
	cfg, err := parseConfig(nil, func(name string) (string, bool) { return env[name], env[name] != "" })
	if err != nil || cfg.archive.url != documentedArchive || cfg.archive.s3.Endpoint != "http://127.0.0.1:1" {
		t.Errorf("%+v: %v", cfg.archive, err)
	}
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
		out, _ := exec.Command(path, "verify", "../../../examples/deploy/"+name).CombinedOutput()
		for line := range strings.Lines(string(out)) { // it also complains of the program, which is not installed
			if strings.Contains(line, "Unknown") || strings.Contains(line, "Failed to parse") {
				t.Errorf("%s", line)
			}
		}
	}
}
