package apitls

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/distributedcache/cache/security"
)

// checkNames returns an error if the clients of this machine could not use the next certificate. hosts are names of this machine.
//
// The server does not know which names its clients dial, and a CA may stop issuing short names or addresses. So a renewal may lose
// names, unless it loses all of them or is evidently that of another machine.
func checkNames(used, next *x509.Certificate, hosts []string) error {
	const advice = "install this server's own files, or restart it if the change is intended"
	lost := missingNames(used, next)
	if len(lost) == 0 {
		return nil
	}
	if !sharesName(used, next) {
		return errors.New("the new certificate lists none of the hosts of the current one; " + advice)
	}
	ownCluster, own, named, _ := security.NodeOf(used)
	cluster, node, found, _ := security.NodeOf(next)
	if named && found {
		if cluster == ownCluster && node == own {
			return nil
		}
		return fmt.Errorf("the new certificate is for node %q of cluster %q, and does not list %s; %s", node, cluster, lost[0], advice)
	}
	if host, other := replacedHost(used, next, hosts); host != "" {
		return fmt.Errorf("the new certificate does not list %s, by which this machine is reached, but %s; %s", host, other, advice)
	}
	return nil
}

// sharesName reports whether two certificates have a host in common, if only through a wildcard or as a short and a qualified name.
func sharesName(used, next *x509.Certificate) bool {
	for _, old := range publicNames(used) {
		if lists(next, old) || listsInFull(next, old) {
			return true
		}
	}
	return slices.ContainsFunc(publicNames(next), func(name string) bool { return lists(used, name) })
}

// replacedHost returns a name of this machine and the name of a similar one, if the next certificate has the second instead of the
// first, and no other name of this machine. That is how the certificates of two servers behind one load balancer differ.
func replacedHost(used, next *x509.Certificate, hosts []string) (own, other string) {
	identifies := func(host string) bool { return lists(next, host) || listsInFull(next, host) }
	wasListed := func(host string) bool { return lists(used, host) }
	if slices.ContainsFunc(hosts, identifies) || !slices.ContainsFunc(hosts, wasListed) {
		return "", ""
	}
	for _, lost := range missingNames(used, next) {
		if !slices.ContainsFunc(hosts, func(host string) bool { return standsFor(host, lost) }) {
			continue
		}
		for _, gained := range missingNames(next, used) {
			if areSiblings(lost, gained) {
				return lost, gained
			}
		}
	}
	return "", ""
}

// standsFor reports whether host is name, or its short form.
func standsFor(host, name string) bool {
	short, _, _ := strings.Cut(name, ".")
	isShortForm := net.ParseIP(name) == nil && strings.EqualFold(host, short)
	return isShortForm || strings.EqualFold(host, name)
}

// areSiblings reports whether two hosts are both addresses, both short names, or both in one domain.
func areSiblings(a, b string) bool {
	aIsAddress, bIsAddress := net.ParseIP(a) != nil, net.ParseIP(b) != nil
	if aIsAddress || bIsAddress {
		return aIsAddress == bIsAddress
	}
	_, aDomain, _ := strings.Cut(a, ".")
	_, bDomain, _ := strings.Cut(b, ".")
	return strings.EqualFold(aDomain, bDomain)
}

// lists reports whether a certificate is valid for a host, or has the same wildcard.
func lists(cert *x509.Certificate, host string) bool {
	return cert.VerifyHostname(host) == nil || slices.Contains(cert.DNSNames, host)
}

// listsInFull reports whether a certificate has a host, with or without a domain after it.
func listsInFull(cert *x509.Certificate, host string) bool {
	return slices.ContainsFunc(cert.DNSNames, func(name string) bool { return standsFor(host, name) })
}

// missingNames returns the public names of one certificate that another does not list.
func missingNames(of, in *x509.Certificate) []string {
	return slices.DeleteFunc(publicNames(of), func(name string) bool { return lists(in, name) })
}

// publicNames returns the hosts of a certificate, without those that every machine has.
func publicNames(cert *x509.Certificate) []string {
	names := slices.DeleteFunc(slices.Clone(cert.DNSNames), func(name string) bool { return name == "localhost" })
	for _, ip := range slices.DeleteFunc(slices.Clone(cert.IPAddresses), net.IP.IsLoopback) {
		names = append(names, ip.String())
	}
	return names
}
