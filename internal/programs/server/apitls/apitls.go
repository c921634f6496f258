// Package apitls provides the TLS configuration of the API, and reloads its certificate when the files are renewed.
package apitls

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/renewal"
)

// New returns the TLS of the API, with the certificate that the files have at the time.
func New(certFile, keyFile string, log *slog.Logger) (*tls.Config, error) {
	c, err := Open(certFile, keyFile, log)
	if err != nil {
		return nil, err
	}
	return c.TLS(), nil
}

// Certificate is the certificate of the API. It follows its files, unless clients could not use what these hold. It is safe for
// concurrent use.
type Certificate struct {
	log     *slog.Logger
	served  atomic.Pointer[x509.Certificate] // the leaf of the last handshake
	source  *renewal.Source
	failing atomic.Pointer[time.Time] // since when Unused has found the files unusable; nil if they are not
}

// Options say where a certificate is, and how to watch it.
type Options struct {
	CertFile string
	KeyFile  string
	// Hosts are names of this machine. They tell a renewal from the certificate of another server that shares some of its names.
	Hosts []string
	// LeadTime is that of ProblemWithin, for the warning at the start.
	LeadTime time.Duration
}

// Open is OpenWith for the default lead time.
func Open(certFile, keyFile string, log *slog.Logger, hosts ...string) (*Certificate, error) {
	return OpenWith(Options{CertFile: certFile, KeyFile: keyFile, Hosts: hosts}, log)
}

// OpenWith reads the files, and logs a warning if the certificate expires soon.
func OpenWith(opts Options, log *slog.Logger) (*Certificate, error) {
	source, err := renewal.FromFiles(renewal.Files{
		Load:   func() (*tls.Config, error) { return load(opts.CertFile, opts.KeyFile) },
		Refuse: func(used, next *tls.Certificate) error { return refusal(used, next.Leaf, opts.Hosts) },
	})
	if err != nil {
		return nil, err
	}
	first := &source.Last().Certificates[0]
	if problem := ProblemWithin(first, time.Now(), opts.LeadTime); problem != "" {
		log.Warn(problem, "file", opts.CertFile)
	}
	c := &Certificate{source: source, log: log}
	c.served.Store(first.Leaf)
	return c, nil
}

// Check returns the error that Open would.
func Check(certFile, keyFile string) error {
	_, err := load(certFile, keyFile)
	return err
}

// TLS returns a new configuration that presents the current certificate.
func (c *Certificate) TLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		_, _ = c.source.Current() // an expired certificate tells the client more than a failed handshake
		current := &c.source.Last().Certificates[0]
		c.logLostNames(current.Leaf)
		return current, nil
	}}
}

// logLostNames warns once if a renewal lacks names that clients may have used.
func (c *Certificate) logLostNames(current *x509.Certificate) {
	before := c.served.Swap(current)
	if before == current {
		return
	}
	if lost := missingNames(before, current); len(lost) > 0 {
		c.log.Warn("the renewed API certificate no longer lists some hosts; clients must use its other names", "hosts", strings.Join(lost, ","))
	}
}

// replacementTime is how long the files may disagree while they are being replaced.
const replacementTime = 10 * time.Second

// Unused says why the files cannot replace the certificate in use, once two calls some time apart have found that; else "".
func (c *Certificate) Unused() string {
	err := c.source.Unused()
	if err == nil {
		c.failing.Store(nil)
		return ""
	}
	c.failing.CompareAndSwap(nil, new(time.Now()))
	if since := c.failing.Load(); since == nil || time.Since(*since) < replacementTime {
		return ""
	}
	return "cannot load the new API certificate; this server keeps using the current one: " + err.Error()
}

// refusal returns why clients that accept one certificate would refuse the next. After an expiry any other one is better.
func refusal(used *tls.Certificate, next *x509.Certificate, hosts []string) error {
	now := time.Now()
	switch {
	case now.After(used.Leaf.NotAfter):
		return nil
	case now.Before(next.NotBefore) || now.After(next.NotAfter):
		return fmt.Errorf("the new certificate is valid from %v to %v", next.NotBefore.UTC(), next.NotAfter.UTC())
	case now.After(renewal.FirstToExpire(used).NotAfter):
		return nil
	}
	return checkNames(used.Leaf, next, hosts)
}

// Problem is ProblemWithin for the default lead time.
func Problem(shown *tls.Certificate, now time.Time) string { return ProblemWithin(shown, now, 0) }

// ProblemWithin says when a certificate, or one that is sent with it, expires if that is within leadTime or in the past; else "".
// leadTime is that of cache.AlertOptions.CertificateExpiry, where 0 selects the default.
func ProblemWithin(shown *tls.Certificate, now time.Time, leadTime time.Duration) string {
	cert := renewal.FirstToExpire(shown)
	left, until := cert.NotAfter.Sub(now), cert.NotAfter.UTC().Format(time.RFC3339)
	switch {
	case left <= 0:
		return fmt.Sprintf("the API certificate expired at %s; clients cannot connect to this server", until)
	case renewal.ExpiresSoon(cert, now, leadTime):
		return fmt.Sprintf("the API certificate expires at %s, in %v", until, left.Round(time.Minute))
	}
	return ""
}

// load is tls.LoadX509KeyPair, which would pass over a certificate of the chain that is cut or follows a byte order mark.
func load(certFile, keyFile string) (*tls.Config, error) {
	chain, err := os.ReadFile(certFile)
	key, errKey := os.ReadFile(keyFile)
	if err = cmp.Or(err, errKey); err != nil {
		return nil, fmt.Errorf("API certificate: %w", err)
	}
	mark := []byte("\uFEFF")
	chain, key = bytes.ReplaceAll(chain, mark, nil), bytes.ReplaceAll(key, mark, nil)
	cert, err := tls.X509KeyPair(chain, key)
	begun := 0
	for line := range bytes.Lines(chain) {
		if !bytes.HasPrefix(bytes.TrimSpace(line), []byte("#")) {
			begun += bytes.Count(line, []byte("-----BEGIN CERTIFICATE-----"))
		}
	}
	if err == nil && len(cert.Certificate) < begun {
		err = fmt.Errorf("only %d of the %d certificates in %s can be read; is the file truncated?", len(cert.Certificate), begun, certFile)
	}
	if err != nil {
		return nil, fmt.Errorf("API certificate: %w", err)
	}
	return &tls.Config{Certificates: []tls.Certificate{cert}}, nil
}
