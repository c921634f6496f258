package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/identitytest"
	"github.com/distributedcache/cache/internal/test/kubetest"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

// loginSite is a server with TLS, an audit log, a Redis port, the role teller and an identities file.
type loginSite struct {
	t     *testing.T
	dir   string
	cfg   config
	url   string
	admin string
	roots *x509.CertPool
	ca    *identitytest.CA
	stop  func() error
}

const loginPath = "/api/kv/account-1/balance"

// mockEntry returns the OIDC entry for a mock issuer.
func mockEntry(issuer *identitytest.Issuer) string {
	return fmt.Sprintf("{name: sso, issuer: %q, audience: cache, bindings: [{match: {sub: payments}, roles: [teller]}]}", issuer.URL)
}

func newLoginSite(t *testing.T, oidcEntries string) *loginSite {
	s := &loginSite{t: t, dir: t.TempDir(), roots: x509.NewCertPool(), ca: identitytest.NewCA("clients", nil, time.Hour)}
	servers, err := security.NewDevCA(filepath.Join(s.dir, "certs"), "default")
	s.check(err)
	files, err := servers.Issue("node1", "127.0.0.1")
	s.check(err)
	s.roots.AddCert(servers.Certificate())
	s.cfg = testConfig(t)
	s.cfg.maxConnections = 100
	s.cfg.auth = true
	s.cfg.apiCert = files.CertFile
	s.cfg.apiKey = files.KeyFile
	s.cfg.audit.Dir = filepath.Join(s.dir, "audit")
	s.cfg.redis.port = fmt.Sprint(testkit.Ports(t, 1)[0])
	s.cfg.identitiesFile = filepath.Join(s.dir, "identities.yaml")
	text := "oidc: [" + oidcEntries + "]\ncertificates: [{name: corp, ca_file: ca.pem, bindings: [{match: {cn: payments}, roles: [teller]}]}]"
	s.check(os.WriteFile(s.cfg.identitiesFile, []byte(text), 0o600))
	s.check(os.WriteFile(filepath.Join(s.dir, "ca.pem"), []byte(s.ca.PEM()), 0o600))
	s.restart()
	t.Cleanup(func() { s.check(s.stop()) })
	admin, err := os.ReadFile(filepath.Join(s.cfg.dataDir, "admin.token"))
	s.check(err)
	s.admin = strings.TrimSpace(string(admin))
	s.allow(`"read","write"`)
	return s
}

func (s *loginSite) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *loginSite) restart() {
	if s.stop != nil {
		s.check(s.stop())
	}
	var at ports
	at, s.stop = startServe(s.t, s.cfg)
	s.url = "https://" + at.rest.Addr().String()
}

func (s *loginSite) allow(permissions string) {
	a := s.api(nil)
	a.want(200, a.do("PUT", "/api/auth/roles/teller", `{"rules":[{"primary_prefix":"account-","allow":[`+permissions+`]}]}`, "Authorization", "Bearer "+s.admin))
}

func (s *loginSite) tls(certificate *tls.Certificate) *tls.Config {
	config := &tls.Config{RootCAs: s.roots}
	if certificate != nil {
		config.Certificates = []tls.Certificate{*certificate}
	}
	return config
}

func (s *loginSite) api(certificate *tls.Certificate) *api {
	transport := &http.Transport{TLSClientConfig: s.tls(certificate), DisableKeepAlives: true}
	return &api{t: s.t, url: s.url, client: &http.Client{Transport: transport}}
}

