package server

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/admintoken"
)

// newGuardedAPI returns a server that wants tokens, the token of its administrator, and its log.
func newGuardedAPI(t *testing.T) (a *api, admin string, log *bytes.Buffer) {
	t.Helper()
	log = &bytes.Buffer{}
	a = newAPI(t, func(s *server) {
		store := s.store.(*cache.Cache)
		s.auth, s.as, s.log = true, store.AsFrom, slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		file := filepath.Join(t.TempDir(), "admin.token")
		token := admintoken.New(store, file, s.log)
		token.First(t.Context())
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("mode of the token's file: %v, %v", info.Mode(), err)
		}
		admin = strings.TrimSpace(string(text))
		token.First(t.Context()) // a restart keeps it
		if again, err := os.ReadFile(file); err != nil || !bytes.Equal(again, text) {
			t.Errorf("a valid token was replaced: %v", err)
		}
	})
	return a, admin, log
}

// TestRolesAndTokens has an administrator let a teller in, and end that.
func TestRolesAndTokens(t *testing.T) {
	t.Parallel()
	a, admin, log := newGuardedAPI(t)
	by := func(token, method, path, body string) answer {
		return a.do(method, path, body, "Authorization", "Bearer "+token)
	}
	rules := `{"rules":[{"primary_prefix":"account-","allow":["read","write"]},{"primary":"account-vip","deny":["write"]}]}`
	a.want(200, by(admin, "PUT", "/api/auth/roles/teller", `{"rules":[{"primary_prefix":"account-","allow":["read","write"]}]}`))
	a.want(200, by(admin, "POST", "/api/auth/roles/teller", `{"rules":[{"primary":"account-vip","deny":["write"]}]}`))
	if got := a.want(200, by(admin, "GET", "/api/auth/roles", "")); !strings.Contains(string(got.body), strings.TrimPrefix(rules, "{")) {
		t.Errorf("roles %s", got.body)
	}
	made := decode[tokenJSON](t, a.want(200, by(admin, "POST", "/api/auth/tokens", `{"subject":"payments","roles":["teller"],"ttl":"24h"}`)))
	a.want(200, by(made.Token, "PUT", "/api/kv/account-1/balance", "70"))
	if got := a.want(200, by(made.Token, "GET", "/api/kv/account-1/balance", "")); string(got.body) != "70" {
		t.Errorf("read %s", got.body)
	}
	for _, refused := range [][3]string{
		{"PUT", "/api/kv/account-vip/balance", "0"}, {"GET", "/api/kv/other/x", ""}, {"GET", "/api/scan", ""}, {"GET", "/api/stats", ""},
		{"POST", "/api/storage/flush", ""}, {"PUT", "/api/auth/roles/mine", `{"rules":[]}`}, {"GET", "/api/auth/tokens", ""},
		{"POST", "/api/multiget", `{"keys":["account-1:balance","other:x"]}`},
		{"POST", "/api/multiput", `{"ops":[{"op":"put","key":"other:x","value":"1"}]}`},
	} {
		if got := by(made.Token, refused[0], refused[1], refused[2]); got.status != http.StatusForbidden {
			t.Errorf("%v: %d %s", refused, got.status, got.body)
		}
	}
	a.want(400, by(admin, "DELETE", "/api/auth/roles/teller", "")) // a token has it
	a.want(200, by(admin, "DELETE", "/api/auth/tokens/"+made.ID, ""))
	a.want(401, by(made.Token, "GET", "/api/kv/account-1/balance", ""))
	a.want(200, by(admin, "DELETE", "/api/auth/roles/teller", ""))
	metrics := httptest.NewRecorder()
	a.server.instruments.Handler().ServeHTTP(metrics, httptest.NewRequest("GET", "/metrics", nil))
	for _, secret := range []string{admin, made.Token} {
		if strings.Contains(log.String(), secret) || strings.Contains(metrics.Body.String(), secret) {
			t.Error("a token is in the log, or in the metrics")
		}
	}
	if !strings.Contains(metrics.Body.String(), "cache_") {
		t.Errorf("metrics: %s", metrics.Body)
	}
}

