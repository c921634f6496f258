package apitls

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/security"
)

// TestCertificateIsRenewed: new files count, broken ones do not.
func TestCertificateIsRenewed(t *testing.T) {
	t.Parallel()
	ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "default")
	if err != nil {
		t.Fatal(err)
	}
	issue := func() security.CertFiles {
		t.Helper()
		files, err := ca.Issue("node1", "127.0.0.1")
		if err != nil {
			t.Fatal(err)
		}
		return files
	}
	files := issue()
	c := &certificate{certFile: files.CertFile, keyFile: files.KeyFile, log: slog.New(slog.DiscardHandler)}
	if err := c.read(time.Now()); err != nil {
		t.Fatal(err)
	}
	get := func() string {
		t.Helper()
		c.at = time.Now().Add(-2 * certificateAge)
		_, _ = c.get(nil)
		c.mu.Lock() // on a busy machine the read may outlast that call
		defer c.mu.Unlock()
		cert, err := c.get(nil)
		if err != nil {
			t.Fatal(err)
		}
		return cert.Leaf.SerialNumber.String()
	}
	first := get()
	issue()
	second := get()
	if second == first {
		t.Error("the old certificate is still shown")
	}
	issue()
	leaf, err := os.ReadFile(files.CertFile)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(files.CertFile, []byte(string(leaf)+string(leaf[:len(leaf)/2])), 0o600); err != nil || get() != second {
		t.Errorf("a chain that is cut took the place of a good one: %v", err)
	}
	if err := os.WriteFile(files.CertFile, []byte(strings.Repeat("\uFEFF"+string(leaf), 2)), 0o600); err != nil {
		t.Fatal(err)
	}
	if second = get(); len(c.last.Load().Certificate) != 2 {
		t.Error("a chain of files with byte order marks was not read as a whole")
	}
	ca.Lifetime = -time.Minute
	if issue(); get() != second {
		t.Error("an expired certificate took the place of a good one")
	}
	if err := os.WriteFile(files.CertFile, []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := get(); got != second {
		t.Error("a broken file took the certificate away")
	}
	c.mu.Lock() // as long as a disk that hangs is read
	defer c.mu.Unlock()
	if cert, err := c.get(nil); err != nil || cert.Leaf.SerialNumber.String() != second {
		t.Errorf("%v while the files are read", err)
	}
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
	if got := Problem(&tls.Certificate{Leaf: lasting, Certificate: between.Certificate}, time.Now().Add(50*time.Minute)); !strings.Contains(got, "in 10m") {
		t.Errorf("%q, though a certificate that is sent with it expires", got)
	}
}
