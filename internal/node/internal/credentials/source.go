// Package credentials holds the TLS identity of a cluster node. A [Source] supplies and renews the node's certificate, a [Watcher]
// raises alerts about its expiry and renewal, and [Peers] admits other nodes by their certificates.
package credentials

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/internal/renewal"
	"github.com/distributedcache/cache/security"
)

// Config says where credentials come from, and what other nodes expect of them.
type Config struct {
	TLS           security.TLS
	Cluster       string // the name of the cluster
	Address       string // the address that other nodes dial, if it is known yet; see SetAddress
	RequireNodeID bool
	ServerName    string
}

// Source supplies a running node with its certificate, from files or a provider. It keeps using the current certificate while the
// files hold a renewal that peers would refuse, or while their disk or the provider hangs. No method blocks for long. A node
// without TLS has a nil Source, on which all methods work.
type Source struct {
	source       *renewal.Source
	requirements peerRequirements          // unused with a provider
	end          atomic.Pointer[time.Time] // the last known expiry; see Expiry
}

// Open loads and checks the initial credentials. It returns nil if cfg specifies none.
func Open(ctx context.Context, cfg Config) (*Source, error) {
	if cfg.TLS.Provider == nil && cfg.TLS.CertFile == "" {
		return nil, nil
	}
	s := &Source{requirements: peerRequirements{requireNodeID: cfg.RequireNodeID, serverName: cfg.ServerName}}
	s.SetAddress(cfg.Address)
	select {
	case err := <-outside.Start(func() error { return s.load(cfg) }):
		if err == nil {
			return s, nil
		}
		if !errors.Is(err, base.ErrInvalid) {
			err = fmt.Errorf("%w: the certificate provider: %w", base.ErrInvalid, err)
		}
		return nil, err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: the certificate provider, or the disk with the certificate files, did not respond", base.ContextEndedError(ctx))
	}
}

func (s *Source) load(cfg Config) (err error) {
	if cfg.TLS.Provider != nil {
		provide, err := cfg.TLS.Credentials()
		if err == nil {
			s.source, err = renewal.FromProvider(provide)
		}
		return err
	}
	load := func() (*tls.Config, error) {
		return security.LoadTLS(cfg.TLS.CertFile, cfg.TLS.KeyFile, cfg.TLS.CAFile)
	}
	refuse := func(used, next *tls.Certificate) error { return s.requirements.checkRenewal(used.Leaf, next.Leaf) }
	if s.source, err = renewal.FromFiles(renewal.Files{Load: load, Refuse: refuse}); err != nil {
		return err
	}
	named, _, _, _ := security.NodeOf(s.source.Last().Certificates[0].Leaf) // NewPeers reports a malformed node URI
	s.requirements.domain = cmp.Or(named, cfg.Cluster)
	return nil
}

// SetAddress notes the address that other nodes dial.
func (s *Source) SetAddress(address string) {
	if s != nil {
		host, _, _ := net.SplitHostPort(address) // on error the host is "", which no certificate lists
		s.requirements.host.Store(&host)
	}
}

// Current returns the credentials for a new connection; nil without TLS.
func (s *Source) Current() (*tls.Config, error) {
	if s == nil {
		return nil, nil
	}
	return s.source.Current()
}

// RenewalError returns the reason why a renewed certificate cannot be used, or nil if there is no such problem.
func (s *Source) RenewalError() error {
	if s == nil {
		return nil
	}
	return s.source.Unused()
}

// Certificate returns the node's certificate. It returns nil if the credentials contain none, as when a callback chooses it.
func (s *Source) Certificate() (*x509.Certificate, error) {
	cfg, err := s.Current()
	if err != nil || cfg == nil || len(cfg.Certificates) == 0 || len(cfg.Certificates[0].Certificate) == 0 {
		return nil, err
	}
	if leaf := cfg.Certificates[0].Leaf; leaf != nil {
		return leaf, nil
	}
	leaf, _ := x509.ParseCertificate(cfg.Certificates[0].Certificate[0])
	return leaf, nil
}

// Expiry returns the earliest expiry in the node's certificate chain, or nil if the node has no certificate. While the certificate
// cannot be loaded, for example because it has expired, Expiry returns the last known expiry.
func (s *Source) Expiry(now time.Time) (end *time.Time) {
	if s == nil {
		return nil
	}
	cfg, err := s.Current()
	if err != nil || cfg == nil {
		return s.end.Load()
	}
	if chain := security.Chain(cfg, now); len(chain) > 0 {
		end = new(security.Expiry(chain))
	}
	s.end.Store(end)
	return end
}

// Busy implements outside.Caller.
func (s *Source) Busy() bool { return s != nil && s.source.Busy() }
