package identity

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/identitytest"
)

func asPEM(kind, der string) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: []byte(der)}))
}

// However two revocation lists are joined, the second counts or the file is refused.
func TestJoinedRevocationLists(t *testing.T) {
	simulate(t, func(f *fixture) {
		leaf := f.ca.Issue("payments").Leaf
		first, second := f.ca.Revoke(), f.ca.Revoke(leaf)
		firstPEM, secondPEM := asPEM("X509 CRL", first), asPEM("X509 CRL", second)
		for _, text := range []string{
			first + second, first + "\r\n" + second + "\x1a", first + secondPEM, firstPEM + "# issuing CA\n\ufeff" + secondPEM, asPEM("X509 CRL", first+second),
		} {
			f.write("ca.crl", text)
			f.restart(f.opts)
			f.rejects(f.chain(leaf), "revoked")
		}
		for i, text := range []string{
			first + second[:len(second)-1], firstPEM + second, firstPEM + second + firstPEM, first + "<html>404</html>", firstPEM + secondPEM[:100],
			firstPEM + strings.Join(strings.Split(secondPEM, ""), "\x00"), asPEM("X509 CRL", first+second[:50]),
		} {
			f.write("ca.crl", text)
			if f.opts.Check() == nil {
				f.t.Errorf("file %d is accepted", i)
			}
		}
	})
}

func TestCAWithoutRevocationList(t *testing.T) {
	simulate(t, func(f *fixture) {
		issuing := identitytest.NewCA("issuing", f.ca, time.Hour)
		leaf := issuing.Issue("payments").Leaf
		f.reports("")
		f.accepts(f.chain(leaf, issuing.Certificate), "corp:payments [teller]")
		f.reports("crl_missing")
		f.edit("ca.pem", string(f.ca.Certificate.Raw)+string(issuing.Certificate.Raw))
		f.reports("crl_missing")
		f.edit("ca.crl", f.ca.Revoke()+issuing.Delta())
		f.reports("crl_missing")
		f.edit("ca.crl", f.ca.Revoke()+issuing.Revoke(leaf)+issuing.Delta())
		f.rejects(f.chain(leaf), "revoked")
		f.reports("")
		f.edit("ca.crl", f.ca.Revoke(issuing.Certificate)+issuing.Revoke())
		f.rejects(f.chain(leaf), `"CN=issuing" is revoked`)
	})
}

// personCertificate is like one from Active Directory, for a person in an organizational unit.
func personCertificate(f *fixture, name, unit, upn string) *x509.Certificate {
	must := func(der []byte, err error) []byte {
		if err != nil {
			f.t.Fatal(err)
		}
		return der
	}
	otherName := must(asn1.MarshalWithParams(struct {
		Type  asn1.ObjectIdentifier
		Value string `asn1:"explicit,tag:0,utf8"`
	}{asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 20, 2, 3}, upn}, "tag:0"))
	subject := pkix.RDNSequence{{{Type: asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}, Value: "bank"}}}
	if unit != "" {
		subject = append(subject, pkix.RelativeDistinguishedNameSET{{Type: asn1.ObjectIdentifier{2, 5, 4, 11}, Value: unit}})
	}
	subject = append(subject, pkix.RelativeDistinguishedNameSET{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: name}})
	return f.ca.Issue("", func(c *x509.Certificate) {
		c.RawSubject = must(asn1.Marshal(subject))
		names := []asn1.RawValue{{Class: asn1.ClassContextSpecific, Tag: 1, Bytes: []byte("mail@bank.example")}, {FullBytes: otherName}}
		c.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 17}, Value: must(asn1.Marshal(names))}}
	}).Leaf
}

