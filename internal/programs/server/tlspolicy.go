package server

import (
	"crypto/tls"
	"errors"
	"flag"

	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// tlsPolicy restricts TLS on the ports that use the API certificate. Nodes always use TLS 1.3 with each other.
type tlsPolicy struct {
	minVersion string // "" = 1.2
	aeadOnly   bool
}

func (p *tlsPolicy) declare(fs *flag.FlagSet) {
	fs.Var(flagvalue.Text(&p.minVersion, parseTLSVersion), "api-tls-min-version", "lowest TLS `version` on the API, metrics and Redis ports: 1.2 or 1.3 (default: 1.2)")
	fs.BoolVar(&p.aeadOnly, "api-tls-aead-only", false, "refuse the CBC cipher suites of TLS 1.2 on the API, metrics and Redis ports")
}

func parseTLSVersion(text string) (uint16, error) {
	switch text {
	case "", "1.2":
		return tls.VersionTLS12, nil
	case "1.3":
		return tls.VersionTLS13, nil
	}
	return 0, errors.New("expected 1.2 or 1.3")
}

func (p tlsPolicy) apply(config *tls.Config) {
	config.MinVersion, _ = parseTLSVersion(p.minVersion) // the flag has checked it
	if p.aeadOnly {
		// TLS 1.3 has only AEAD suites, and ignores this list.
		config.CipherSuites = []uint16{
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		}
	}
}
