package credentials

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

func sourceOf(t *testing.T, files security.CertFiles, cfg Config) *Source {
	t.Helper()
	cfg.TLS = security.TLS{CertFile: files.CertFile, KeyFile: files.KeyFile, CAFile: files.CAFile}
	source, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return source
}

// withFiles returns the credentials of a node at n:1 whose certificate lasts an hour, and what renews that for a host.
func withFiles(t *testing.T) (source *Source, issue func(host string) security.CertFiles) {
	t.Helper()
	ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "default")
	if err != nil {
		t.Fatal(err)
	}
	ca.Lifetime = time.Hour
	issue = func(host string) security.CertFiles {
		files, err := ca.Issue("n", host)
		if err != nil {
			t.Fatal(err)
		}
		return files
	}
	return sourceOf(t, issue("n"), Config{Address: "n:1"}), issue
}

// A node that listens on all addresses knows only later which of them other nodes dial.
func TestRenewalWithoutTheChosenAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, issue := withFiles(t)
		source := sourceOf(t, issue("10.0.0.1"), Config{Address: "[::]:1"})
		source.SetAddress("10.0.0.1:1")
		first, _ := source.Current()
		issue("fd00::1")
		time.Sleep(time.Minute)
		if cfg, err := source.Current(); err != nil || cfg != first {
			t.Errorf("a certificate that other nodes refuse was taken up: %v", err)
		}
	})
}

func TestRenewalForAnotherHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, issue := withFiles(t)
		first, _ := source.Current()
		issue("n.example")
		time.Sleep(time.Minute)
		if cfg, err := source.Current(); err != nil || cfg != first {
			t.Errorf("the certificate for another host was taken up: %v", err)
		}
		if err := source.RenewalError(); err == nil || !strings.Contains(err.Error(), "does not list n,") {
			t.Error(err)
		}
		time.Sleep(time.Hour)
		issue("n.example")
		if _, err := source.Current(); err == nil || !strings.Contains(err.Error(), "does not list n,") {
			t.Errorf("after the first has expired: %v", err)
		}
		issue("n")
		time.Sleep(time.Minute)
		if cfg, err := source.Current(); err != nil || cfg == first || source.RenewalError() != nil {
			t.Errorf("a good certificate was not taken up: %v", err)
		}
	})
}

// The certificate of another node is refused, whatever files were read in between.
func TestRenewalForAnotherNode(t *testing.T) {
	ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "bank")
	if err != nil {
		t.Fatal(err)
	}
	with := func(uris ...*url.URL) *x509.Certificate {
		leaf, err := x509.ParseCertificate(testkit.Signed(t, ca.Dir(), time.Now(), uris...).Certificates[0].Certificate[0])
		if err != nil {
			t.Fatal(err)
		}
		return leaf
	}
	of := func(node string) *x509.Certificate { return with(security.NodeURI("bank", node)) }
	r := peerRequirements{domain: "bank"}
	if own, other := r.checkRenewal(with(), of("n")), r.checkRenewal(with(), with(security.NodeURI("bank.example", "n"))); own != nil || other == nil {
		t.Errorf("the first name, of its cluster: %v; of one that the others do not accept: %v", own, other)
	}
	if own, other := r.checkRenewal(of("n"), of("n")), r.checkRenewal(of("n"), of("m")); own != nil || other == nil {
		t.Errorf("its own: %v; that of another node: %v", own, other)
	}
}

// The first certificate with a name is of another cluster. The right one that follows is compared with the one in use.
func TestRenewalAfterARefusedName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "bank")
		if err != nil {
			t.Fatal(err)
		}
		files, err := ca.Issue("n", "127.0.0.1")
		if err != nil {
			t.Fatal(err)
		}
		replace := func(uris ...*url.URL) {
			cfg := testkit.Signed(t, ca.Dir(), time.Now(), uris...)
			key, err := x509.MarshalPKCS8PrivateKey(cfg.Certificates[0].PrivateKey)
			err = errors.Join(err, os.WriteFile(files.KeyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600),
				os.WriteFile(files.CertFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cfg.Certificates[0].Certificate[0]}), 0o600))
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
		replace()
		source := sourceOf(t, files, Config{Address: "127.0.0.1:1", Cluster: "bank"})
		used, _ := source.Current()
		for _, step := range []struct {
			cluster, node string
			taken         bool
		}{{"other", "n", false}, {"bank", "n", true}, {"bank", "m", false}, {"bank", "n", true}} {
			replace(security.NodeURI(step.cluster, step.node))
			unused := source.RenewalError()
			now, err := source.Current()
			if err != nil || (now != used) != step.taken || (unused == nil) != step.taken {
				t.Fatalf("%+v: %v, %v", step, unused, err)
			}
			used = now
		}
	})
}

// With a server name, a renewal may drop the node's own host, and must keep that name.
func TestRenewalOfASharedCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const serviceName = "payments.bank.svc"
		ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "bank")
		if err != nil {
			t.Fatal(err)
		}
		files, err := ca.Issue("n", "n", serviceName)
		if err != nil {
			t.Fatal(err)
		}
		source := sourceOf(t, files, Config{Address: "n:1", ServerName: serviceName})
		for _, renewal := range []struct {
			host     string
			accepted bool
		}{{"n", false}, {serviceName, true}} {
			if _, err := ca.IssueShared("n", renewal.host); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			used, err := source.Certificate()
			if err != nil {
				t.Fatal(err)
			}
			if accepted := slices.Equal(used.DNSNames, []string{renewal.host}); accepted != renewal.accepted || (source.RenewalError() == nil) != accepted {
				t.Errorf("a renewal for %s: the node uses %v, and reports %v", renewal.host, used.DNSNames, source.RenewalError())
			}
		}
	})
}
