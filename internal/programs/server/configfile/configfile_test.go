package configfile_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/programs/server/configfile"
)

// Every fault of a file is told, with its line and what was expected.
func TestFaults(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yaml")
	for text, want := range map[string]string{
		"server:\n  listen_prot: 1\n":                          "config.yaml:2: unknown key server.listen_prot; did you mean listen_port?",
		"server:\n  listen_port: 1\n  listen_port: 2\n":        "config.yaml:3: duplicate key server.listen_port (first set in line 2)",
		"server:\n  listen_port: \"8080\"\n":                   `config.yaml:2: server.listen_port: expected an integer without quotes, got "8080"`,
		"server:\n  listen_port: 80.5\n":                       "expected an integer",
		"server:\n  listen_port:\n":                            "omit the line to use the default",
		"servers: {}\n":                                        "unknown key servers; did you mean server?",
		"xyz: 1\n":                                             "valid keys are alerts, archive, backup, cluster",
		"- 1\n":                                                "config.yaml:1: expected a mapping with the keys alerts, archive, backup",
		"server: 8080\n":                                       "config.yaml:1: expected a mapping with the keys server.data_directory",
		"cluster:\n  seed_nodes: [[a]]\n":                      "expected a list such as",
		"security:\n  enable_authentication: \"yes\"\n":        "config.yaml:2: security.enable_authentication: expected true or false",
		"storage:\n  engine_type: btree\n":                     "the only engine is lsm_tree",
		"server: {}\n---\nserver: {}\n":                        "unexpected second YAML document",
		"server:\n\tlisten_port: 1\n":                          "config.yaml:2: the line is indented with a tab",
		"server:\n  data_directory: x\n  \tlisten_port: 1\n":   "config.yaml:3: the line is indented with a tab",
		"server:\n  listen_port:8301\n":                        "config.yaml:2: missing space after \"listen_port:\"",
		"server:\n  listen_port:8301\n  data_directory: x\n":   "config.yaml:2: missing space after \"listen_port:\"",
		"server: {listen_port:8301}\n":                         "config.yaml:1: missing space after \"listen_port:\"",
		"server:{listen_port: 8301}\n":                         "config.yaml:1: missing space after \"server:\"",
		"server:\n  node_id: [\n":                              "config.yaml: line 2: did not find",
		"server:\n  listen_port: 08301\n":                      "expected an integer without a leading 0, got 08301",
		"server:\n  listen_port: 010000\n":                     "expected an integer without a leading 0, got 010000",
		"server:\n  request_timeout_ms: 5s\n":                  "expected an integer (milliseconds), got 5s",
		"server:\n  data_directory: ~/data\n":                  "config.yaml:2: server.data_directory: ~ is expanded only by a shell",
		"backup:\n  every_hours: 0.5\n":                        "expected an integer (hours), got 0.5",
		"logging:\n  max_size_mb: 100MB\n":                     "expected an integer (MiB), got 100MB",
		"alerts:\n  after_seconds: 5m\n":                       "expected an integer (seconds), got 5m",
		"alerts:\n  error_share: 1%\n":                         "expected a number, got 1%",
		"cluster:\n  insecure: \"true\"\n":                     "expected true or false without quotes",
		"server:\n  listen_port: x\nstorage:\n  memtable: 1\n": "config.yaml:4: unknown key storage.memtable; did you mean memtable_size_mb?",
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := configfile.Read(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q:\n got  %v\n want %s", text, err, want)
		}
	}
}
