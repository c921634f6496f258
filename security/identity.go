package security

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// NodeURI returns the URI that identifies a node in its certificate's subject
// alternative names: spiffe://<cluster>/node/<node>.
func NodeURI(cluster, node string) *url.URL {
	return &url.URL{Scheme: "spiffe", Host: cluster, Path: "/node/" + node}
}

// NodeOf extracts the cluster name and node ID from a certificate's [NodeURI],
// ignoring other URIs. found reports whether there is one. The error wraps
// cache.ErrInvalid if the certificate identifies more than one node.
func NodeOf(cert *x509.Certificate) (cluster, node string, found bool, err error) {
	for _, uri := range cert.URIs {
		name, ok := strings.CutPrefix(uri.Path, "/node/")
		if uri.Scheme != "spiffe" || !ok {
			continue
		}
		if found {
			return "", "", false, fmt.Errorf("%w: the certificate identifies more than one node", base.ErrInvalid)
		}
		cluster, node, found = uri.Host, name, true
	}
	return cluster, node, found, nil
}

// maxNameBytes is the longest name of a cluster or node in a certificate. It is the size limit of an X.509 common name.
const maxNameBytes = 64

// checkName returns an error unless name is safe to use in a URI and in a file name.
func checkName(what, name string) error {
	if isName(name, maxNameBytes) {
		return nil
	}
	return fmt.Errorf("%w: %q is not a valid %s name for a certificate: use 1 to %d letters, digits, and (after the first character) - . _",
		base.ErrInvalid, name, what, maxNameBytes)
}

func isName(s string, maxBytes int) bool {
	return len(s) > 0 && len(s) <= maxBytes && s[0] != '.' && s[0] != '-' && !strings.HasSuffix(s, ".") && !strings.Contains(s, "..") &&
		strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._") == ""
}
