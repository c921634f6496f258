package apitls

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/security"
)

// TestCertificateIsRenewed: new files count. Broken ones, and those of another machine, leave the old pair in use and are reported.
func TestCertificateIsRenewed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "default")
		must(t, err)
		issue := func(node string, hosts ...string) (cert, key string) {
			files, err := ca.Issue(node, append(hosts, "localhost")...)
			must(t, err)
			return read(t, files.CertFile), read(t, files.KeyFile)
		}
		certFile, keyFile := filepath.Join(t.TempDir(), "api.pem"), filepath.Join(t.TempDir(), "api.key")
		install := func(cert, key string) {
			must(t, os.WriteFile(certFile, []byte(cert), 0o600))
			must(t, os.WriteFile(keyFile, []byte(key), 0o600))
		}
		install(issue("node1", "node1.test", "api.test"))
		c, err := Open(certFile, keyFile, slog.New(slog.DiscardHandler), "node1.test")
		must(t, err)
		shown, _ := c.TLS().GetCertificate(nil)
		renew := func(cert, key, refusal string) {
			t.Helper()
			install(cert, key)
			if early := c.Unused(); early != "" && c.failing.Load().Equal(time.Now()) {
				t.Errorf("reported while the files may still be changing: %s", early)
			}
			time.Sleep(time.Minute)
			now, _ := c.TLS().GetCertificate(nil)
			unused := c.Unused()
			if taken := !now.Leaf.Equal(shown.Leaf); taken != (refusal == "") || taken != (unused == "") || !strings.Contains(unused, refusal) {
				t.Errorf("want the refusal %q, but taken is %v: %q", refusal, taken, unused)
			}
			shown = now
		}
		cert, key := issue("node1", "node1.test", "api.test")
		otherCert, otherKey := issue("node2", "node2.test", "api.test")
		renew(cert, otherKey, "does not match")
		renew(cert+cert[:len(cert)/2], key, "truncated")
		renew("half", key, "API certificate")
		renew(otherCert, otherKey, `is for node "node2"`)
		if renew(strings.Repeat("\uFEFF"+cert, 2), key, ""); len(shown.Certificate) != 2 {
			t.Error("a chain of files with byte order marks was not read as a whole")
		}
		cert, key = issue("node1", "node2.test")
		renew(cert, key, "lists none of the hosts")
		cert, key = issue("node1", "node1.test")
		renew(cert, key, "")
		ca.Lifetime = -time.Minute
		cert, key = issue("node1", "node1.test")
		renew(cert, key, "is valid from")
	})
}

// Without a node ID or a known host, a certificate must share a name with its predecessor.
func TestCertificateOfAnotherMachine(t *testing.T) {
	of := func(names ...string) *x509.Certificate {
		return &x509.Certificate{DNSNames: append(names, "localhost"), NotAfter: time.Now().Add(time.Hour)}
	}
	for _, c := range []struct {
		used, next *x509.Certificate
		refused    bool
	}{
		{of("a.bank.test"), of("b.bank.test"), true},
		{of("a.bank.test", "old.bank.test"), of("a.bank.test"), false},
		{of("a.bank.test"), of("*.bank.test"), false},
		{of("*.bank.test"), of("a.bank.test"), false},
		{of(), of("a.bank.test"), false},
	} {
		if err := checkNames(c.used, c.next, nil); (err != nil) != c.refused {
			t.Errorf("from %v to %v: %v", c.used.DNSNames, c.next.DNSNames, err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	return string(text)
}

// A certificate that expires soon is named with its end.
func TestProblem(t *testing.T) {
	leaf := &x509.Certificate{NotBefore: time.Unix(0, 0), NotAfter: time.Unix(0, 0).AddDate(1, 0, 0)}
	if got := Problem(&tls.Certificate{Leaf: leaf}, leaf.NotAfter.AddDate(0, 0, -13)); !strings.Contains(got, "expires at 1971-01-01T00:00:00Z, in 312h") {
		t.Error(got)
	}
	ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "default")
	if err != nil {
		t.Fatal(err)
	}
	ca.Lifetime = time.Hour
	files, err := ca.Issue("between", "between")
	if err != nil {
		t.Fatal(err)
	}
	between, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	lasting := &x509.Certificate{NotBefore: time.Now(), NotAfter: time.Now().AddDate(1, 0, 0)}
	if got := Problem(&tls.Certificate{Leaf: lasting, Certificate: between.Certificate}, time.Now().Add(58*time.Minute)); !strings.Contains(got, "in 2m") {
		t.Errorf("%q, though a certificate that is sent with it expires", got)
	}
}
