package server

import (
	"bytes"
	"errors"
	"flag"
	"log/slog"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
)

func environment(pairs ...string) func(string) (string, bool) {
	env := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		env[pairs[i]] = pairs[i+1]
	}
	return func(name string) (string, bool) { v, ok := env[name]; return v, ok }
}

func TestConfig(t *testing.T) {
	cfg, err := parseConfig(nil, environment())
	want := config{
		redis:         redisConfig{sentinelName: "mymaster", scripts: true, maxConnections: 10_000},
		listenAddress: "127.0.0.1", port: 8080, metricsPort: 9090, dataDir: "./data", backupRoot: "./backups",
		logLevel: slog.LevelInfo, maxConnections: 1000, requestMemoryMB: 512, requestTimeout: 5 * time.Second,
		tokenExpiry: 24 * time.Hour, monitoring: true, slowOp: 100 * time.Millisecond, memtableMB: 64, readCacheMB: 64,
		historyKept: time.Hour, historyMB: 1024,
		logDir: "logs", logFormat: "text", logMaxMB: 100, logFiles: 5, retention: 24 * time.Hour, backupKeep: 7,
	}
	if err != nil || cfg != want {
		t.Errorf("defaults %+v: %v", cfg, err)
	}
	cfg, err = parseConfig([]string{"--port", "1", "-data-dir=d", "--node-id", "n"},
		environment("CACHE_PORT", "2", "CACHE_METRICS_PORT", "3", "CACHE_LOG_LEVEL", "debug", "CACHE_REQUEST_TIMEOUT", "1s", "CACHE_OTHER", "x"))
	if err != nil || cfg.port != 1 || cfg.metricsPort != 3 || cfg.dataDir != "d" || cfg.nodeID != "n" ||
		cfg.logLevel != slog.LevelDebug || cfg.requestTimeout != time.Second {
		t.Errorf("flags override the environment: %+v: %v", cfg, err)
	}
	if _, err := parseConfig([]string{"--port", "0", "--metrics-port", "0"}, environment()); err != nil {
		t.Errorf("both ports free to choose: %v", err)
	}
	for _, args := range [][]string{
		{"--listen-address", "0.0.0.0", "--auth=false"}, {"--auth"}, {"--listen-address", "10.0.0.1", "--auth", "--api-tls-cert", "x", "--api-tls-key", "y"},
	} {
		if _, err := parseConfig(args, environment()); err != nil {
			t.Errorf("%v: %v", args, err)
		}
	}
	if _, err := parseConfig([]string{"--listen-address", "0.0.0.0"}, environment("CACHE_AUTH", "false")); err != nil {
		t.Errorf("the way out by the environment: %v", err)
	}
	if _, err := parseConfig([]string{"--help"}, environment()); !errors.Is(err, flag.ErrHelp) {
		t.Errorf("--help: %v", err)
	}
}

// Days are durations, -1 turns a threshold off, and lists may have spaces, from wherever they come.
func TestSettingsAsTheyAreTyped(t *testing.T) {
	cfg, err := parseConfig([]string{"--retention", "7d", "--alert-slow-reads", "-1", "--log-level", "Warning", "--accept-lost", "3, 17", "--recover", "d1, d3"},
		environment("CACHE_SEEDS", "127.0.0.1:1, 127.0.0.1:2", "CACHE_TOKEN_EXPIRY", "1d12h"))
	if err != nil || cfg.retention != 168*time.Hour || cfg.tokenExpiry != 36*time.Hour || cfg.alerts.SlowReads >= 0 || cfg.logLevel != slog.LevelWarn ||
		!slices.Equal(flagvalue.List(cfg.acceptLost), []string{"3", "17"}) || !slices.Equal(flagvalue.List(cfg.cluster.seeds), []string{"127.0.0.1:1", "127.0.0.1:2"}) {
		t.Errorf("%+v, %v", cfg, err)
	}
}

