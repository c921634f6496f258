package server

import (
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/programs/server/logbook"
)

// startOnce starts and stops a server, and returns the error that refuses it.
func startOnce(t *testing.T, args []string, env ...string) error {
	t.Helper()
	args = append([]string{"--port=0", "--metrics-port=0", "--default=shards=2", "--backup-root=" + t.TempDir()}, args...)
	cfg, err := parseConfig(args, environment(env...))
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	return serve(ctx, cfg, logbook.From(slog.New(slog.DiscardHandler)), func(ports) { stop() })
}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if refused := err != nil; refused != (text != "") || refused && !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want the refusal %q", err, text)
	}
}

func TestExistingNodeIsNotLeftBehind(t *testing.T) {
	former, named := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "data")
	packaged := []string{"--default=data-dir=" + former}
	wantRefusal(t, startOnce(t, packaged, "CACHE_DATA_DIR", ""), "")
	wantRefusal(t, startOnce(t, packaged, "CACHE_DATA_DIR", former+"/."), "")
	wantRefusal(t, startOnce(t, packaged, "CACHE_DATA_DIR", named), "this node's data is in "+former)
	withFile := append(packaged, "--config", configIn(t, "server: {data_directory: '"+named+"'}"))
	wantRefusal(t, startOnce(t, withFile), "this node's data is in "+former)
	var stderr strings.Builder
	if code := run(append(withFile, "--check"), environment(), &stderr); code != exitUsage || !strings.Contains(stderr.String(), former) {
		t.Errorf("--check exits with %d: %s", code, &stderr)
	}
	if exists(named, "") {
		t.Fatalf("a refused start has created %s", named)
	}
	wantRefusal(t, startOnce(t, append(packaged, "--data-dir", t.TempDir())), "") // a flag was always in force

	node := readDirIdentity(former)
	if err := os.Rename(former, named); err != nil {
		t.Fatal(err)
	}
	wantRefusal(t, startOnce(t, withFile), "")
	if moved := readDirIdentity(named); moved != node || node.Shards != 2 || exists(former, "") {
		t.Errorf("the node %+v has become %+v", node, moved)
	}
}

// The Compose file of 0.3.0 passes no paths, and mounts the files of cachectl init read-only.
func TestComposeFileOf030(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config", "cluster", "node1.yaml")
	text := "server: {listen_address: 127.0.0.1, data_directory: node1/data}\nbackup: {root: backups}\nlogging: {directory: node1/logs}\n"
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	var cfg config
	from, err := cfg.parse(append(commandLines(t)["the image"], "--auth=false", "--config="+file), environment())
	if err != nil || cfg.dataDir != "/data/cache" || cfg.backupRoot != "/data/backups" || cfg.listenAddress != "0.0.0.0" || cfg.logDir != "" {
		t.Errorf("%+v: %v", cfg, err)
	}
	var log strings.Builder
	from.logIneffective(slog.New(slog.NewTextHandler(&log, nil)))
	if n := strings.Count(log.String(), "a setting is overridden"); n != 4 {
		t.Errorf("%d of 4 settings are reported:\n%s", n, &log)
	}
}

func TestAuthenticationIsNotLostByOmission(t *testing.T) {
	const refusal = "had authentication"
	dir := t.TempDir()
	start := func(text string) error {
		return startOnce(t, []string{"--data-dir", dir, "--config", configIn(t, text)})
	}
	wantRefusal(t, start(""), "")
	wantRefusal(t, start("security: {enable_authentication: true}"), "")
	for _, damaged := range []string{"", "\n", "# a comment\n", "server: {max_connections: 5}\nsecurity:\n"} {
		wantRefusal(t, start(damaged), refusal)
	}
	wantRefusal(t, start("security: {enable_authentication: false}"), "")

	// This is also the state in which 0.3.0 leaves a node that has or had authentication.
	wantRefusal(t, start("server: {max_connections: 5}"), "")
	wantRefusal(t, start(""), refusal)
}

func TestCertifiedName(t *testing.T) {
	own, other, loopback := net.ParseIP("10.0.0.1"), net.ParseIP("10.0.0.2"), net.ParseIP("127.0.1.1")
	dns := map[string][]net.IP{
		"node1": {own}, "node2": {other}, "service": {own, other}, "localhost": {loopback}, "alias": {loopback}, "debian.bank": {loopback}, "a.bank": {own},
		"short": {loopback}, "short.bank": {own}, "node2.bank": {other},
	}
	for _, c := range []struct{ nodeID, certified, seeds, want string }{
		{"short", "short localhost short.bank", "node2.bank short.bank", "short.bank"},
		{"short", "short localhost short.bank", "node2.bank", "short.bank"},
		{"short", "short localhost short.bank", "node2", "short"},
		{"short", "*.bank short", "node2.bank short.bank", "short.bank"},
		{"node1", "node1 a.bank", "a.bank", "node1"},
		{"later", "later later.bank", "node2.bank", "later.bank"},
		{"node1", "localhost a.bank node1", "", "node1"},
		{"", "localhost alias service node2 node1", "", "node1"},
		{"", "debian.bank", "", "debian.bank"},
		{"a.bank", "*.bank", "", "a.bank"},
		{"later", "localhost later", "", "later"},
		{"node1", "localhost service", "", ""},
		{"node1", "node1 10.0.0.1", "", ""},
	} {
		m := thisMachine{nodeID: c.nodeID, hostname: "debian", addresses: []net.IP{own}}
		m.lookup = func(_ context.Context, _, host string) ([]net.IP, error) {
			if dns[host] == nil {
				return nil, errors.New("no such host")
			}
			return dns[host], nil
		}
		var cert x509.Certificate
		for name := range strings.FieldsSeq(c.certified) {
			if ip := net.ParseIP(name); ip != nil {
				cert.IPAddresses = append(cert.IPAddresses, ip)
			} else {
				cert.DNSNames = append(cert.DNSNames, name)
			}
		}
		if got := m.nameIn(t.Context(), &cert, strings.Fields(c.seeds)...); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
