package security

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// TLS specifies the source of a node's credentials: either all three files, or
// Provider.
type TLS struct {
	CertFile string // PEM certificate of the node, followed by any intermediates
	KeyFile  string // PEM private key
	CAFile   string // PEM bundle of the CAs that sign node certificates
	Provider func() (*tls.Config, error)
}

// Credentials validates the current credentials and returns a function to call for
// each new connection. Files are reloaded periodically, and a Provider may return
// different credentials on any call.
func (t TLS) Credentials() (func() (*tls.Config, error), error) {
	files := t.CertFile != "" || t.KeyFile != "" || t.CAFile != ""
	switch {
	case files && t.Provider != nil:
		return nil, fmt.Errorf("%w: certificate files and a provider are mutually exclusive; set only one", base.ErrInvalid)
	case t.Provider != nil:
		cfg, err := t.Provider()
		if err == nil {
			err = CheckTLS(cfg, time.Now())
		}
		if err != nil {
			return nil, invalid("the certificate provider", err)
		}
		return t.Provider, nil
	case files:
		f := &fileCredentials{TLS: t}
		if err := f.read(); err != nil {
			return nil, err
		}
		return f.current, nil
	default:
		return nil, fmt.Errorf("%w: no certificates configured; specify a certificate, key and CA file, or a provider", base.ErrInvalid)
	}
}

// LoadTLS reads PEM files and returns a configuration for both the server and
// client side of a node. The caller must not modify it. The error wraps
// cache.ErrInvalid and lists the problems in all three files.
func LoadTLS(certFile, keyFile, caFile string) (*tls.Config, error) {
	certs, certErr := readCertificates(certFile, "certificate")
	key, keyErr := readKey(keyFile)
	cas, caErr := readCertificates(caFile, "CA")
	if err := errors.Join(certErr, keyErr, caErr); err != nil {
		return nil, err
	}
	if !keyMatches(certs[0], key) {
		return nil, invalid(keyFile, fmt.Errorf("the key does not match the first certificate in %s; specify the matching key", certFile))
	}
	cert := tls.Certificate{PrivateKey: key, Leaf: certs[0]}
	for _, c := range certs {
		cert.Certificate = append(cert.Certificate, c.Raw)
	}
	pool := x509.NewCertPool()
	for _, ca := range cas {
		pool.AddCert(ca)
	}
	if err := checkNode(certs, pool, time.Now()); err != nil {
		if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
			err = fmt.Errorf("%w; the CA that issued it, %q, is not in %s", err, certs[len(certs)-1].Issuer, caFile)
		}
		return nil, invalid(certFile, err)
	}
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{cert},
		RootCAs:      pool,
		ClientCAs:    pool,
		ClientAuth:   tls.RequireAndVerifyClientCert,
	}, nil
}

// CheckTLS returns an error if a node cannot use cfg at the given time. It cannot
// check certificates that are selected by a callback.
func CheckTLS(cfg *tls.Config, now time.Time) error {
	switch {
	case cfg == nil:
		return invalid("", errors.New("there is no TLS configuration"))
	case cfg.InsecureSkipVerify:
		return invalid("", errors.New("InsecureSkipVerify must not be set, because nodes verify each other"))
	case cfg.RootCAs == nil && cfg.ClientCAs == nil:
		return invalid("", errors.New("neither RootCAs nor ClientCAs is set; one must contain the CA that signs node certificates"))
	case len(cfg.Certificates) == 0 && (cfg.GetCertificate == nil || cfg.GetClientCertificate == nil):
		return invalid("", errors.New("there is no certificate: set Certificates, or both GetCertificate and GetClientCertificate"))
	case len(cfg.Certificates) == 0:
		return nil
	}
	var chain []*x509.Certificate
	for _, raw := range cfg.Certificates[0].Certificate {
		c, err := x509.ParseCertificate(raw)
		if err != nil {
			return invalid("", fmt.Errorf("a certificate cannot be read: %w", err))
		}
		chain = append(chain, c)
	}
	key, ok := cfg.Certificates[0].PrivateKey.(crypto.Signer)
	if len(chain) == 0 || !ok || !keyMatches(chain[0], key) {
		return invalid("", errors.New("the private key does not match the certificate"))
	}
	roots := cfg.RootCAs
	if roots == nil {
		roots = cfg.ClientCAs
	}
	if err := checkNode(chain, roots, now); err != nil {
		return invalid("", err)
	}
	return nil
}

