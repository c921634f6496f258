package server

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

func issue(t *testing.T, ca *security.DevCA) security.CertFiles {
	t.Helper()
	files, err := ca.Issue("node1", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// TestServeWithTLSAndTokens starts what one would start for others to reach, as the first of a
// cluster.
func TestServeWithTLSAndTokens(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "default")
	if err != nil {
		t.Fatal(err)
	}
	files, cfg := issue(t, ca), testConfig(t)
	cfg.auth, cfg.apiCert, cfg.apiKey, cfg.shards = true, files.CertFile, files.KeyFile, 2
	cfg.cluster.tls = tlsFiles{cert: files.CertFile, key: files.KeyFile, ca: files.CAFile}
	cfg.cluster.port = "0" // any that is free
	cfg.metricsTLS = true
	at, stop := startServe(t, cfg)
	defer func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	}()
	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate())
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	defer client.CloseIdleConnections()
	url := "https://" + at.rest.Addr().String()
	if status, body := fetch(t, client, "GET", url+"/api/stats", ""); status != http.StatusUnauthorized {
		t.Errorf("without a token: %d %s", status, body)
	}
	if status, body := fetch(t, client, "GET", "https://"+at.metrics.Addr().String()+"/metrics", ""); status != http.StatusOK {
		t.Errorf("metrics: %d %s", status, body)
	}
	var token []byte
	testkit.Eventually(t, testTimeout, "the token, which a server does not wait for if the election takes long", func() bool {
		token, err = os.ReadFile(filepath.Join(cfg.dataDir, "admin.token"))
		return err == nil
	})
	req, err := http.NewRequestWithContext(t.Context(), "PUT", url+"/api/kv/p/s", strings.NewReader("v"))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	res, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	if err := res.Body.Close(); err != nil || res.StatusCode != 200 {
		t.Errorf("with the token: %d, %v", res.StatusCode, err)
	}
	if a, err := cfg.seedClient().Ask(t.Context(), at.rest.Addr().String()); err != nil || a.Address == "" {
		t.Errorf("as a seed: %+v, %v", a, err)
	}
}

// TestExpiringCertificateIsNamed: in the log and in the diagnosis, while there is time to renew it.
func TestExpiringCertificateIsNamed(t *testing.T) {
	t.Parallel()
	ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "default")
	if err != nil {
		t.Fatal(err)
	}
	const day = 24 * time.Hour
	for _, c := range []struct {
		lifetime time.Duration
		flag     string
		want     string
	}{
		{-time.Hour, "0s", "the API certificate expired at"},
		{13 * day, "0s", ""},
		{365 * day, "0s", ""},
		{29 * day, "30d", "the API certificate expires at"},
		{31 * day, "30d", ""},
		{time.Minute, "-1", ""},
		{-time.Minute, "-1", "the API certificate expired at"},
	} {
		cfg, err := parseConfig([]string{"--alert-certificate-expiry", c.flag}, environment())
		if err != nil {
			t.Fatal(err)
		}
		lifetime, want := c.lifetime, c.want
		ca.Lifetime = lifetime
		files, log := issue(t, ca), &bytes.Buffer{}
		a := newAPI(t, func(s *server) {
			s.alerts = cfg.alerts
			s.apiCert, s.apiKey = files.CertFile, files.KeyFile
			s.log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			if err := s.prepare(t.Context(), &net.TCPAddr{}); err != nil {
				t.Fatal(err)
			}
		})
		got := a.want(200, a.do("GET", "/api/health", ""))
		if named := strings.Contains(string(got.body), "api_certificate_expires"); named != (want != "") || !strings.Contains(log.String(), want) || named != (log.Len() > 0) {
			t.Errorf("lifetime %v: log %q, health %s", lifetime, log, got.body)
		}
	}
}