// TestRuleWithAnEmptyPart: a script whose variable is not set makes no rule about all keys.
func TestRuleWithAnEmptyPart(t *testing.T) {
	t.Parallel()
	a, admin, _ := newGuardedAPI(t)
	for rule, status := range map[string]int{
		`{"primary":"","allow":["read"]}`: 400, `{"primary_prefix":"","allow":["read"]}`: 400, `{"start":"","allow":["read"]}`: 400, `{"end":"","allow":["read"]}`: 400,
		`{"primary":"a","primary_prefix":"a","allow":["read"]}`: 400, `{"allow":["read"]}`: 200, `{"start":"a:","end":"b:","allow":["read"]}`: 200,
		`{"start":":","end":":","allow":["read"]}`: 400, `{"start":"a:","end":":","allow":["read"]}`: 400, `{"end":{},"allow":["read"]}`: 400,
	} {
		got := a.do("PUT", "/api/auth/roles/r", `{"rules":[`+rule+`]}`, "Authorization", "Bearer "+admin)
		if got.status != status {
			t.Errorf("%s: %d %s", rule, got.status, got.body)
		}
	}
	rule := `{"rules":[{"primary":"a","allow":["read","operate"],"deny":["audit"]}]}`
	got := a.do("PUT", "/api/auth/roles/r", rule, "Authorization", "Bearer "+admin)
	if got.status != 400 || !strings.Contains(string(got.body), "operate, audit: this permission applies to the whole cache; grant it in a rule without keys") {
		t.Errorf("%d %s", got.status, got.body)
	}
}

// TestEveryRouteNeedsAToken: all but those for probes and seeds, the API description and the pages of the console, which have no data.
func TestEveryRouteNeedsAToken(t *testing.T) {
	t.Parallel()
	a, admin, _ := newGuardedAPI(t)
	open := 0
	for pattern, rt := range a.server.routes() {
		for method := range rt.methods {
			path := strings.NewReplacer("{primary}", "p", "{secondary}", "s", "{id}", "x", "{n}", "0", "{name}", "r").Replace(pattern)
			if rt.early {
				open++
				continue
			}
			for _, headers := range [][]string{nil, {"Authorization", "Bearer x"}, {"Authorization", "Basic " + admin}, {"Authorization", admin}} {
				if got := a.do(method, path, "", headers...); got.status != http.StatusUnauthorized || got.header.Get("WWW-Authenticate") != "Bearer" {
					t.Errorf("%s %s with %v: %d", method, path, headers, got.status)
				}
			}
		}
	}
	if open != 8 { // each method counts, and both probes have two
		t.Errorf("%d routes are open", open)
	}
	a.want(200, a.do("GET", "/readyz", ""))
	a.want(400, a.do("GET", "/api/stats?access_token="+admin, ""))
}

// TestLookWithoutAMajority: who has the token that this server wrote into its directory sees its state while no token can be checked.
func TestLookWithoutAMajority(t *testing.T) {
	t.Parallel()
	a, admin, _ := newGuardedAPI(t)
	a.server.token = keeperOf(t, a.store, admin)
	a.server.observe = a.store.AsObserver
	a.server.as = func(context.Context, string, string) (*cache.Session, error) { return nil, cache.ErrUnavailable }
	for _, c := range []struct {
		token, method, path string
		status              int
	}{
		{admin, "GET", "/api/health", 200}, {admin, "GET", "/api/cluster/nodes", 200}, {admin, "GET", "/api/monitoring/alerts?cluster=true", 200},
		{admin, "GET", "/api/debug/bundle", 200}, {admin, "GET", "/api/cluster/reports", 200}, {"dc1_other", "GET", "/api/health", 503},
		{admin, "GET", "/api/kv/a/b", 503}, {admin, "POST", "/api/storage/flush", 503}, {admin, "GET", "/api/auth/roles", 503},
	} {
		if got := a.do(c.method, c.path, "", "Authorization", "Bearer "+c.token); got.status != c.status {
			t.Errorf("%s %s: %d %s", c.method, c.path, got.status, got.body)
		}
	}
}

