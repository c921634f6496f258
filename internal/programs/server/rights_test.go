package server

import (
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
)

// tokenWith returns a token that has these rights to the whole cache.
func tokenWith(t *testing.T, a *api, admin string, rights ...string) string {
	t.Helper()
	name := "r" + strings.Join(rights, "-")
	as := []string{"Authorization", "Bearer " + admin}
	rules := `{"rules":[]}`
	if len(rights) > 0 {
		rules = `{"rules":[{"allow":["` + strings.Join(rights, `","`) + `"]}]}`
	}
	a.want(200, a.do("PUT", "/api/auth/roles/"+name, rules, as...))
	return decode[tokenJSON](t, a.want(200, a.do("POST", "/api/auth/tokens", `{"subject":"s","roles":["`+name+`"]}`, as...))).Token
}

func pathOf(pattern string) string {
	return strings.NewReplacer("{primary}", "p", "{secondary}", "s", "{id}", "x", "{n}", "0", "{name}", "r").Replace(pattern)
}

// TestRightsComeFirst: whoever may not use a route hears that, whatever else is wrong with the request.
func TestRightsComeFirst(t *testing.T) {
	t.Parallel()
	a, admin, _ := newGuardedAPI(t)
	nobody := tokenWith(t, a, admin)
	for pattern, rt := range a.server.routes() {
		for method := range rt.methods {
			if rt.early || pattern == "/api/version" || pattern == whoamiPattern { // open to all, or to all who have a token
				continue
			}
			for what, request := range map[string][2]string{
				"an unknown parameter": {"?nonsense=1", ""}, "one that is given twice": {"?n=1&n=2", "{}"}, "a body of no sense": {"", "{nonsense"},
				"wrong values": {"?ttl=x&limit=x&n=x&force=x", `{"key":1}`},
			} {
				got := a.do(method, pathOf(pattern)+request[0], request[1], "Authorization", "Bearer "+nobody)
				if got.status != http.StatusForbidden {
					t.Errorf("%s %s with %s: %d %s", method, pattern, what, got.status, got.body)
				}
				if got := a.do(method, pathOf(pattern)+request[0], request[1]); got.status != http.StatusUnauthorized {
					t.Errorf("%s %s with %s and no token: %d %s", method, pattern, what, got.status, got.body)
				}
			}
		}
	}
	reader := tokenWith(t, a, admin, "read")
	for request, want := range map[string]int{"GET /api/kv/p/s?x=1": 400, "PUT /api/kv/p/s?ttl=x": 403, "GET /api/scan?limit=x": 400, "GET /api/kv/p?x=1": 400, "GET /api/stats?x=1": 403} {
		method, path, _ := strings.Cut(request, " ")
		if got := a.do(method, path, "", "Authorization", "Bearer "+reader); got.status != want {
			t.Errorf("a reader: %s: %d %s", request, got.status, got.body)
		}
	}
}

// TestNarrowRights: to look at the cache and to make backups takes no right to run it.
func TestNarrowRights(t *testing.T) {
	t.Parallel()
	a, admin, _ := newGuardedAPI(t)
	look := []string{"GET /api/stats", "GET /api/health", "GET /api/monitoring/history", "GET /api/monitoring/alerts", "GET /api/monitoring/hotkeys",
		"GET /api/monitoring/slow", "GET /api/cluster/nodes", "GET /api/cluster/shards", "GET /api/cluster/reports", "GET /api/cluster/repairs", "GET /api/cluster/history",
		"GET /api/cluster/upgrade", "GET /api/cluster/standby", "GET /api/cluster/standbys", "GET /api/storage/tables", "GET /api/storage/archive", "GET /api/storage/archive/lineages"}
	listed, made, run := "GET /api/storage/backups", `POST /api/storage/backup {"path":"b"}`, []string{"GET /api/debug/bundle", "POST /api/storage/flush", "POST /api/cluster/upgrade", "DELETE /api/storage/backups/b",
		`POST /api/storage/archive/max-lag {"action":"suspend"}`, `POST /api/storage/tables/suspend {"table":"t"}`,
		`POST /api/storage/tables/drop {"table":"t"}`, `POST /api/storage/tables/drop-index {"table":"t","index":"i"}`}
	for right, allowed := range map[string][]string{"monitor": append(look, listed), "backup": {listed, made, "POST /api/storage/backups/b/verify"}} {
		token := tokenWith(t, a, admin, right)
		for _, request := range append(append(append([]string{}, look...), listed, made, "POST /api/storage/backups/b/verify", "GET /api/kv/p/s", "GET /api/auth/tokens"), run...) {
			want := http.StatusForbidden
			for _, one := range allowed {
				if one == request {
					want = http.StatusOK
				}
			}
			method, rest, _ := strings.Cut(request, " ")
			path, body, _ := strings.Cut(rest, " ")
			if got := a.do(method, path, body, "Authorization", "Bearer "+token); got.status != want {
				t.Errorf("%s: %s: %d %s", right, request, got.status, got.body)
			}
		}
	}
}

// TestRenewOverHTTP: a service has its token live longer, if it may.
func TestRenewOverHTTP(t *testing.T) {
	t.Parallel()
	a, admin, _ := newGuardedAPI(t)
	service := tokenWith(t, a, admin, "read", "renew")
	got := decode[tokenJSON](t, a.want(200, a.do("POST", "/api/auth/token?ttl=48h", "", "Authorization", "Bearer "+service)))
	if left := time.Until(got.Expires); left < 47*time.Hour || got.Token != "" || got.Subject != "s" {
		t.Errorf("%+v", got)
	}
	a.want(400, a.do("POST", "/api/auth/token?ttl=91d", "", "Authorization", "Bearer "+service))
	a.want(403, a.do("POST", "/api/auth/token", "", "Authorization", "Bearer "+tokenWith(t, a, admin, "read")))
}

// TestAuditFlags: what the flags say arrives in the audit, and a secret is made once.
func TestAuditFlags(t *testing.T) {
	dir := t.TempDir()
	cfg, err := parseConfig([]string{"--audit-dir", filepath.Join(dir, "audit"), "--audit-reads", "--audit-retain", "365d", "--audit-key-secret", filepath.Join(dir, "secret")}, environment())
	if err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	first, err := cfg.audit.Options(log)
	if err != nil || first.Data != cache.AuditAll || first.Retain != 365*24*time.Hour || len(first.KeyHash) != 32 {
		t.Errorf("%+v, %v", first, err)
	}
	if again, err := cfg.audit.Options(log); err != nil || string(again.KeyHash) != string(first.KeyHash) {
		t.Errorf("another secret after a restart: %v", err)
	}
	if err := errors.Join(os.Remove(filepath.Join(dir, "secret")), os.MkdirAll(filepath.Join(cfg.audit.Dir, "lost+found"), 0o700)); err != nil {
		t.Fatal(err)
	}
	if _, err := cfg.audit.Options(log); err != nil {
		t.Errorf("on a new volume: %v", err)
	}
	if err := errors.Join(os.Remove(filepath.Join(dir, "secret")), os.WriteFile(filepath.Join(cfg.audit.Dir, "audit-n-1.jsonl"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := cfg.audit.Options(log); err == nil || !strings.Contains(err.Error(), "restore the file") {
		t.Errorf("a lost secret: %v", err)
	}
	for _, lonely := range []string{"--audit-reads", "--audit-retain=1d", "--audit-key-secret=x", "--audit-strict"} {
		if _, err := parseConfig([]string{lonely}, environment()); err == nil || !strings.Contains(err.Error(), "require") {
			t.Errorf("%s without a directory: %v", lonely, err)
		}
	}
}