func (s *loginSite) dialRedis(certificate *tls.Certificate) redis.Conn {
	conn, err := redis.Dial("tcp", "127.0.0.1:"+s.cfg.redis.port, redis.DialUseTLS(true), redis.DialTLSConfig(s.tls(certificate)), redis.DialReadTimeout(time.Minute))
	s.check(err)
	s.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// reply checks the start of the reply to a Redis command.
func (s *loginSite) reply(conn redis.Conn, want, command string, args ...any) {
	s.t.Helper()
	got, err := conn.Do(command, args...)
	if !strings.HasPrefix(fmt.Sprint(got), want) {
		s.t.Errorf("%s: %v, %v; want %s", command, got, err, want)
	}
}

// writeWith tries a token on both ports.
func (s *loginSite) writeWith(token string, status int, reason string) {
	s.t.Helper()
	got := s.api(nil).do("PUT", loginPath, "70", "Authorization", "Bearer "+token)
	if got.status != status || !strings.Contains(string(got.body), reason) {
		s.t.Errorf("got %d %s, want %d %s", got.status, got.body, status, reason)
	}
	conn := s.dialRedis(nil)
	defer conn.Close()
	_, err := conn.Do("AUTH", token)
	if strings.HasPrefix(fmt.Sprint(err), "WRONGPASS") != (status == 401) {
		s.t.Errorf("AUTH: %v, where HTTP returns %d", err, status)
	}
	if _, err := conn.Do("SET", "account-2", "1"); (err == nil) != (status == 200) {
		s.t.Errorf("SET: %v, where HTTP returns %d", err, status)
	}
}

// audited checks that the audit log has some texts, and no JWT.
func (s *loginSite) audited(texts ...string) {
	s.t.Helper()
	files, err := filepath.Glob(filepath.Join(s.cfg.audit.Dir, "audit-*"))
	s.check(err)
	log := ""
	for _, file := range files {
		text, err := os.ReadFile(file)
		s.check(err)
		log += string(text)
	}
	for _, want := range texts {
		if !strings.Contains(log, want) || strings.Contains(log, "eyJ") {
			s.t.Errorf("the audit log lacks %s, or has a token:\n%s", want, log)
		}
	}
}

func TestOIDCTokens(t *testing.T) {
	t.Parallel()
	issuer := identitytest.StartIssuer(t)
	s := newLoginSite(t, mockEntry(issuer))
	token := issuer.Token(identitytest.Claims{"jti": "t-1"})
	s.writeWith(token, 200, "")
	s.writeWith(issuer.Token(identitytest.Claims{"sub": "guest"}), 401, "no binding")
	s.writeWith(issuer.Token(identitytest.Claims{"aud": "other"}), 401, "audience")
	s.writeWith(issuer.Token(identitytest.Claims{"exp": 1}), 401, "expired")
	s.audited(`"who":"sso:payments","token":"oidc:t-1","via":"127.0.0.1:`, `"who":"sso:payments","token":"oidc:t-1","via":"127.0.0.1"`,
		`"who":"sso:guest"`, "expected audience")
	s.allow(`"read"`)
	s.writeWith(token, 403, "MayWrite")

	issuer.Down.Store(true)
	s.restart()
	s.writeWith(s.admin, 200, "")
	s.writeWith(token, 503, "cannot be reached")
	if got := s.api(nil).do("GET", "/api/health", "", "Authorization", "Bearer "+s.admin); !strings.Contains(string(got.body), "issuer_unreachable") {
		t.Errorf("health: %s", got.body)
	}
}

func TestClientCertificates(t *testing.T) {
	t.Parallel()
	s := newLoginSite(t, "")
	payments := s.ca.Issue("payments")
	a := s.api(payments)
	a.want(200, a.do("PUT", loginPath, "70", "Sec-Fetch-Site", "same-origin"))
	a.want(403, a.do("GET", "/api/stats", ""))
	a.want(200, a.do("GET", "/api/stats", "", "Authorization", "Bearer "+s.admin))
	a.want(401, a.do("GET", loginPath, "", "Authorization", "Bearer wrong"))
	a.want(401, a.do("GET", loginPath, "", "X-Forwarded-For", "192.0.2.1"))
	a.want(401, a.do("GET", loginPath, "", "Sec-Fetch-Site", "cross-site"))
	if _, body := fetch(t, a.client, "GET", s.url+whoamiPattern, ""); strings.TrimSpace(body) != `{"name":"corp:payments","roles":["teller"]}` {
		t.Errorf("whoami: %s", body)
	}
	for _, other := range []*tls.Certificate{nil, s.ca.Issue("guest"), identitytest.NewCA("clients", nil, time.Hour).Issue("payments")} {
		a.want(401, s.api(other).do("GET", loginPath, ""))
		a.want(200, s.api(other).do("GET", "/readyz", ""))
		conn := s.dialRedis(other)
		s.reply(conn, "NOAUTH", "SET", "account-2", "1")
		s.reply(conn, "OK", "AUTH", s.admin)
	}
	wrongKey := &tls.Certificate{Certificate: payments.Certificate, PrivateKey: s.ca.Issue("guest").PrivateKey}
	if response, err := s.api(wrongKey).client.Get(s.url + loginPath); err == nil {
		t.Errorf("a certificate without its key got %s; Close: %v", response.Status, response.Body.Close())
	}

	conn := s.dialRedis(payments)
	s.reply(conn, "OK", "SET", "account-2", "1")
	s.reply(conn, "OK", "AUTH", s.admin)
	s.reply(conn, "OK", "SET", "payroll", "1")
	s.reply(conn, "RESET", "RESET")
	s.reply(conn, "NOPERM", "SET", "payroll", "1")
	s.allow(`"read"`)
	s.reply(conn, "NOPERM", "SET", "account-2", "1")
	signature := fmt.Sprintf(`"who":"corp:payments","token":"cert:%X","via":"127.0.0.1`, payments.Leaf.SerialNumber.Bytes())
	s.audited(signature+":", signature+`"`, `"who":"corp:guest"`)
}

// firstChange starts a watch, and returns a channel with its error or, after a put, nil.
func (s *loginSite) firstChange(opts client.Options) <-chan error {
	c, err := client.Open([]string{s.url}, opts)
	s.check(err)
	s.t.Cleanup(c.Close)
	result := make(chan error, 2) // for the start and the end
	go func() {
		started := false
		for e, err := range c.Watch(s.t.Context(), cache.Primary("account-1")) {
			if err != nil || e.Kind == cache.EventPut {
				result <- err
				return
			}
			if !started {
				started = true
				result <- nil
			}
		}
	}()
	s.check(<-result)
	return result
}

// Real sockets need real time for the expiry.
func TestCredentialsExpireOnOpenConnections(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	issuer := identitytest.StartIssuer(t)
	s := newLoginSite(t, mockEntry(issuer))
	s.writeWith(issuer.Token(nil), 200, "")
	expiry := time.Now().Add(8 * time.Second).Truncate(time.Second)
	token := issuer.Token(identitytest.Claims{"exp": expiry.Unix()})
	var currentToken atomic.Value
	currentToken.Store(token)
	var certificate atomic.Pointer[tls.Certificate]
	certificate.Store(s.ca.Issue("payments", func(c *x509.Certificate) { c.NotAfter = expiry }))
	renewing := s.tls(nil)
	renewing.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate.Load(), nil }
	tokenFrom := func(context.Context) (string, error) { return currentToken.Load().(string), nil }
	watches := map[<-chan error]error{
		s.firstChange(client.Options{TLS: s.tls(nil), Token: token}):         cache.ErrUnauthenticated,
		s.firstChange(client.Options{TLS: s.tls(certificate.Load())}):        cache.ErrUnauthenticated,
		s.firstChange(client.Options{TLS: s.tls(nil), TokenFrom: tokenFrom}): nil,
		s.firstChange(client.Options{TLS: renewing}):                         nil,
	}
	idle := s.dialRedis(nil)
	renewed := s.dialRedis(nil)
	subscriber := s.dialRedis(certificate.Load())
	s.reply(idle, "OK", "AUTH", token)
	s.reply(renewed, "OK", "AUTH", token)
	s.reply(subscriber, "[", "SUBSCRIBE", "account-news")
	renewedSubscriber := s.dialRedis(nil)
	s.reply(renewedSubscriber, "OK", "AUTH", token)
	s.reply(renewedSubscriber, "[", "SUBSCRIBE", "account-rates")
	s.reply(renewedSubscriber, "OK", "AUTH", issuer.Token(nil))
	currentToken.Store(issuer.Token(nil))
	certificate.Store(s.ca.Issue("payments"))
	time.Sleep(time.Until(expiry) + time.Second) // a busy watch checks the expiry once per second

	s.writeWith(s.admin, 200, "")
	for result, want := range watches {
		if err := <-result; !errors.Is(err, want) {
			t.Errorf("a watch returned %v, want %v", err, want)
		}
	}
	s.reply(idle, "NOAUTH", "GET", "account-2")
	s.reply(renewed, "OK", "AUTH", currentToken.Load())
	s.reply(renewed, "1", "PUBLISH", "account-news", "secret")
	if got, err := subscriber.Receive(); !strings.HasPrefix(fmt.Sprint(err), "NOAUTH") {
		t.Errorf("the subscriber received %q, %v", got, err)
	}
	s.reply(renewed, "1", "PUBLISH", "account-rates", "1.08")
	if got, err := redis.Strings(renewedSubscriber.Receive()); err != nil || got[2] != "1.08" {
		t.Errorf("the subscriber that renewed its token received %q, %v", got, err)
	}
}

