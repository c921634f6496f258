package identity

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"strings"
)

// certificateFields returns the names that bindings and name_from can use.
func certificateFields() []string {
	return []string{"cn", "o", "ou", "subject", "dns", "uri", "email", "upn"}
}

func fieldsOf(c *x509.Certificate) attributes {
	fields := attributes{
		"cn":      {c.Subject.CommonName},
		"o":       c.Subject.Organization,
		"ou":      c.Subject.OrganizationalUnit,
		"subject": {subjectOf(c)},
		"dns":     c.DNSNames,
		"email":   c.EmailAddresses,
		"upn":     principalNames(c),
	}
	for _, uri := range c.URIs {
		fields["uri"] = append(fields["uri"], uri.String())
	}
	return fields
}

// subjectOf returns the subject as OpenSSL prints it for RFC 2253. pkix.Name would reorder it, and knows neither DC nor UID.
func subjectOf(c *x509.Certificate) string {
	names := map[string]string{
		"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID", "1.2.840.113549.1.9.1": "emailAddress",
		"2.5.4.3": "CN", "2.5.4.4": "SN", "2.5.4.5": "serialNumber", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "street",
		"2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.12": "title", "2.5.4.17": "postalCode", "2.5.4.42": "GN", "2.5.4.97": "organizationIdentifier",
	}
	var subject pkix.RDNSequence
	if _, err := asn1.Unmarshal(c.RawSubject, &subject); err != nil {
		return ""
	}
	var parts []string
	for _, set := range slices.Backward(subject) {
		var pairs []string
		for _, pair := range slices.Backward(set) {
			asCommonName := pkix.RDNSequence{{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: pair.Value}}}
			escaped := strings.TrimPrefix(asCommonName.String(), "CN=")
			pairs = append(pairs, cmp.Or(names[pair.Type.String()], pair.Type.String())+"="+escaped)
		}
		parts = append(parts, strings.Join(pairs, "+"))
	}
	return strings.Join(parts, ",")
}

// principalNames returns the user principal names that Active Directory puts among the alternative names.
func principalNames(c *x509.Certificate) (all []string) {
	alternativeNames := asn1.ObjectIdentifier{2, 5, 29, 17}
	principalName := asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 20, 2, 3}
	var names []asn1.RawValue
	for _, extension := range c.Extensions {
		if extension.Id.Equal(alternativeNames) {
			_, _ = asn1.Unmarshal(extension.Value, &names) // package x509 has parsed it
		}
	}
	for _, name := range names {
		var other struct {
			Type  asn1.ObjectIdentifier
			Value string `asn1:"explicit,tag:0,utf8"`
		}
		if _, err := asn1.UnmarshalWithParams(name.FullBytes, &other, "tag:0"); err == nil && other.Type.Equal(principalName) {
			all = append(all, other.Value)
		}
	}
	return all
}
