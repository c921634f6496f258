package server

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/programs/server/seeds"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

// tlsConfig returns the configuration of a server with TLS on all ports, and the roots that verify it.
func tlsConfig(t *testing.T) (config, *x509.CertPool) {
	ca, err := security.NewDevCA(t.TempDir(), "default")
	if err != nil {
		t.Fatal(err)
	}
	files, err := ca.Issue("node1", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	cfg, roots := testConfig(t), x509.NewCertPool()
	cfg.auth, cfg.apiCert, cfg.apiKey, cfg.metricsTLS = true, files.CertFile, files.KeyFile, true
	cfg.redis.port = fmt.Sprint(testkit.Ports(t, 1)[0])
	roots.AddCert(ca.Certificate())
	return cfg, roots
}

func serveUntilCleanup(t *testing.T, cfg config) ports {
	at, stop := startServe(t, cfg)
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	return at
}

func TestTLSPolicy(t *testing.T) {
	const cbc, gcm, tls13 = tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_AES_128_GCM_SHA256
	for policy, accepted := range map[tlsPolicy]map[uint16]bool{
		{}:                  {cbc: true, gcm: true, tls13: true},
		{aeadOnly: true}:    {cbc: false, gcm: true, tls13: true},
		{minVersion: "1.3"}: {cbc: false, gcm: false, tls13: true},
	} {
		cfg, roots := tlsConfig(t)
		cfg.tlsPolicy = policy
		at := serveUntilCleanup(t, cfg)
		for _, address := range []string{at.rest.Addr().String(), at.metrics.Addr().String(), "127.0.0.1:" + cfg.redis.port} {
			for suite, want := range accepted {
				client := &tls.Config{RootCAs: roots, MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{suite}}
				if suite == tls13 {
					client = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13}
				}
				conn, err := tls.Dial("tcp", address, client)
				if err == nil {
					_ = conn.Close()
				}
				if (err == nil) != want {
					t.Errorf("%+v, %s with %s: %v", policy, address, tls.CipherSuiteName(suite), err)
				}
			}
		}
	}
}

func TestPlainHTTPOnATLSPort(t *testing.T) {
	cfg, _ := tlsConfig(t)
	at := serveUntilCleanup(t, cfg)
	api, ca := at.rest.Addr().String(), filepath.Join(filepath.Dir(cfg.apiCert), "ca.pem")
	for _, c := range []struct{ address, head, want string }{
		{api, "GET /api/stats HTTP/1.1\r\nHost: localhost:8080", fmt.Sprintf(`curl --cacert %s --oauth2-bearer "$(cat %s)" https://localhost:8080/api/stats`, ca, cfg.tokenFile())},
		{api, "POST /api/storage/backup HTTP/1.1\r\nHost: a\r\nContent-Length: 9", "export CACHE_CA_FILE=" + ca + " CACHE_TOKEN_FILE=" + cfg.tokenFile()},
		{api, "GET / HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: 192.0.2.1", `curl --cacert ca.pem --oauth2-bearer "$(cat admin.token)" https://a/`},
		{api, "GET /a;id?token=secret HTTP/1.1\r\nHost: a", " https://HOST:PORT/PATH\n"},
		{at.metrics.Addr().String(), "GET /metrics HTTP/1.1\r\nHost: a", "curl --cacert " + ca + " https://a/metrics"},
	} {
		conn, err := net.Dial("tcp", c.address)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(conn, c.head+"\r\n\r\n") // a failure shows in the response
		_ = conn.(*net.TCPConn).CloseWrite()
		response, err := io.ReadAll(conn)
		_ = conn.Close()
		if text := string(response); err != nil || !strings.HasPrefix(text, "HTTP/1.0 400 ") || !strings.Contains(text, c.want) {
			t.Errorf("%q: %v, no %q in\n%s", c.head, err, c.want, text)
		}
	}
}

// While a standalone server reopens as the first node of a cluster, its ports stay its own.
func TestInvitedServerKeepsItsPorts(t *testing.T) {
	testkit.CITier(t)
	cfg := testConfig(t)
	cfg.port = port(testkit.Ports(t, 1)[0])
	at := serveUntilCleanup(t, cfg)
	client := seeds.NewClient("http")
	testkit.Eventually(t, testTimeout, "the server to reopen", func() bool {
		answer, _ := client.Invite(t.Context(), at.rest.Addr().String())
		return answer.Serving
	})
	for _, l := range []net.Listener{at.rest, at.metrics} {
		if err := l.(*keptListener).SetDeadline(time.Time{}); err != nil {
			t.Errorf("the first socket of %s was closed: %v", l.Addr(), err)
		}
	}
	plain := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	if status, _ := fetch(t, plain, "GET", "http://"+at.metrics.Addr().String()+"/healthz", ""); status != http.StatusOK {
		t.Errorf("the metrics port responds with %d", status)
	}
}

func TestCertificatesCommand(t *testing.T) {
	for flags, want := range map[string]string{
		"--seeds node2:8080,node3:8080":                                    "node1 node2 node3",
		"--seeds node1.bank.test:8080,node2.bank.test:8080":                "node1=node1.bank.test node2=node2.bank.test",
		"--seeds node2.bank.test:8080,localhost:1 --advertise a.bank.test": "node1=a.bank.test node2=node2.bank.test",
	} {
		_, err := parseConfig(append(strings.Fields(flags), "--node-id=node1", "--listen-address=0.0.0.0", "--auth=false"), environment())
		if err == nil || !strings.Contains(err.Error(), "cachectl certs --dir certs "+want+"\n") {
			t.Errorf("%s: %v", flags, err)
		}
	}
}

// Flags that may contain secrets stay out of the log.
func TestAdviceRepeatsOnlyPlainFlags(t *testing.T) {
	var cfg config
	from, err := cfg.parse([]string{"--data-dir", "my data", "--node-id", "a", "--alert-webhook", "https://hooks.test/secret"}, environment())
	if err != nil {
		t.Fatal(err)
	}
	cfg.invocation = newInvocation("./cache_server", &from)
	const want = "./cache_server --auth=false --cluster-port=9080 --data-dir='my data' --listen-address=0.0.0.0 --node-id=a (and your other flags)"
	if got := cfg.commandWith(cfg.networkFlags()); got != want {
		t.Errorf("got %s", got)
	}
}
