package identity

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
)

// TLS returns base with a request for a client certificate, for as long as the file has a CA. The handshake only proves that
// the client holds the private key. Certificate checks the rest, so clients with tokens and health probes still connect, and a
// rejection reaches the client and the audit log with its reason.
func (v *Verifier) TLS(base *tls.Config) *tls.Config {
	config := base.Clone()
	config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		t := v.trust.Load()
		if len(t.authorities) == 0 {
			return nil, nil
		}
		asking := base.Clone()
		asking.ClientAuth = tls.RequestClientCert
		asking.ClientCAs = t.clientCAs // lets browsers offer only suitable certificates
		return asking, nil
	}
	return config
}

// maxChainLength bounds the work for a stranger's certificate, and the size of a cached one.
const maxChainLength = 8

// Certificate is like Token for the certificates of a completed TLS handshake, leaf first.
func (v *Verifier) Certificate(chain []*x509.Certificate, source string) cache.Identity {
	if len(chain) == 0 || len(chain) > maxChainLength {
		return rejected(source, fmt.Errorf("the client sent %d certificates; expected 1 to %d", len(chain), maxChainLength))
	}
	leaf := string(chain[0].Raw)
	if c := v.certificates.find(leaf); c != nil {
		if _, err := c.roles(); err == nil { // otherwise the client may now have a renewed intermediate
			return c.identity(source)
		}
	}
	c := &credential{text: leaf, generation: &v.generation}
	c.verify = func() verdict { return v.trust.Load().verifyCertificate(chain) }
	v.certificates.keep(c)
	return c.identity(source)
}

// authority is a set of CAs that issue client certificates.
type authority struct {
	mapping
	cas        []*x509.Certificate
	roots      *x509.CertPool
	revoked    map[serial]bool
	nextUpdate time.Time // the earliest of the revocation lists; zero without any
	// listed has the public keys of the CAs that have a revocation list. It is nil without crl_file.
	listed map[string]bool
	// unlisted is the subject of a CA whose certificates are accepted although crl_file has no list of it.
	unlisted atomic.Pointer[string]
}

// serial identifies a certificate.
type serial struct {
	issuer string
	number string
}

func loadAuthority(f *files, c *authorityConfig) (*authority, error) {
	cas, err := f.certificates(c.CAFile)
	if err != nil {
		return nil, err
	}
	a := &authority{
		mapping: mapping{provider: c.Name, nameFrom: []string{"cn", "uri", "dns", "email"}, bindings: c.Bindings},
		cas:     cas,
		roots:   poolOf(cas),
		revoked: map[serial]bool{},
	}
	if c.NameFrom != "" {
		a.nameFrom = []string{c.NameFrom}
	}
	if c.CRLFile == "" {
		return a, nil
	}
	lists, err := readObjects(f, c.CRLFile, "X509 CRL", x509.ParseRevocationList)
	if err != nil {
		return nil, err
	}
	a.listed = map[string]bool{}
	for _, list := range lists {
		if err := a.addRevocations(list); err != nil {
			return nil, fmt.Errorf("%s: %w", c.CRLFile, err)
		}
	}
	a.noteUnlisted(cas)
	return a, nil
}

// noteUnlisted records a CA whose revocations are unknown, although the entry checks revocations.
func (a *authority) noteUnlisted(cas []*x509.Certificate) {
	for _, ca := range cas {
		if a.listed != nil && !a.listed[string(ca.RawSubjectPublicKeyInfo)] {
			a.unlisted.Store(new(ca.Subject.String()))
		}
	}
}

func (a *authority) addRevocations(list *x509.RevocationList) error {
	signer := slices.IndexFunc(a.cas, func(ca *x509.Certificate) bool { return list.CheckSignatureFrom(ca) == nil })
	if signer < 0 {
		return fmt.Errorf("the revocation list of %q is not signed by a CA in ca_file", list.Issuer)
	}
	marksDelta := func(e pkix.Extension) bool { return e.Id.String() == "2.5.29.27" }
	if !slices.ContainsFunc(list.Extensions, marksDelta) { // a delta list has only the changes since a full one
		a.listed[string(a.cas[signer].RawSubjectPublicKeyInfo)] = true
	}
	issuer := string(a.cas[signer].RawSubject)
	for _, entry := range list.RevokedCertificateEntries {
		a.revoked[serial{issuer, entry.SerialNumber.String()}] = true
	}
	if !list.NextUpdate.IsZero() && (a.nextUpdate.IsZero() || list.NextUpdate.Before(a.nextUpdate)) {
		a.nextUpdate = list.NextUpdate
	}
	return nil
}

// verifyCertificate returns the verdict of the first entry whose CAs have issued the certificate.
func (t *trust) verifyCertificate(sent []*x509.Certificate) verdict {
	why := errors.New("it is not issued by a CA in the identities file, or an intermediate certificate is missing")
	for _, a := range t.authorities {
		chains, err := sent[0].Verify(x509.VerifyOptions{
			Roots:         a.roots,
			Intermediates: poolOf(sent[1:]),
			KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		})
		if err == nil {
			return a.judge(chains)
		}
		if _, foreign := errors.AsType[x509.UnknownAuthorityError](err); !foreign {
			why = err
		}
	}
	return verdict{err: fmt.Errorf("the client certificate %.200q is not valid: %w", sent[0].Subject, why)}
}

// judge maps a certificate with its verified chains. It lasts as long as its longest-lived chain.
func (a *authority) judge(chains [][]*x509.Certificate) verdict {
	leaf := chains[0][0]
	v := verdict{id: fmt.Sprintf("cert:%X", leaf.SerialNumber.Bytes())}
	v.name, v.roles, v.err = a.apply(fieldsOf(leaf))
	a.noteUnlisted(slices.MinFunc(chains, func(a, b []*x509.Certificate) int { return len(a) - len(b) })[1:])
	for _, chain := range chains {
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(v.expires) {
			v.expires = first.NotAfter
		}
		for _, c := range chain {
			if a.revoked[serial{string(c.RawIssuer), c.SerialNumber.String()}] {
				v.err = fmt.Errorf("the certificate %.200q is revoked", c.Subject)
			}
		}
	}
	return v
}