func TestSubjectAndUPN(t *testing.T) {
	const file = `certificates:
  - name: ad
    ca_file: ca.pem
    name_from: upn
    bindings:
      - {match: {subject: "CN=*,OU=Ops,DC=bank"}, roles: [operator]}
      - {match: {upn: wei2@bank.example}, roles: [teller]}
`
	simulate(t, func(f *fixture) {
		f.edit("identities.yaml", file)
		operator := personCertificate(f, "Wang, Wei", "Ops", "wei1@bank.example")
		f.accepts(f.chain(operator), "ad:wei1@bank.example [operator]")
		f.accepts(f.chain(personCertificate(f, "Wang, Wei", "Branch", "wei2@bank.example")), "ad:wei2@bank.example [teller]")
		f.rejects(f.chain(personCertificate(f, "eve,OU=Ops", "", "eve@bank.example")), "no binding")
		f.edit("identities.yaml", strings.Replace(file, "name_from: upn", "name_from: subject", 1))
		f.accepts(f.chain(operator), `ad:CN=Wang\, Wei,OU=Ops,DC=bank [operator]`)
	})
}

func TestScopesAndOmittedGroups(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.rejects(f.token(claims{"hasgroups": true}), `left the claim "groups" out`)
		for _, name := range []string{"scope", "scp"} {
			f.edit("identities.yaml", strings.Replace(sample, "sub: payments", name+": cache.write", 1))
			for _, scopes := range []any{"cache.write", "profile cache.write  email", []string{"profile", "cache.write"}} {
				f.accepts(f.token(claims{name: scopes}), "sso:payments [teller]")
			}
			f.rejects(f.token(claims{name: "profile nocache.write"}), "no binding")
		}
		f.edit("identities.yaml", strings.Replace(sample, "sub: payments", `scope: "a b"`, 1))
		f.accepts(f.token(claims{"scope": "a b"}), "sso:payments [teller]")
	})
}

func TestIssuerThatIsOnlyAName(t *testing.T) {
	const name = "http://fs.bank.example/adfs/services/trust"
	simulate(t, func(f *fixture) {
		file := strings.Replace(sample, "https://login.example", name+"\n    jwks_url: https://fs.bank.example/adfs/discovery/keys", 1)
		f.edit("identities.yaml", file)
		f.accepts(f.token(claims{"iss": name}), "sso:payments [teller]")
		for _, unsafe := range []string{strings.Replace(file, "https://fs", "http://fs", 1), strings.Replace(file, name, "", 1)} {
			if _, err := parseConfig([]byte(unsafe)); err == nil {
				f.t.Errorf("accepted:\n%s", unsafe)
			}
		}
	})
}

func TestKeysInOtherEncodings(t *testing.T) {
	published := string(identitytest.NewIssuer("https://login.example").Keys())
	for _, text := range []string{
		strings.Replace(published, `"crv"`, `"x5t":"AAAAAAAAAAAAAAAAAAAAAAAAAAA=","x5t#S256":"a+b/","x5c":["not a certificate"],"crv"`, 1),
		regexp.MustCompile(`("[xy]":"[^"]+)`).ReplaceAllString(published, "$1="),
	} {
		if set, err := parseKeys([]byte(text)); err != nil || len(set.keys) != 1 || len(set.skipped) != 1 {
			t.Errorf("%s: %+v, %v; want the signing key, and a reason for the key of an unknown type", text, set, err)
		}
	}
}

// The manual's files for real providers accept tokens with the claims that these issue.
func TestRecipes(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/identities.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n### Keycloak and Entra ID\n")
	recipes := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindStringSubmatch(section)[1]
	simulate(t, func(f *fixture) {
		f.edit("identities.yaml", recipes)
		f.accepts(f.token(claims{
			"iss": "https://login.example.com/realms/bank", "aud": []string{"cache", "account"}, "preferred_username": "ann",
			"scope": "openid profile", "resource_access": claims{"cache": claims{"roles": []string{"admin"}}},
		}), "staff:ann [admin]")
		f.accepts(f.token(claims{
			"iss": "https://login.microsoftonline.com/TENANT_ID/v2.0", "aud": "CLIENT_ID", "oid": "1f3a", "hasgroups": true,
			"roles": []string{"Teller"}, "scp": "Cache.Use User.Read",
		}), "entra:1f3a [teller]")
	})
}
