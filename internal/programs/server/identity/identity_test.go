package identity

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/identitytest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

type claims = identitytest.Claims

const sample = `oidc:
  - name: sso
    issuer: https://login.example
    audience: cache
    bindings:
      - {match: {sub: payments}, roles: [teller]}
      - {match: {groups: ops, realm.level: 12345678}, roles: [operator]}
      - {match: {email: "*@bank.example"}, roles: [staff]}
  - name: batch
    issuer: https://login.example
    audience: batch
    bindings: [{match: {sub: "*"}, roles: [reader]}]
certificates:
  - name: corp
    ca_file: ca.pem
    crl_file: ca.crl
    bindings:
      - {match: {cn: payments}, roles: [teller]}
      - {match: {uri: "spiffe://bank/ns/pay/*"}, roles: [reader]}
`

// fixture is a Verifier of sample, whose issuer needs no network.
type fixture struct {
	*Verifier
	t       *testing.T
	dir     string
	issuer  *identitytest.Issuer
	ca      *identitytest.CA
	fetches atomic.Int64
}

// simulate runs a test in simulated time.
func simulate(t *testing.T, test func(f *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, dir: t.TempDir(), issuer: identitytest.NewIssuer("https://login.example"), ca: identitytest.NewCA("root", nil, time.Hour)}
		f.write("ca.pem", "\ufeff"+strings.ReplaceAll(f.ca.PEM(), "\n", "\r\n"))
		f.write("ca.crl", f.ca.Revoke())
		f.restart(Options{File: f.write("identities.yaml", sample), TLS: true})
		defer func() { f.Close() }()
		synctest.Wait() // a token that arrives during the first fetch waits fetchPause for the next one
		test(f)
	})
}

func (f *fixture) restart(opts Options) {
	f.Close()
	var err error
	f.Verifier, err = open(opts, slog.New(slog.DiscardHandler), func(endpoint, context.Context) (*keySet, error) {
		f.fetches.Add(1)
		if f.issuer.Down.Load() {
			return nil, errors.New("down")
		}
		return parseKeys(f.issuer.Keys())
	})
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) write(name, text string) string {
	path := filepath.Join(f.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		f.t.Fatal(err)
	}
	return path
}

// edit changes a file and waits for the reload.
func (f *fixture) edit(name, text string) {
	synctest.Wait()
	f.write(name, text)
	time.Sleep(reloadInterval)
	synctest.Wait()
}

func (f *fixture) token(changes claims) cache.Identity {
	return f.Token(f.t.Context(), f.issuer.Token(changes), "")
}

func (f *fixture) chain(chain ...*x509.Certificate) cache.Identity { return f.Certificate(chain, "") }

func (f *fixture) accepts(id cache.Identity, want string) {
	f.t.Helper()
	if roles, err := id.Roles(); err != nil || fmt.Sprint(id.Name, " ", roles) != want {
		f.t.Errorf("got %s %v, %v; want %s", id.Name, roles, err, want)
	}
}

func (f *fixture) rejects(id cache.Identity, reason string) {
	f.t.Helper()
	if roles, err := id.Roles(); err == nil || !strings.Contains(err.Error(), reason) {
		f.t.Errorf("got %s %v, %v; want an error with %q", id.Name, roles, err, reason)
	}
}

func (f *fixture) reports(want string) {
	f.t.Helper()
	var names []string
	for name, message := range f.Alerts() {
		if message != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if got := strings.Join(names, " "); got != want {
		f.t.Errorf("problems %q, want %q", got, want)
	}
}

func TestBindings(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.accepts(f.token(nil), "sso:payments [teller]")
		f.accepts(f.token(claims{"aud": []string{"other", "batch"}}), "batch:payments [reader]")
		f.accepts(f.token(claims{"groups": []string{"all", "ops"}, "realm": claims{"level": 12345678}}), "sso:payments [operator teller]")
		f.accepts(f.token(claims{"groups": "ops"}), "sso:payments [teller]")
		f.accepts(f.token(claims{"sub": "ann", "email": "ann@bank.example", "email_verified": "true"}), "sso:ann [staff]")
		f.rejects(f.token(claims{"sub": "ann", "email": "ann@bank.example", "email_verified": false}), "no binding")
		f.rejects(f.token(claims{"sub": "ann", "email": "ann@bank.example.org"}), "no binding")
		f.rejects(f.token(claims{"_claim_names": claims{"groups": "s"}, "_claim_sources": claims{"s": claims{}}}), "left the claim")
	})
}

