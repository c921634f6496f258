package security

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// The files of a DevCA in its directory.
const (
	caCertFile = "ca.pem"
	caKeyFile  = "ca.key"
)

// The validity periods of certificates. They start devBackdate in the past, to allow for the worst clock skew between nodes.
const (
	devCALifetime   = 10 * 365 * 24 * time.Hour
	devNodeLifetime = 365 * 24 * time.Hour
	devBackdate     = time.Hour
)

// maxHosts bounds the hosts in a certificate. It is enough for all names and addresses of one machine.
const maxHosts = 64

// maxHostBytes is the longest DNS name.
const maxHostBytes = 253

// DevCA is a certificate authority for development and tests. It stores its private
// key in a file next to the certificates it issues.
type DevCA struct {
	// Lifetime is the validity period of new certificates. 0 means one year. A
	// negative value issues certificates that have already expired.
	Lifetime time.Duration

	dir, cluster string
	cert         *x509.Certificate
	key          crypto.Signer
}

// CertFiles holds the paths of a node's certificate, private key and CA bundle.
type CertFiles struct {
	CertFile, KeyFile, CAFile string
}

// NewDevCA creates a CA for the named cluster in dir. The directory is created if
// necessary and must not already contain a CA.
func NewDevCA(dir, cluster string) (*DevCA, error) {
	if err := checkName("cluster", cluster); err != nil {
		return nil, err
	}
	if err := base.CheckLocal(dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, invalid(dir, err)
	}
	if _, err := os.Lstat(filepath.Join(dir, caKeyFile)); err == nil {
		return nil, invalid(dir, errors.New("the directory already contains a CA; open that CA or choose another directory"))
	}
	if _, err := os.Lstat(filepath.Join(dir, caCertFile)); err == nil { // nodes may still trust that certificate, so do not overwrite it
		return nil, invalid(dir, fmt.Errorf("the directory contains a CA certificate, %s, but not its key; restore %s, or choose another directory for a new cluster",
			caCertFile, caKeyFile))
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{
		Subject:               pkix.Name{Organization: []string{cluster}, CommonName: "development CA of " + cluster},
		NotBefore:             now.Add(-devBackdate),
		NotAfter:              now.Add(devCALifetime),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	ca := &DevCA{dir: dir, cluster: cluster, key: key}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	if ca.cert, err = x509.ParseCertificate(der); err != nil {
		return nil, err
	}
	return ca, ca.write(key, der, caKeyFile, caCertFile)
}

// OpenDevCA opens a CA previously created in dir by [NewDevCA].
func OpenDevCA(dir string) (*DevCA, error) {
	certs, certErr := readCertificates(filepath.Join(dir, caCertFile), "CA")
	key, keyErr := readKey(filepath.Join(dir, caKeyFile))
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, err
	}
	if len(certs[0].Subject.Organization) != 1 || !certs[0].IsCA || !keyMatches(certs[0], key) {
		return nil, invalid(dir, errors.New("the directory has no development CA; create a CA in another directory"))
	}
	return &DevCA{dir: dir, cluster: certs[0].Subject.Organization[0], cert: certs[0], key: key}, nil
}

// Issue creates a certificate for node that is valid for the given IP addresses and
// DNS names. It writes the certificate and key to the CA's directory, replacing any
// earlier ones for that node.
func (ca *DevCA) Issue(node string, hosts ...string) (CertFiles, error) {
	return ca.issue(node, hosts, NodeURI(ca.cluster, node))
}

// IssueShared creates a certificate that identifies no node, for all nodes that set
// cache.TLSOptions.ServerName to one of hosts. It is otherwise like [DevCA.Issue].
// name is the base name of the files.
func (ca *DevCA) IssueShared(name string, hosts ...string) (CertFiles, error) {
	return ca.issue(name, hosts)
}

func (ca *DevCA) issue(node string, hosts []string, uris ...*url.URL) (CertFiles, error) {
	if err := checkName("node", node); err != nil {
		return CertFiles{}, err
	}
	files := CertFiles{
		CertFile: filepath.Join(ca.dir, node+".pem"),
		KeyFile:  filepath.Join(ca.dir, node+".key"),
		CAFile:   filepath.Join(ca.dir, caCertFile),
	}
	if files.CertFile == files.CAFile {
		return CertFiles{}, fmt.Errorf("%w: the files of node %q would overwrite those of the CA; choose another node name", base.ErrInvalid, node)
	}
	template, err := ca.template(node, hosts)
	if err != nil {
		return CertFiles{}, err
	}
	template.URIs = uris
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return CertFiles{}, err
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, key.Public(), ca.key)
	if err != nil {
		return CertFiles{}, err
	}
	return files, ca.write(key, der, filepath.Base(files.KeyFile), filepath.Base(files.CertFile))
}

func (ca *DevCA) template(node string, hosts []string) (*x509.Certificate, error) {
	if len(hosts) == 0 || len(hosts) > maxHosts {
		return nil, fmt.Errorf("%w: a certificate for %q needs 1 to %d hosts that other nodes dial", base.ErrInvalid, node, maxHosts)
	}
	lifetime := ca.Lifetime
	if lifetime == 0 {
		lifetime = devNodeLifetime
	}
	now := time.Now()
	template := &x509.Certificate{
		Subject:               pkix.Name{Organization: []string{ca.cluster}, CommonName: node},
		NotBefore:             now.Add(min(0, lifetime) - devBackdate),
		NotAfter:              now.Add(lifetime),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
			continue
		}
		if !isName(host, maxHostBytes) {
			return nil, fmt.Errorf("%w: %q is not an IP address or host name; omit any port and brackets", base.ErrInvalid, host)
		}
		template.DNSNames = append(template.DNSNames, host)
	}
	return template, nil
}

// write writes a key and its certificate.
func (ca *DevCA) write(key *ecdsa.PrivateKey, cert []byte, keyFile, certFile string) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return errors.Join(
		writeFile(filepath.Join(ca.dir, keyFile), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})),
		writeFile(filepath.Join(ca.dir, certFile), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})),
	)
}

// writeFile replaces a file atomically, so that no reader sees partial contents. The new file always has mode 0600, from
// os.CreateTemp.
func writeFile(file string, data []byte) error {
	f, err := os.CreateTemp(filepath.Dir(file), ".new-*")
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), file)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // the earlier error is the one to report
		return err
	}
	if dir, err := os.Open(filepath.Dir(file)); err == nil { // make the rename durable, if the system can sync directories
		_, _ = dir.Sync(), dir.Close()
	}
	return nil
}

// Dir returns the CA's directory.
func (ca *DevCA) Dir() string { return ca.dir }

// Certificate returns the CA certificate. The caller must not modify it.
func (ca *DevCA) Certificate() *x509.Certificate { return ca.cert }
