package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/logbook"
	"github.com/distributedcache/cache/internal/programs/server/webhook"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

// startServe runs serve on free ports and returns its addresses and how to
// stop it.
func startServe(t *testing.T, cfg config) (ports, func() error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ready := make(chan ports, 1)
	ended := make(chan error, 1)
	go func() {
		ended <- serve(ctx, cfg, logbook.From(slog.New(slog.DiscardHandler)), func(p ports) { ready <- p })
	}()
	select {
	case p := <-ready:
		return p, func() error { cancel(); return <-ended }
	case err := <-ended:
		cancel()
		t.Fatal(err)
		return ports{}, nil
	}
}

func testConfig(t *testing.T) config {
	t.Helper()
	dir := t.TempDir()
	return config{
		monitoring: true, memtableMB: 64, slowOp: defaultSlowOp, tokenExpiry: defaultTokenExpiry,
		listenAddress: "127.0.0.1", dataDir: filepath.Join(dir, "data"), backupRoot: filepath.Join(dir, "backups"),
		maxConnections: 10, requestTimeout: 30 * time.Second, historyMB: 64,
	}
}

func fetch(t *testing.T, client *http.Client, method, url, body string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	if err := checkExchange(req, []byte(body), answer{resp.StatusCode, resp.Header, data}); err != nil {
		t.Errorf("%s %s does not match openapi.yaml: %.600v", method, url, err)
	}
	return resp.StatusCode, string(data)
}