// alerted is a cache with an active alert.
type alerted struct {
	admin
	alert cache.Alert
}

func (a alerted) Alerts(context.Context) ([]cache.Alert, error) { return []cache.Alert{a.alert}, nil }

func (a alerted) Health(context.Context) (cache.Health, error) {
	return cache.Health{Reads: true, Problems: []string{a.alert.Message}}, nil
}

// TestProbesSeeNoMessagesOfAlerts: a probe has no token, and the message of an alert may name tokens.
func TestProbesSeeNoMessagesOfAlerts(t *testing.T) {
	t.Parallel()
	a, _, _ := newGuardedAPI(t)
	a.server.admin = alerted{a.server.admin, cache.Alert{Name: "token_ends", Message: "the token of payments ends soon"}}
	if got := a.do("GET", "/readyz", ""); got.status != 200 || strings.Contains(string(got.body), "payments") || !strings.Contains(string(got.body), "token_ends") {
		t.Errorf("%d %s", got.status, got.body)
	}
}

// keeperOf returns the keeper of a file that has a token.
func keeperOf(t *testing.T, store *cache.Cache, token string) *admintoken.Keeper {
	t.Helper()
	file := filepath.Join(t.TempDir(), "admin.token")
	if err := os.WriteFile(file, []byte(token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return admintoken.New(store, file, slog.New(slog.DiscardHandler))
}

// failedDisk is a cache of three nodes that cannot write.
type failedDisk struct{ admin }

func (failedDisk) Health(context.Context) (cache.Health, error) {
	return cache.Health{Reads: true, Problems: []string{"1 of 3 nodes is down: node2", "write /srv/ledger/000012.log: no space left on device"}}, nil
}

// TestStrangersSeeNoFiles: the errors of the storage and of the audit name files, and these answers need no valid token.
func TestStrangersSeeNoFiles(t *testing.T) {
	t.Parallel()
	a, admin, _ := newGuardedAPI(t)
	a.server.admin, a.server.token = failedDisk{a.server.admin}, keeperOf(t, a.store, admin)
	if got := string(a.do("GET", "/readyz", "").body); strings.Contains(got, "/srv") || !strings.Contains(got, "node2") || !strings.Contains(got, "not accepting writes") {
		t.Errorf("a probe gets %s", got)
	}
	a.server.as = func(context.Context, string, string) (*cache.Session, error) {
		return nil, refusedf(cache.ErrAuditUnavailable, "write /srv/audit/1.log: input/output error")
	}
	for token, sees := range map[string]bool{"x": false, admin: true} {
		got := a.do("GET", "/api/health", "", "Authorization", "Bearer "+token)
		if wantError(t, got, 503, "audit_unavailable", ""); strings.Contains(string(got.body), "/srv") != sees {
			t.Errorf("want the file named: %v; got %s", sees, got.body)
		}
	}
}

// TestFailedRevocationLogsNoSecret: a token may be revoked by its text, and is still valid if that fails.
func TestFailedRevocationLogsNoSecret(t *testing.T) {
	t.Parallel()
	a, admin, log := newGuardedAPI(t)
	reader := tokenWith(t, a, admin, "read")
	a.want(403, a.do("DELETE", "/api/auth/tokens/"+reader, "", "Authorization", "Bearer "+reader))
	if text := log.String(); strings.Contains(text, reader) || !strings.Contains(text, "/api/auth/tokens/") {
		t.Errorf("the log has %s", text)
	}
}