func TestKubernetesServiceAccounts(t *testing.T) {
	testkit.RowOnly(t)
	k := kubetest.Start(t)
	tokenFile := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(tokenFile, []byte(k.Token("cache", k.URL)), 0o600); err != nil {
		t.Fatal(err)
	}
	entry := func(fields string) string {
		const binding = `{match: {sub: "system:serviceaccount:*:payments", kubernetes.io.namespace: default}, roles: [teller]}`
		return fmt.Sprintf("{name: k8s, %s, audience: cache, ca_file: %q, token_file: %q, bindings: [%s]}", fields, k.CAFile, tokenFile, binding)
	}
	issuer := fmt.Sprintf("issuer: %q", k.URL)
	s := newLoginSite(t, entry(issuer))
	first := k.Token("payments", "cache")
	s.writeWith(first, 200, "")
	s.writeWith(k.Token("payments", k.URL), 401, "audience")
	s.writeWith(k.Token("guest", "cache"), 401, "no binding")
	s.audited(`"who":"k8s:system:serviceaccount:default:payments","token":"oidc:`)
	newLoginSite(t, entry(issuer+", algorithms: [ES256]")).writeWith(first, 401, "algorithm")
	otherIssuer := fmt.Sprintf("issuer: %q, jwks_url: %q", k.URL+"/other", k.URL+"/openid/v1/jwks")
	newLoginSite(t, entry(otherIssuer)).writeWith(first, 401, "is not in the identities file")

	k.RotateKey()
	second := k.Token("payments", "cache")
	testkit.Eventually(t, time.Minute, "the new key", func() bool { // a fetch may have failed during the restart
		return s.api(nil).do("GET", loginPath, "", "Authorization", "Bearer "+second).status != 503
	})
	s.writeWith(second, 200, "")
	s.writeWith(first, 200, "")

	unseen := k.Token("payments", "cache")
	k.Stop()
	s.writeWith(unseen, 200, "")
	s.restart()
	s.writeWith(s.admin, 200, "")
	s.writeWith(unseen, 503, "cannot be reached")
}

// What doctor says about one server's identities is an alert, which also reaches the other nodes, webhooks and Prometheus.
func TestIdentityProblemsAreAlerts(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	issuer := identitytest.StartIssuer(t)
	issuer.Down.Store(true)
	s := newLoginSite(t, mockEntry(issuer))
	a := s.api(nil)
	shows := func(path, text string) bool {
		return strings.Contains(string(a.do("GET", path, "", "Authorization", "Bearer "+s.admin).body), text)
	}
	testkit.Eventually(t, time.Minute, "the advice", func() bool { return shows("/api/health", "check the issuer") })
	if !shows("/api/monitoring/alerts", `"IssuerUnreachable"`) {
		t.Error("there is no alert")
	}
	issuer.Down.Store(false)
	testkit.Eventually(t, time.Minute, "the alert to resolve", func() bool {
		return !shows("/api/health", "issuer_unreachable") && !shows("/api/monitoring/alerts", "issuer_unreachable")
	})
}