// Without monitoring the API is served, and no other port is open.
func TestServeWithoutMonitoring(t *testing.T) {
	cfg := testConfig(t)
	cfg.monitoring = false
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	at, stop := startServe(t, cfg)
	if status, body := fetch(t, client, "GET", "http://"+at.rest.Addr().String()+"/readyz", ""); status != 200 || at.metrics != nil {
		t.Errorf("%d %s, metrics at %v", status, body, at.metrics)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestServeKeepsDataOverRestarts(t *testing.T) {
	cfg := testConfig(t)
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	for run := range 3 {
		at, stop := startServe(t, cfg)
		url := "http://" + at.rest.Addr().String() + "/api/kv/p/s"
		status, body := fetch(t, client, "GET", url, "")
		if run == 0 && status != 404 || run > 0 && (status != 200 || body != string(rune('a'+run-1))) {
			t.Fatalf("run %d: %d %s", run, status, body)
		}
		if status, body := fetch(t, client, "PUT", url, string(rune('a'+run))); status != 200 {
			t.Fatalf("run %d: %d %s", run, status, body)
		}
		status, body = fetch(t, client, "GET", "http://"+at.metrics.Addr().String()+"/metrics", "")
		if status != 200 || !strings.Contains(body, "cache_http_requests_total") || !strings.Contains(body, "cache_operations_total") {
			t.Errorf("metrics: %d, %d bytes", status, len(body))
		}
		for _, probe := range []string{"/healthz", "/readyz"} {
			if status, body := fetch(t, client, "GET", "http://"+at.metrics.Addr().String()+probe, ""); status != 200 {
				t.Errorf("%s on the metrics port: %d %s", probe, status, body)
			}
		}
		if err := stop(); err != nil {
			t.Fatalf("run %d: %v", run, err)
		}
	}
}

func TestServeRestoresABackup(t *testing.T) {
	a := newAPI(t, nil)
	a.put(cache.K("p", "s"), "v")
	a.want(200, a.do("POST", "/api/storage/backup", `{"path":"b"}`))
	cfg := testConfig(t)
	cfg.restore = filepath.Join(a.server.backups.Path(), "b")
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	if err := serve(stopped, cfg, logbook.From(slog.New(slog.DiscardHandler)), func(ports) {}); !errors.Is(err, errNotRestored) {
		t.Errorf("a restore that was interrupted: %v", err)
	}
	at, stop := startServe(t, cfg)
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	if status, body := fetch(t, client, "GET", "http://"+at.rest.Addr().String()+"/api/kv/p/s", ""); status != 200 || body != "v" {
		t.Errorf("restored: %d %s", status, body)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	err := serve(t.Context(), cfg, logbook.From(slog.New(slog.DiscardHandler)), func(ports) { t.Error("it started") })
	if !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), "omit --restore") {
		t.Errorf("a backup over data: %v", err)
	}
}

func TestServeReportsWhatItCannotOpen(t *testing.T) {
	cfg := testConfig(t)
	at, stop := startServe(t, cfg)
	defer func() { _ = stop() }()
	log := slog.New(slog.DiscardHandler)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	never := func(ports) { t.Error("it started"); cancel() }

	if err := serve(ctx, cfg, logbook.From(log), never); !errors.Is(err, cache.ErrInUse) {
		t.Errorf("a directory in use: %v", err)
	}
	taken := testConfig(t)
	taken.port = port(at.rest.Addr().(*net.TCPAddr).Port)
	if err := serve(ctx, taken, logbook.From(log), never); err == nil || !strings.Contains(err.Error(), "listen for the API") {
		t.Errorf("a port in use: %v", err)
	}
	taken.port, taken.metricsPort = 0, port(at.metrics.Addr().(*net.TCPAddr).Port)
	taken.given.metricsPort = true
	if err := serve(ctx, taken, logbook.From(log), never); err == nil || !strings.Contains(err.Error(), "listen for metrics") {
		t.Errorf("a metrics port in use: %v", err)
	}
}

// TestNoPlaceForBackups: a service often starts in a directory that it may not write to. That stops only backups,
// unless the user asked for them.
func TestNoPlaceForBackups(t *testing.T) {
	cfg := testConfig(t)
	cfg.backupRoot = filepath.Join(t.TempDir(), "file", "backups")
	if err := os.WriteFile(filepath.Dir(cfg.backupRoot), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	at, stop := startServe(t, cfg)
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	url := "http://" + at.rest.Addr().String() + "/api/storage/backup"
	if status, body := fetch(t, client, "POST", url, `{"path":"b"}`); status != 409 || !strings.Contains(body, "--backup-root") {
		t.Errorf("a backup: %d %s", status, body)
	}
	if status, body := fetch(t, client, "GET", url+"s", ""); status != 200 || !strings.Contains(body, `"backups":[]`) {
		t.Errorf("the list: %d %s", status, body)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	named, regular := cfg, cfg
	named.given.backupRoot, regular.backupEvery = true, time.Hour
	for _, cfg := range []config{named, regular} {
		err := serve(t.Context(), cfg, logbook.From(slog.New(slog.DiscardHandler)), func(ports) { t.Error("it started") })
		if err == nil || !strings.Contains(err.Error(), "--backup-root") {
			t.Errorf("asked for by name or interval: %v", err)
		}
	}
}

// Further connections than are allowed wait, but not for those that are idle.
func TestConnectionsAreBounded(t *testing.T) {
	cfg := testConfig(t)
	cfg.maxConnections = 2
	at, stop := startServe(t, cfg)
	connect := func(request string) net.Conn {
		c, err := net.Dial("tcp", at.rest.Addr().String())
		if err == nil {
			_, err = io.WriteString(c, request)
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	answered := func(c net.Conn) bool {
		_ = c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
		_, err := c.Read(make([]byte, 1))
		return err == nil
	}
	const whole, begin, end = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n", "GET /healthz HTTP/1.1\r\n", "Host: localhost\r\n\r\n"
	for range 5 {
		idle := connect(whole)
		testkit.Eventually(t, testTimeout, "an answer beside idle connections", func() bool { return answered(idle) })
	}
	busy := []net.Conn{connect(begin), connect(begin)}
	waits := connect(whole)
	if answered(waits) {
		t.Error("the third connection of two was served")
	}
	if _, err := io.WriteString(busy[0], end); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, testTimeout, "the waiting connection to be served", func() bool { return answered(waits) })
	_ = busy[1].Close()
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestFencedCacheEndsTheServer(t *testing.T) {
	done := make(chan struct{})
	cause := errors.New("the disk failed")
	a := newAPI(t, func(s *server) { s.done, s.cause = done, func() error { return cause } })
	p, err := listen(t.Context(), testConfig(t))
	if err != nil {
		t.Fatal(err)
	}
	open := func(context.Context) error { return nil }
	err = a.server.run(t.Context(), p, 1, open, func() { close(done) })
	if !errors.Is(err, cause) {
		t.Errorf("the end of the server says %v", err)
	}
}

// A server that was told to stop says so at /readyz, and serves, until the delay is over.
func TestStoppingServerLingers(t *testing.T) {
	done := make(chan struct{})
	a := newAPI(t, func(s *server) { s.done, s.drainDelay = done, time.Hour })
	p, err := listen(t.Context(), testConfig(t))
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- a.server.run(ctx, p, 10, func(context.Context) error { return nil }, stop) }()
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	testkit.Eventually(t, testTimeout, "the server to say that it stops", func() bool {
		status, _ := fetch(t, client, "GET", "http://"+p.rest.Addr().String()+"/readyz", "")
		return status == http.StatusServiceUnavailable
	})
	if status, body := fetch(t, client, "GET", "http://"+p.rest.Addr().String()+"/api/scan", ""); status != 200 {
		t.Errorf("a request while it lingers: %d %s", status, body)
	}
	close(done) // it would be the end of the delay
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// The write timeout counts from the end of the header: what was applied late must still
// be answered.
func TestWriteTimeoutHasRoomForTheRequest(t *testing.T) {
	for _, longest := range []time.Duration{time.Millisecond, maxRequestTimeout} {
		if s := newHTTPServer(nil, longest, slog.New(slog.DiscardHandler)); s.WriteTimeout < s.ReadTimeout+longest+sendTimeout {
			t.Errorf("--request-timeout %v: write timeout %v", longest, s.WriteTimeout)
		}
	}
}

// An alert gets to the receiver that the operator has named: here a certificate that is about to expire.
func TestAlertsReachTheirReceiver(t *testing.T) {
	testkit.CITier(t)
	got := make(chan string, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		// On a busy machine there may be others, such as about the disk.
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), `"alertname":"CertificateExpires"`) {
			select {
			case got <- string(body):
			default: // it is told again when it ends
			}
		}
	}))
	defer receiver.Close()
	ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "default")
	if err != nil {
		t.Fatal(err)
	}
	ca.Lifetime = 2 * time.Minute // the last 4 % of a life that began an hour ago
	files, err := ca.Issue("n", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	cfg := testConfig(t)
	cfg.nodeID, cfg.shards, cfg.alertWebhook = "n", 1, webhook.URL(receiver.URL)
	cfg.cluster.tls = tlsFiles{files.CertFile, files.KeyFile, files.CAFile}
	cfg.cluster.port = "0"
	_, stop := startServe(t, cfg)
	if body := <-got; !strings.Contains(body, `"status":"firing"`) || !strings.Contains(body, `"node":"n"`) {
		t.Errorf("it got %s", body)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}