func TestRejectedTokens(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.rejects(f.token(claims{"iss": "https://login.example/"}), "is not in the identities file")
		f.rejects(f.token(claims{"aud": "other"}), "audience")
		f.rejects(f.token(claims{"aud": nil}), "audience")
		f.rejects(f.token(claims{"exp": time.Now().Unix() - 1}), "expired")
		f.rejects(f.token(claims{"exp": nil}), "expired")
		f.rejects(f.token(claims{"nbf": time.Now().Unix() + 600}), "not before")
		f.rejects(f.token(claims{"sub": "payments2"}), "no binding in the identities file matches sso:payments2")
		f.rejects(f.token(claims{"sub": nil}), "has no sub")
		f.rejects(f.token(claims{"sub": "a\nb", "aud": "batch"}), "printable")
		f.rejects(f.token(claims{"padding": strings.Repeat("x", maxTokenBytes)}), "the limit is")

		encode := base64.RawURLEncoding.EncodeToString
		payload := strings.Split(f.issuer.Token(nil), ".")[1]
		symmetric := encode([]byte(`{"alg":"HS256","kid":"1"}`)) + "." + payload
		mac := hmac.New(sha256.New, f.issuer.Keys())
		mac.Write([]byte(symmetric))
		for token, reason := range map[string]string{
			encode([]byte(`{"alg":"none"}`)) + "." + payload + ".": "algorithm",
			symmetric + "." + encode(mac.Sum(nil)):                 "algorithm",
			identitytest.NewIssuer(f.issuer.URL).Token(nil):        "not signed with a current key",
			"a.b": "not a signed JWT",
		} {
			f.rejects(f.Token(f.t.Context(), token, ""), reason)
		}
		f.edit("identities.yaml", strings.Replace(sample, "audience: cache", "audience: cache\n    algorithms: [RS256]", 1))
		f.rejects(f.token(nil), "algorithm")
		if n := len(f.tokens.byHash); n != 0 {
			f.t.Errorf("%d rejected tokens are cached", n)
		}
	})
}

func TestRepeatedTokenIsVerifiedOnce(t *testing.T) {
	simulate(t, func(f *fixture) {
		token := f.issuer.Token(claims{"exp": time.Now().Unix() + 120})
		open := f.Token(f.t.Context(), token, "")
		first := f.tokens.find(token).verdict()
		time.Sleep(119 * time.Second)
		f.accepts(f.Token(f.t.Context(), token, ""), "sso:payments [teller]")
		if f.tokens.find(token).verdict() != first {
			f.t.Error("the token was verified again")
		}
		time.Sleep(time.Second)
		f.rejects(open, "expired")
		f.rejects(f.Token(f.t.Context(), token, ""), "expired")
	})
}

func TestSigningKeyRotation(t *testing.T) {
	simulate(t, func(f *fixture) {
		first := f.token(nil)
		f.issuer.Rotate()
		second := f.token(nil)
		f.accepts(second, "sso:payments [teller]")
		f.rejects(first, "current key")

		f.issuer.Rotate() // and no token with the new key arrives
		time.Sleep(refreshInterval + time.Second)
		f.rejects(second, "current key")

		before := f.fetches.Load()
		var clients sync.WaitGroup
		for range 30 {
			clients.Go(func() {
				f.rejects(f.Token(f.t.Context(), identitytest.NewIssuer(f.issuer.URL).Token(nil), ""), "current key")
			})
			time.Sleep(fetchPause / 10)
		}
		clients.Wait()
		if n := f.fetches.Load() - before; n > 5 {
			f.t.Errorf("%d fetches for 3 seconds of bad tokens", n)
		}
	})
}

func TestIssuerOutage(t *testing.T) {
	simulate(t, func(f *fixture) {
		synctest.Wait()
		f.issuer.Down.Store(true)
		time.Sleep(2 * refreshInterval)
		f.edit("ca.crl", f.ca.Revoke())
		f.accepts(f.token(nil), "sso:payments [teller]")
		f.reports("issuer_unreachable")

		f.restart(f.opts)
		synctest.Wait()
		began := time.Now()
		if _, err := f.token(nil).Roles(); !errors.Is(err, cache.ErrUnavailable) || time.Since(began) > 0 {
			f.t.Errorf("after %v: %v", time.Since(began), err)
		}
		f.issuer.Down.Store(false)
		time.Sleep(retryInterval + time.Second)
		f.accepts(f.token(nil), "sso:payments [teller]")
		f.reports("")
	})
}

