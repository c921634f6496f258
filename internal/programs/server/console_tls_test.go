//go:build linux

package server

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/identitytest"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

// browserHome is a home directory with the certificate store of a browser.
type browserHome struct {
	t   *testing.T
	dir string
}

const certificateStore = "sql:.pki/nssdb"

func newBrowserHome(t *testing.T) browserHome {
	if _, err := exec.LookPath("certutil"); err != nil {
		testkit.Missing(t, "certutil is not installed; it is in Debian's libnss3-tools")
	}
	h := browserHome{t, t.TempDir()}
	h.check(os.MkdirAll(filepath.Join(h.dir, ".pki", "nssdb"), 0o700))
	h.run("certutil", "-d", certificateStore, "-N", "--empty-password")
	return h
}

func (h browserHome) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h browserHome) run(name string, args ...string) {
	cmd := exec.Command(name, args...)
	cmd.Dir = h.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		h.t.Fatalf("%s: %v\n%s", name, err, out)
	}
}

// install adds a client certificate.
func (h browserHome) install(certificate *tls.Certificate) {
	key, err := x509.MarshalPKCS8PrivateKey(certificate.PrivateKey)
	h.check(err)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate.Certificate[0]})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	h.check(os.WriteFile(filepath.Join(h.dir, "client.pem"), text, 0o600))
	h.run("openssl", "pkcs12", "-export", "-in", "client.pem", "-out", "client.p12", "-passout", "pass:test")
	h.run("pk12util", "-d", certificateStore, "-i", "client.p12", "-W", "test")
}

// visit serves the API over HTTPS, with a certificate of a CA that the browser trusts. The browser presents its own without asking.
func (h browserHome) visit(s *server) visit {
	ca, err := security.NewDevCA(filepath.Join(h.dir, "certs"), "default")
	h.check(err)
	files, err := ca.Issue("node1", "127.0.0.1")
	h.check(err)
	certificate, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	h.check(err)
	h.run("certutil", "-d", certificateStore, "-A", "-n", "servers", "-t", "C,,", "-i", files.CAFile)
	return visit{site: s.handler(), start: func(server *httptest.Server, profile string) []string {
		server.TLS, server.EnableHTTP2 = &tls.Config{Certificates: []tls.Certificate{certificate}}, true
		if s.identities != nil {
			server.TLS = s.identities.TLS(server.TLS)
		}
		server.StartTLS()
		const preferences = `{"profile": {"content_settings": {"exceptions": {"auto_select_certificate": {"%s,*": {"setting": {"filters": [{}]}}}}}}}`
		h.check(os.MkdirAll(filepath.Join(profile, "Default"), 0o700))
		h.check(os.WriteFile(filepath.Join(profile, "Default", "Preferences"), fmt.Appendf(nil, preferences, server.URL), 0o600))
		return []string{"HOME=" + h.dir}
	}}
}

const saveAKey = `
	await open('keys?primary=account-1');
	$('textarea').value = '30';
	see(await confirm('Save'));`

func TestVisitOverHTTPS(t *testing.T) {
	testkit.RowOnly(t)
	a, adminToken, _ := newGuardedAPI(t)
	newBrowserHome(t).visit(a.server).run(t, `
		await signIn('`+adminToken+`');
		see(location.protocol + ' ' + texts('.banner'));`+saveAKey,
		"https: Healthy: all reads and writes are available.", "good: Save account-1: done.")
}

func TestVisitWithAClientCertificate(t *testing.T) {
	testkit.RowOnly(t)
	h, ca := newBrowserHome(t), identitytest.NewCA("clients", nil, time.Hour)
	h.install(ca.Issue("ann"))
	a, _, _ := newGuardedAPI(t)
	tokenFor(a, "teller", cache.PrimaryPrefix("account-"), cache.MayRead|cache.MayWrite)
	a.server.identitiesFile, a.server.asIdentity = filepath.Join(h.dir, "identities.yaml"), a.store.AsIdentity
	a.server.apiCert = "set" // without one, the identities file may have no certificates
	h.check(os.WriteFile(filepath.Join(h.dir, "ca.pem"), []byte(ca.PEM()), 0o600))
	h.check(os.WriteFile(a.server.identitiesFile, []byte("certificates: [{name: corp, ca_file: ca.pem, bindings: [{match: {cn: ann}, roles: [teller]}]}]"), 0o600))
	v := h.visit(a.server)
	h.check(a.server.openIdentities())
	defer a.server.identities.Close()
	v.run(t, `
		await loaded();
		see(shown('main h1, #user, #sign-out'));`+saveAKey,
		"corp:ann (teller); Keys", "good: Save account-1: done.")
}