// Chain returns the certificate chain of cfg, from the node's certificate to the
// CA's. Peers reject the node once any certificate in it expires. If there are
// several valid chains, Chain returns the one that expires last. It returns nil if
// cfg selects its certificate with a callback.
func Chain(cfg *tls.Config, now time.Time) []*x509.Certificate {
	if cfg == nil || len(cfg.Certificates) == 0 {
		return nil
	}
	var sent []*x509.Certificate
	intermediates := x509.NewCertPool()
	for _, raw := range cfg.Certificates[0].Certificate {
		c, err := x509.ParseCertificate(raw)
		if err != nil {
			return sent
		}
		if sent = append(sent, c); len(sent) > 1 {
			intermediates.AddCert(c)
		}
	}
	if len(sent) == 0 {
		return nil
	}
	options := x509.VerifyOptions{Roots: cfg.RootCAs, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	if options.Roots == nil {
		options.Roots = cfg.ClientCAs
	}
	for _, at := range []time.Time{now, sent[0].NotBefore.Add(time.Second)} { // if a certificate has expired, try a time at which all were valid
		options.CurrentTime = at
		if chains, err := sent[0].Verify(options); err == nil {
			return slices.MaxFunc(chains, func(a, b []*x509.Certificate) int { return Expiry(a).Compare(Expiry(b)) })
		}
	}
	return sent[:1]
}

// Expiry returns the earliest expiry time of the certificates in chain.
func Expiry(chain []*x509.Certificate) time.Time {
	first := chain[0].NotAfter
	for _, c := range chain {
		if c.NotAfter.Before(first) {
			first = c.NotAfter
		}
	}
	return first
}

// checkNode returns an error unless a node can both accept and open connections with a certificate chain. chain[0] is the node's own
// certificate.
func checkNode(chain []*x509.Certificate, roots *x509.CertPool, now time.Time) error {
	leaf := chain[0]
	switch {
	case now.Before(leaf.NotBefore):
		return fmt.Errorf("the certificate is not valid before %s, but the current time is %s; correct the clock or wait", utc(leaf.NotBefore), utc(now))
	case now.After(leaf.NotAfter):
		return fmt.Errorf("the certificate expired at %s; issue a new one", utc(leaf.NotAfter))
	case len(leaf.DNSNames)+len(leaf.IPAddresses) == 0:
		return errors.New("the certificate lists no host; issue one whose subject alternative names include the host name or IP address that other nodes dial")
	case leaf.KeyUsage != 0 && leaf.KeyUsage&x509.KeyUsageDigitalSignature == 0:
		return errors.New("the certificate lacks the key usage digitalSignature; issue one that has it")
	}
	if missing := missingUsages(leaf); missing != "" {
		return fmt.Errorf("the certificate lacks the extended key usage %s; a node accepts and opens connections, so issue one with both serverAuth and clientAuth", missing)
	}
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		options := x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage}}
		if _, err := leaf.Verify(options); err != nil {
			return fmt.Errorf("the certificate cannot be verified by other nodes: %w", err)
		}
	}
	return nil
}

// missingUsages names which of the extended key usages serverAuth and clientAuth a certificate lacks. A certificate without any
// extended key usage is valid for all purposes.
func missingUsages(leaf *x509.Certificate) string {
	has := func(u x509.ExtKeyUsage) bool { return slices.Contains(leaf.ExtKeyUsage, u) }
	if len(leaf.ExtKeyUsage)+len(leaf.UnknownExtKeyUsage) == 0 || has(x509.ExtKeyUsageAny) {
		return ""
	}
	var missing []string
	if !has(x509.ExtKeyUsageServerAuth) {
		missing = append(missing, "serverAuth")
	}
	if !has(x509.ExtKeyUsageClientAuth) {
		missing = append(missing, "clientAuth")
	}
	return strings.Join(missing, " and ")
}

// keyMatches reports whether key is the private key of the certificate.
func keyMatches(cert *x509.Certificate, key crypto.Signer) bool {
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(cert.PublicKey)
}

func utc(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// invalid returns err wrapped in base.ErrInvalid. name, if not empty, is the file or other source that has the problem.
func invalid(name string, err error) error {
	if name != "" {
		err = fmt.Errorf("%s: %w", name, err)
	}
	if errors.Is(err, base.ErrInvalid) {
		return err
	}
	return fmt.Errorf("%w: %w", base.ErrInvalid, err)
}