// What is kept for watches can be less, or nothing.
func TestHistoryFlags(t *testing.T) {
	for size, want := range map[string]int64{"0": -1, "5": 5 << 20} {
		cfg, err := parseConfig([]string{"--history-retention", "2d", "--history-mb", size}, environment())
		if got := cacheOptions(cfg, instruments.New(), slog.Default()).History; err != nil || got.Retention != 48*time.Hour || got.MaxBytes != want {
			t.Errorf("%s MiB: %+v, %v", size, got, err)
		}
	}
	for _, bad := range []string{"--history-mb=-1", "--history-retention=30s", "--history-retention=8d"} {
		if _, err := parseConfig([]string{bad}, environment()); err == nil || !strings.Contains(err.Error(), "--history-") {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

func TestBadConfigExitsWithTwo(t *testing.T) {
	for _, c := range []struct {
		args []string
		env  []string
		want string
	}{
		{args: []string{"--seeds", "a:1", "--node-id", "n1", "--listen-address", "10.0.0.1", "--auth=false"}, want: "cachectl certs --dir certs n1 a"},
		{args: []string{"--listen-address", "127.0.0.1:8341"}, want: "set the port with --port (server.listen_port)"},
		{args: []string{"--metrics-address", "[::1]:9090"}, want: "set the port with --metrics-port"},
		{args: []string{"--data-dir=~/data"}, want: "-data-dir: ~ is expanded only by a shell"},
		{env: []string{"CACHE_DATA_DIR", "~/data"}, want: `CACHE_DATA_DIR: --data-dir="~/data": ~ is expanded only by a shell`},
		{args: []string{"--key-file=~/key"}, want: "-key-file: ~ is expanded only by a shell"},
		{args: []string{"--log-format", "xml"}, want: "expected text or json"},
		{args: []string{"--log-files", "0"}, want: "--log-files"},
		{args: []string{"--retention", "-1h"}, want: "--retention"},
		{args: []string{"--backup-every", "1s"}, want: "--backup-every"},
		{args: []string{"--backup-keep", "0"}, want: "--backup-keep"},
		{args: []string{"--seeds", "a", "--insecure"}, want: "invalid seed"},
		{args: []string{"--seeds", "a:0", "--insecure"}, want: "invalid seed"},
		{args: []string{"--seeds", ":1", "--insecure"}, want: "invalid seed"},
		{args: []string{"--seeds", "a:1 b:1", "--insecure"}, want: "invalid seed"},
		{args: []string{"--seeds", "a:1, a:1", "--insecure"}, want: `"a:1" is listed twice`},
		{args: []string{"--seeds", "a:1,b:1,a:1", "--insecure"}, want: `"a:1" is listed twice`},
		{args: []string{"--seeds", "a:1", "--insecure", "--restore", "b"}, want: "omit --seeds"},
		{args: []string{"--expect", "3", "--insecure"}, want: "--expect requires --seeds"},
		{args: []string{"--insecure", "--listen-address", "0.0.0.0"}, want: "loopback"},
		{args: []string{"--insecure", "--tls-cert", "x"}, want: "--tls-ca must be set together"},
		{args: []string{"--insecure", "--tls-cert", "x", "--tls-key", "y", "--tls-ca", "z"}, want: "cannot be combined"},
		{args: []string{"--insecure", "--cluster-port", "8080"}, want: "--cluster-port"},
		{args: []string{"--listen-address", "0.0.0.0"}, want: "add --auth with --api-tls-cert"},
		{args: []string{"--listen-address", "0.0.0.0", "--auth"}, want: "in plaintext"},
		{args: []string{"--auth=perhaps"}, want: `invalid boolean value "perhaps" for --auth`},
		{args: []string{"--admin-token-file", "x"}, want: "requires --auth"},
		{args: []string{"--api-tls-cert", "x"}, want: "--api-tls-key must be set together"},
		{args: []string{"--shards", "2000"}, want: "--shards"},
		{args: []string{"--config", "x.yaml"}, want: "x.yaml: no such file"},
		{args: []string{"--token-expiry", "0s"}, want: "--token-expiry"},
		{args: []string{"--memtable-mb", "0"}, want: "--memtable-mb"},
		{args: []string{"--compression", "gzip"}, want: "expected fast, none or zstd"},
		{args: []string{"serve"}, want: `"serve"`},
		{args: []string{"--port", "65536"}, want: "port from 0 to 65535"},
		{args: []string{"--port", "-1"}, want: "port from 0 to 65535"},
		{args: []string{"--port"}, want: "needs an argument"},
		{args: []string{"--port", "9090"}, want: "both 9090"},
		{args: []string{"--log-level", "loud"}, want: "expected debug, info, warn or error"},
		{args: []string{"--data-dir", ""}, want: "--data-dir is empty"},
		{args: []string{"--listen-address", ""}, want: "--listen-address is empty"},
		{args: []string{"--backup-root", ""}, want: "--backup-root is empty"},
		{args: []string{"--max-connections", "0"}, want: "expected 1 to"},
		{args: []string{"--request-timeout", "0s"}, want: "--request-timeout"},
		{args: []string{"--drain-delay", "-1s"}, want: "--drain-delay"},
		{args: []string{"--request-timeout", "5"}, want: "request-timeout: expected a duration such as"},
		{env: []string{"CACHE_PORT", "x", "CACHE_LOG_LEVEL", "y"}, want: "CACHE_PORT"},
		{env: []string{"CACHE_PORT", "x", "CACHE_LOG_LEVEL", "y"}, want: "CACHE_LOG_LEVEL"},
	} {
		var stderr bytes.Buffer
		code := run(c.args, environment(c.env...), &stderr)
		if code != exitUsage || !strings.Contains(stderr.String(), c.want) {
			t.Errorf("%v %v: exit code %d, %s", c.args, c.env, code, stderr.String())
		}
	}
}

func TestVersionAndHelp(t *testing.T) {
	var stderr bytes.Buffer
	if code := run([]string{"--version"}, environment("CACHE_PORT", "x"), &stderr); code != exitStopped || stderr.Len() > 0 {
		t.Errorf("version: exit code %d, %s", code, stderr.String())
	}
	help := exec.Command(serverBinary(t), "-h")
	help.Stderr = &stderr
	out, err := help.Output()
	if err != nil || stderr.Len() > 0 || !bytes.Contains(out, []byte("  cache_server [flags]")) || !bytes.Contains(out, []byte("--backup-root")) {
		t.Errorf("help: %v\nstdout: %s\nstderr: %s", err, out, &stderr)
	}
}

func TestSlipsWithIPv6Addresses(t *testing.T) {
	for arg, want := range map[string]string{"--listen-address=[::]": "without brackets", "--seeds=fd00::1:8080": "[fd00::1]:8080"} {
		if _, err := parseConfig([]string{arg}, environment()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", arg, err)
		}
	}
}

func TestLoopback(t *testing.T) {
	for address, want := range map[string]bool{
		"127.0.0.1": true, "127.1.2.3": true, "::1": true, "localhost": true, "0.0.0.0": false, "::": false, "10.0.0.1": false, "cache.example": false,
	} {
		if got := (&config{listenAddress: address}).loopback(); got != want {
			t.Errorf("%s: %v", address, got)
		}
	}
}

func parseConfig(args []string, lookupEnv func(string) (string, bool)) (config, error) {
	var cfg config
	_, err := cfg.parse(args, lookupEnv)
	return cfg, err
}

func TestBadWebhookIsNotShown(t *testing.T) {
	_, asFlag := parseConfig([]string{"--alert-webhook", "hooks.example/secret"}, environment())
	_, asVariable := parseConfig(nil, environment("CACHE_ALERT_WEBHOOK", "hooks.example/secret"))
	for _, err := range []error{asFlag, asVariable} {
		if err == nil || !strings.Contains(err.Error(), `--alert-webhook="...": expected a URL`) {
			t.Error(err)
		}
	}
}
