package server

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// What the library would refuse is a bad setting like any other, also for --check.
func TestRefusedByTheLibraryExitsWithTwo(t *testing.T) {
	file := configIn(t, "alerts:\n  after_seconds: -1\n")
	for _, c := range []struct {
		args, env []string
		want      string
	}{
		{args: []string{"--alert-after", "-1"}, want: "server: --alert-after is -1ns: the value must not be negative"},
		{env: []string{"CACHE_ALERT_AFTER", "-5m"}, want: "CACHE_ALERT_AFTER: --alert-after is -5m"},
		{args: []string{"--config", file}, want: file + ":2: alerts.after_seconds: --alert-after is -1s"},
		{args: []string{"--alert-errors", "2"}, want: "--alert-errors is 2"},
		{args: []string{"--alert-errors", "2", "--alert-hot-key", "NaN"}, want: "\n--alert-hot-key is NaN"},
		{args: []string{"--alert-unusual-latency", "1"}, want: "--alert-unusual-latency is 1"},
		{args: []string{"--alert-unusual-rate", "0.5"}, want: "--alert-unusual-rate is 0.5"},
		{args: []string{"--node-id", "node 1"}, want: `--node-id is "node 1"`},
		{args: []string{"--node-id", strings.Repeat("n", 129)}, want: "--node-id is"},
		{args: []string{"--backup-every", "366d"}, want: "--backup-every is"},
		{args: []string{"--backup-keep", "10001"}, want: "--backup-keep is 10001"},
		{args: []string{"--data-dir", "d", "--audit-dir", "d/audit"}, want: `--audit-dir is "d/audit": the directory must be outside --data-dir,`},
		{args: []string{"--replication-factor", "8"}, want: "--replication-factor is 8"},
		{args: []string{"--expect", "129", "--seeds", "127.0.0.1:1"}, want: "--expect is 129"},
		{args: []string{"--zone", strings.Repeat("z", 65)}, want: "--zone is"},
		{args: []string{"--zone", "a\tb"}, want: "--zone is"},
		{args: []string{"--insecure", "--advertise", "0.0.0.0"}, want: "--advertise is"},
		{args: []string{"--insecure", "--advertise", "me@node1"}, want: "--advertise is"},
		{args: []string{"--insecure", "--advertise", "node 1"}, want: "--advertise is"},
		{args: []string{"--insecure", "--port", "65000"}, want: "--cluster-port would be 66000"},
		{args: []string{"--recover", "d1,"}, want: "--recover is"},
		{args: []string{"--recover", "d1", "--alert-after", "-1"}, want: "--alert-after is"},
	} {
		var stderr bytes.Buffer
		code := run(slices.Concat(c.args, []string{"--check"}), environment(c.env...), &stderr)
		if code != exitUsage || !strings.Contains(stderr.String(), c.want) {
			t.Errorf("%q %q: exit code %d, %s", c.args, c.env, code, stderr.String())
		}
	}
}

func TestTakenByTheLibraryPasses(t *testing.T) {
	for _, args := range [][]string{
		{"--alert-after", "0s", "--alert-errors", "-1", "--alert-hot-key", "1", "--alert-slow-syncs", "-1", "--alert-replica-lag", "-1"},
		{"--backup-every", "365d", "--backup-keep", "10000", "--memtable-mb", "2048", "--block-cache-mb", "1048576"},
		{"--data-dir", "d", "--audit-dir", "d2", "--audit-key-secret", "missing", "--key-file", "missing"},
		{"--replication-factor", "7", "--expect", "128", "--seeds", "0.0.0.0:1", "--zone", "Zürich 1", "--port", "64535"},
		{"--cluster-port", "0", "--port", "65000", "--listen-address", "::1", "--advertise", "::1"},
		{"--listen-address", "::", "--auth=false", "--tls-cert", "x", "--tls-key", "y", "--tls-ca", "z", "--advertise", "node1"},
		// A recovery has neither a cluster nor an audit.
		{"--recover", "d1", "--replication-factor", "8", "--advertise", "node 1", "--port", "65000", "--data-dir", "d", "--audit-dir", "d/audit"},
	} {
		if _, err := parseConfig(args, environment()); err != nil {
			t.Errorf("%q: %v", args, err)
		}
	}
}
