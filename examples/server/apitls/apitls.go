// Package apitls is the TLS of the API: a certificate that may be renewed on the disk while the server runs.
package apitls

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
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

// Certificate is the certificate of the API. It follows its files under the same rules as that of a node. It is safe for concurrent use.
type Certificate struct {
	source  *renewal.Source
	failing atomic.Pointer[time.Time] // since when Unused has found the files unusable; nil if they are not
}

// Open reads the files. hosts are names by which clients may know this server: a renewal must keep those that the certificate lists.
func Open(certFile, keyFile string, log *slog.Logger, hosts ...string) (*Certificate, error) {
	source, err := renewal.FromFiles(renewal.Files{
		Load:   func() (*tls.Config, error) { return load(certFile, keyFile) },
		Refuse: func(used, next *x509.Certificate) error { return refusal(used, next, hosts) },
	})
	if err != nil {
		return nil, err
	}
	if problem := Problem(&source.Last().Certificates[0], time.Now()); problem != "" {
		log.Warn(problem, "file", certFile)
	}
	return &Certificate{source: source}, nil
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
		return &c.source.Last().Certificates[0], nil
	}}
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
func refusal(used, next *x509.Certificate, hosts []string) error {
	now := time.Now()
	switch {
	case now.After(used.NotAfter):
		return nil
	case now.Before(next.NotBefore) || now.After(next.NotAfter):
		return fmt.Errorf("the new certificate is valid from %v to %v", next.NotBefore.UTC(), next.NotAfter.UTC())
	}
	if err := renewal.CheckOwner(used, next, hosts...); err != nil {
		return err
	}
	names := publicNames(used)
	kept := func(name string) bool {
		return slices.Contains(publicNames(next), name) || next.VerifyHostname(name) == nil
	}
	covered := func(name string) bool { return used.VerifyHostname(name) == nil } // by a wildcard
	if len(names) > 0 && !slices.ContainsFunc(names, kept) && !slices.ContainsFunc(publicNames(next), covered) {
		return errors.New("the new certificate lists none of the hosts of the current one; install this server's own files, or restart it if the change is intended")
	}
	return nil
}

// publicNames returns the hosts of a certificate, without those that every machine has.
func publicNames(cert *x509.Certificate) []string {
	names := slices.DeleteFunc(slices.Clone(cert.DNSNames), func(name string) bool { return name == "localhost" })
	for _, ip := range slices.DeleteFunc(slices.Clone(cert.IPAddresses), net.IP.IsLoopback) {
		names = append(names, ip.String())
	}
	return names
}

// Problem says when a certificate, or one that is sent with it, expires if that is soon, or was; "" if all are good for
// long.
func Problem(shown *tls.Certificate, now time.Time) string {
	cert := shown.Leaf
	for _, raw := range shown.Certificate {
		if c, err := x509.ParseCertificate(raw); err == nil && c.NotAfter.Before(cert.NotAfter) {
			cert = c
		}
	}
	left, until := cert.NotAfter.Sub(now), cert.NotAfter.UTC().Format(time.RFC3339)
	switch {
	case left <= 0:
		return fmt.Sprintf("the API certificate expired at %s; clients cannot connect to this server", until)
	case renewal.ExpiresSoon(cert, now):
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
