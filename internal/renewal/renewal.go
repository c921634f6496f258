// Package renewal keeps the certificate of a running process current, for the port of a node and for the API of a server.
//
// A Source rereads its files at intervals. It keeps the current certificate while the files are half written, hold a certificate that
// peers would reject, or are on a hanging disk, and it reports the reason. No method blocks for long.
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
	// interval is how often the files are read again.
	interval = 30 * time.Second
	// silenceAlarm is how long the disk or the provider must be unresponsive before Unused reports it.
	silenceAlarm = 10 * time.Second
)

// Files specifies how to load a certificate from files, and how to vet its replacement.
type Files struct {
	// Load reads the files. The first certificate of the result has a Leaf.
	Load func() (*tls.Config, error)
	// Refuse returns an error if next must not replace used, the current certificate.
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

// loadedAt returns cfg, which was read at now, with the time of the next read: after interval, or as soon as the certificate expires.
func loadedAt(cfg *tls.Config, now time.Time) *loaded {
	due := now.Add(interval)
	if end := FirstToExpire(&cfg.Certificates[0]).NotAfter; !end.Before(now) && end.Before(due) {
		due = end.Add(time.Nanosecond)
	}
	return &loaded{cfg: cfg, due: due}
}

// FirstToExpire returns the certificate in chain that expires first, which is the leaf unless an intermediate expires earlier.
func FirstToExpire(chain *tls.Certificate) *x509.Certificate {
	first := chain.Leaf
	for _, raw := range chain.Certificate {
		if c, err := x509.ParseCertificate(raw); err == nil && c.NotAfter.Before(first.NotAfter) {
			first = c
		}
	}
	return first
}

// FromFiles returns a Source that reads files. The first read runs on the caller's goroutine.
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

// FromProvider returns a Source that calls provide, which handles renewal itself. The first call runs on the caller's goroutine.
func FromProvider(provide func() (*tls.Config, error)) (*Source, error) {
	first, err := provide()
	if err != nil {
		return nil, err
	}
	nothing := func() (struct{}, error) { return struct{}{}, nil }
	return &Source{current: outside.NewLatest(first, provide), check: outside.NewLatest(struct{}{}, nothing)}, nil
}

// successor reads the configuration in the files, and returns an error unless it may replace the current one.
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
	s.used.CompareAndSwap(used, loadedAt(next, now)) // a read that hung must not overwrite the result of a later read
	return s.Last(), nil
}

// Current returns the configuration for a new connection. It fails once the certificate in use has expired without a successor.
func (s *Source) Current() (*tls.Config, error) { return s.current.Get() }

// Last returns the configuration that was last accepted from the files, even if it has expired. It must not be called on a Source from
// FromProvider.
func (s *Source) Last() *tls.Config { return s.used.Load().cfg }

// Unused returns an error if the current contents of the files cannot be used, or if the disk or the provider does not respond.
func (s *Source) Unused() error {
	_, err := s.check.Get()
	if silence := max(s.check.Silence(), s.current.Silence()); silence >= silenceAlarm {
		return fmt.Errorf("the certificate provider, or the disk with the certificate files, has not responded for %v", silence.Round(time.Second))
	}
	return err
}

// Busy implements outside.Caller.
func (s *Source) Busy() bool { return s.current.Busy() || s.check.Busy() }

// CheckOwner returns an error if next is not for the same machine as used, the current certificate. That is the case if next names
// another node, or lacks one of hosts that used lists.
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
	// defaultLeadTime is how long before its expiry a certificate is reported, but no earlier than the last quarter of its lifetime.
	defaultLeadTime = 14 * 24 * time.Hour
	// shortLifetime is the longest lifetime for which renewal is assumed to be automatic. Such a certificate is reported only in the
	// last 4% of its lifetime, because Vault Agent renews at 85 to 95%. Vault's default lifetime is 32 days.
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