func TestReloadReachesOpenSessions(t *testing.T) {
	simulate(t, func(f *fixture) {
		token := f.token(nil)
		certificate := f.chain(f.ca.Issue("payments").Leaf)
		f.edit("identities.yaml", strings.ReplaceAll(sample, "teller", "trainee"))
		f.edit("identities.yaml", "")
		f.reports("identities_invalid")
		f.accepts(token, "sso:payments [trainee]")
		f.accepts(certificate, "corp:payments [trainee]")
		f.edit("identities.yaml", "{}")
		f.reports("")
		f.rejects(token, "not in the identities file")
		f.rejects(certificate, "not issued by a CA")
	})
}

func TestCertificates(t *testing.T) {
	simulate(t, func(f *fixture) {
		spiffe := func(c *x509.Certificate) { c.URIs = []*url.URL{{Scheme: "spiffe", Host: "bank", Path: "/ns/pay/api"}} }
		serverOnly := func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} }
		f.accepts(f.chain(f.ca.Issue("", spiffe).Leaf), "corp:spiffe://bank/ns/pay/api [reader]")
		f.rejects(f.chain(f.ca.Issue("payments", serverOnly).Leaf), "key usage")
		f.rejects(f.chain(f.ca.Issue("other").Leaf), "no binding")
		namesake := identitytest.NewCA("root", nil, time.Hour)
		f.rejects(f.chain(namesake.Issue("payments").Leaf, namesake.Certificate), "not issued by a CA")

		leaf := f.ca.Issue("payments").Leaf
		direct := f.chain(leaf)
		f.accepts(direct, "corp:payments [teller]")
		f.rejects(f.Token(f.t.Context(), string(leaf.Raw), ""), "not a signed JWT")
		intermediate := identitytest.NewCA("issuing", f.ca, time.Minute)
		indirect := f.chain(intermediate.Issue("payments").Leaf, intermediate.Certificate)
		f.edit("ca.crl", f.ca.Revoke(leaf))
		f.rejects(direct, "revoked")
		f.accepts(indirect, "corp:payments [teller]")
		time.Sleep(time.Minute)
		f.rejects(indirect, "expired")

		f.restart(Options{File: f.opts.File, TLS: true, NodeCAFile: f.write("nodes.pem", f.ca.PEM())})
		f.edit("ca.crl", namesake.Revoke())
		f.reports("client_ca_shared crl_outdated identities_invalid")
	})
}

func TestInvalidFiles(t *testing.T) {
	for _, c := range [][3]string{
		{"audience: cache", "audiences: cache", "line 4: unknown key audiences"},
		{"audience: cache", "audience:", "audience is required"},
		{"audience: cache", "audience: cache\n    algorithms: [HS256]", "is not allowed"},
		{"    audience", "\taudience", "line 4 is indented with a tab"},
		{"name: sso", "name:\u00a0sso", "line 2 contains a no-break space"},
		{"oidc:", "```yaml\noidc:", "line 1 is a Markdown fence"},
		{"https:", "http:", "must use https"},
		{"[teller]", "teller", "line 6: expected a list"},
		{"sub: payments", "sub: [a, b]", "line 6: expected a single value"},
		{"sub: payments", "sub: , groups: ops", `sub is ""`},
		{"sub: payments", "sub: a, sub: b", "already defined"},
		{"{sub: payments}", "{}", "match is required"},
		{"cn:", "CN:", "unknown certificate field"},
		{"name: corp", "name: sso", "used twice"},
		{"certificates:", "---\ncertificates:", "second YAML document"},
	} {
		if _, err := parseConfig([]byte(strings.Replace(sample, c[0], c[1], 1))); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("%q: %v; want %q", c[1], err, c[2])
		}
	}
}

func FuzzParseConfig(f *testing.F) {
	f.Add([]byte(sample))
	f.Fuzz(func(t *testing.T, text []byte) {
		c, err := parseConfig(text)
		if err != nil {
			return
		}
		for _, entry := range c.OIDC {
			for _, b := range entry.Bindings {
				if entry.Audience == "" || b.matches(nil) {
					t.Errorf("%+v accepts any token", entry)
				}
			}
		}
	})
}
