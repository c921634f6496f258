// Package renewal keeps the certificate of a running process current, for the port of a node and for the API of a server.
//
// A Source rereads its files at intervals. It keeps the certificate in use while the files are half written, hold one that the
// other side would refuse, or are on a disk that hangs, and it says why. No method waits long.
//
// The package has no locks of its own.
package renewal

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/security"
)

const (
	// interval is the age at which the files are read again.
	interval = 30 * time.Second
	// silenceAlarm is the time without an answer from which Unused reports it.
	silenceAlarm = 10 * time.Second
)

// Files says how to get a certificate.
type Files struct {
	// Load reads the files. The first certificate of the result has a Leaf.
	Load func() (*tls.Config, error)
	// Refuse returns why a certificate must not replace the one in use.
	Refuse func(used, next *tls.Certificate) error
}

// Source supplies a TLS configuration. It is safe for concurrent use.
type Source struct {
	files   Files
	used    atomic.Pointer[loaded] // nil with a provider
	current *outside.Latest[*tls.Config]
	check   *outside.Latest[struct{}]
}

// loaded is a configuration, and when to read the files again.
type loaded struct {
	cfg *tls.Config
	due time.Time
}

// loadedAt notes that the files were read. They are read again after an interval, or as soon as the certificate expires.
func loadedAt(cfg *tls.Config, now time.Time) *loaded {
	due := now.Add(interval)
	if end := FirstToExpire(&cfg.Certificates[0]).NotAfter; !end.Before(now) && end.Before(due) {
		due = end.Add(time.Nanosecond)
	}
	return &loaded{cfg: cfg, due: due}
}

// FirstToExpire returns the leaf, or a certificate that is sent with it and expires earlier.
func FirstToExpire(chain *tls.Certificate) *x509.Certificate {
	first := chain.Leaf
	for _, raw := range chain.Certificate {
		if c, err := x509.ParseCertificate(raw); err == nil && c.NotAfter.Before(first.NotAfter) {
			first = c
		}
	}
	return first
}

// FromFiles reads the files for the first time, on the caller's goroutine.
func FromFiles(files Files) (*Source, error) {
	first, err := files.Load()
	if err != nil {
		return nil, err
	}
	s := &Source{files: files}
	s.used.Store(loadedAt(first, time.Now()))
	s.current = outside.NewLatest(first, s.reload)
	s.check = outside.NewLatest(struct{}{}, func() (struct{}, error) {
		_, err := s.successor()
		return struct{}{}, err
	})
	return s, nil
}

// FromProvider asks a function that does its own renewal, for the first time on the caller's goroutine.
func FromProvider(provide func() (*tls.Config, error)) (*Source, error) {
	first, err := provide()
	if err != nil {
		return nil, err
	}
	nothing := func() (struct{}, error) { return struct{}{}, nil }
	return &Source{current: outside.NewLatest(first, provide), check: outside.NewLatest(struct{}{}, nothing)}, nil
}

// successor returns the configuration in the files, if it may replace the one in use.
func (s *Source) successor() (*tls.Config, error) {
	next, err := s.files.Load()
	if err != nil {
		return nil, err
	}
	return next, s.files.Refuse(&s.Last().Certificates[0], &next.Certificates[0])
}

func leafOf(cfg *tls.Config) *x509.Certificate { return cfg.Certificates[0].Leaf }

func (s *Source) reload() (*tls.Config, error) {
	used, now := s.used.Load(), time.Now()
	if now.Before(used.due) {
		return used.cfg, nil
	}
	next, err := s.successor()
	if err != nil && now.After(leafOf(used.cfg).NotAfter) {
		return nil, err
	}
	if err != nil {
		next = used.cfg
	}
	s.used.CompareAndSwap(used, loadedAt(next, now)) // a read that has hung must not undo a later one
	return s.Last(), nil
}

// Current returns the configuration for a new connection. It fails once the certificate in use has expired without a successor.
func (s *Source) Current() (*tls.Config, error) { return s.current.Get() }

// Last returns what was last accepted from the files, even if it has expired. It is not for a Source with a provider.
func (s *Source) Last() *tls.Config { return s.used.Load().cfg }

// Unused returns why the present contents of the files cannot be used; nil if they can.
func (s *Source) Unused() error {
	_, err := s.check.Get()
	if silence := max(s.check.Silence(), s.current.Silence()); silence >= silenceAlarm {
		return fmt.Errorf("the certificate provider, or the disk with the certificate files, has not responded for %v", silence.Round(time.Second))
	}
	return err
}

// Busy implements outside.Caller.
func (s *Source) Busy() bool { return s.current.Busy() || s.check.Busy() }

// CheckOwner returns an error if the next certificate is not for the same machine as the one in use: it has lost one of the hosts by
// which that machine is known, or names another node.
func CheckOwner(used, next *x509.Certificate, hosts ...string) error {
	ownCluster, own, named, _ := security.NodeOf(used)
	cluster, node, found, _ := security.NodeOf(next)
	if named && found && (cluster != ownCluster || node != own) {
		return fmt.Errorf("the new certificate is for node %q of cluster %q, but the current one is for node %q of cluster %q; "+
			"install this node's files, or restart the node if the change is intended", node, cluster, own, ownCluster)
	}
	for _, host := range hosts {
		if used.VerifyHostname(host) == nil && next.VerifyHostname(host) != nil {
			return fmt.Errorf("the new certificate does not list %s, by which this machine is reached; install its own files, or restart if the change is intended", host)
		}
	}
	return nil
}

const (
	// defaultLeadTime is how long before its end a certificate is reported, but at most for the last quarter of its lifetime.
	defaultLeadTime = 14 * 24 * time.Hour
	// A certificate with at most shortLifetime is surely renewed by a program, and is reported only in the last 4% of it.
	// Vault Agent renews at 85 to 95%, and Vault's default lifetime is 32 days.
	shortLifetime = 35 * 24 * time.Hour
)

// ExpiresSoon reports whether a leaf certificate has expired, or will within leadTime. 0 selects a lead time that suits its lifetime.
func ExpiresSoon(cert *x509.Certificate, now time.Time, leadTime time.Duration) bool {
	lifetime := cert.NotAfter.Sub(cert.NotBefore)
	switch {
	case leadTime != 0:
	case lifetime <= shortLifetime:
		leadTime = lifetime / 25
	default:
		leadTime = min(defaultLeadTime, lifetime/4)
	}
	return cert.NotAfter.Sub(now) <= max(leadTime, 0)
}
