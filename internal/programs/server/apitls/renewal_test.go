package apitls

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/security"
)

const day = 24 * time.Hour

// certificateFor returns a certificate, valid from now, for the hosts in a list. A word such as node=n1 names a node instead.
func certificateFor(hosts string, lifetime time.Duration) *x509.Certificate {
	cert := &x509.Certificate{NotBefore: time.Now(), NotAfter: time.Now().Add(lifetime)}
	for host := range strings.FieldsSeq(hosts) {
		if node, isNode := strings.CutPrefix(host, "node="); isNode {
			cert.URIs = []*url.URL{security.NodeURI("default", node)}
		} else if ip := net.ParseIP(host); ip != nil {
			cert.IPAddresses = append(cert.IPAddresses, ip)
		} else {
			cert.DNSNames = append(cert.DNSNames, host)
		}
	}
	return cert
}

// installed is the files of a certificate.
type installed struct {
	t        *testing.T
	certFile string
	keyFile  string
}

func newInstalled(t *testing.T, chain ...*x509.Certificate) installed {
	dir := t.TempDir()
	files := installed{t, filepath.Join(dir, "api.pem"), filepath.Join(dir, "api.key")}
	files.replace(chain...)
	return files
}

// replace writes self-signed certificates, which is enough for a server.
func (f installed) replace(chain ...*x509.Certificate) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(f.t, err)
	var text []byte
	for _, cert := range chain {
		der, err := x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)
		must(f.t, err)
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	must(f.t, err)
	must(f.t, os.WriteFile(f.certFile, text, 0o600))
	must(f.t, os.WriteFile(f.keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600))
}

func (f installed) open(log *slog.Logger, hosts ...string) *Certificate {
	c, err := Open(f.certFile, f.keyFile, log, hosts...)
	must(f.t, err)
	return c
}

func served(c *Certificate) *x509.Certificate {
	shown, _ := c.TLS().GetCertificate(nil)
	return shown.Leaf
}

// A renewal is refused only if it lists no name by which clients reach this machine, or is evidently that of another machine.
func TestNamesOfARenewal(t *testing.T) {
	for _, c := range []struct {
		known   string
		used    string
		next    string
		refused bool
	}{
		{"node1", "node1 node1.bank.test", "node1.bank.test", false},
		{"node1", "node1 cache.bank.test", "cache.bank.test", false},
		{"node1", "node1 cache.bank.test", "cache.bank.test cache-dr.bank.test", false},
		{"node1", "node1 node1.bank.test", "*.bank.test", false},
		{"node1", "node1 localhost", "NODE1.bank.test localhost", false},
		{"node1", "node1 node1.bank.test", "node1.bank.test cache", false},
		{"node1 node1.bank.test", "node1 node1.bank.test", "node1.bank.test", false},
		{"node1 10.0.0.1", "10.0.0.1 vm7.bank.test", "vm7.bank.test", false},
		{"node1 10.0.0.1", "10.0.0.1 node1.bank.test", "10.0.0.9 node1.bank.test", false},
		{"node1", "node=node1 node1 cache.bank.test", "cache.bank.test", false},
		{"node1", "node=node1 node1", "node=renamed node1", false},
		{"node1 10.0.0.1", "node=node1 10.0.0.1 cache.bank.test", "node=node1 10.0.0.9 cache.bank.test", false},

		{"node1", "node1 node1.bank.test", "node2 node2.bank.test", true},
		{"node1", "node1 cache.bank.test", "node2 cache.bank.test", true},
		{"node1", "node1 node1.bank.test cache.bank.test", "node2.bank.test cache.bank.test", true},
		{"node1.bank.test", "node1.bank.test cache.bank.test", "node2.bank.test cache.bank.test", true},
		{"10.0.0.1", "10.0.0.1 cache.bank.test", "10.0.0.2 cache.bank.test", true},
		{"", "node=node1 vm1.bank.test cache.bank.test", "node=node2 vm2.bank.test cache.bank.test", true},
		{"node1", "node1.bank.test", "node1.other.test", true},
		{"node1", "node1.bank.test localhost", "localhost", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			files := newInstalled(t, certificateFor(c.used, day))
			cert := files.open(slog.New(slog.DiscardHandler), strings.Fields(c.known)...)
			first := served(cert)
			files.replace(certificateFor(c.next, 90*day))
			cert.Unused()
			time.Sleep(time.Minute)
			if kept, why := served(cert).Equal(first), cert.Unused(); kept != c.refused || (why != "") != c.refused {
				t.Errorf("known as %q, from %q to %q: the old one is kept: %v; %s", c.known, c.used, c.next, kept, why)
			}
		})
	}
}

func TestLostNamesAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		files := newInstalled(t, certificateFor("node1 node1.bank.test", 90*day))
		cert := files.open(slog.New(slog.NewTextHandler(&log, nil)), "node1")
		files.replace(certificateFor("node1.bank.test", 90*day))
		for range 3 {
			time.Sleep(time.Minute)
			served(cert)
		}
		if strings.Count(log.String(), "hosts=node1\n") != 1 {
			t.Errorf("the log is %q", &log)
		}
	})
}

// From the moment that no client accepts the certificate in use, any other one is served.
func TestExpiredCertificateIsReplacedAtOnce(t *testing.T) {
	for name, lifetimes := range map[string][2]time.Duration{"leaf": {time.Hour, day}, "intermediate": {day, time.Hour}} {
		synctest.Test(t, func(t *testing.T) {
			files := newInstalled(t, certificateFor("node1", lifetimes[0]), certificateFor("", lifetimes[1]))
			cert := files.open(slog.New(slog.DiscardHandler), "node1")
			first := served(cert)
			files.replace(certificateFor("node2", 90*day))
			time.Sleep(time.Hour - time.Second)
			if !served(cert).Equal(first) {
				t.Errorf("%s: another machine's certificate replaced a valid one", name)
			}
			time.Sleep(2 * time.Second)
			if served(cert).Equal(first) {
				t.Errorf("%s: the expired certificate is served", name)
			}
		})
	}
}
