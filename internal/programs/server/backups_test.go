package server

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A caller who may not make backups leaves nothing on the disk, and learns nothing of those that there are.
func TestBackupsOfACallerWithoutTheRight(t *testing.T) {
	t.Parallel()
	a, admin, _ := newGuardedAPI(t)
	by := func(token, method, path, body string) answer {
		return a.do(method, path, body, "Authorization", "Bearer "+token)
	}
	a.want(200, by(admin, "PUT", "/api/auth/roles/teller", `{"rules":[{"primary":"x","allow":["read"]}]}`))
	teller := decode[tokenJSON](t, a.want(200, by(admin, "POST", "/api/auth/tokens", `{"subject":"t","roles":["teller"]}`))).Token
	a.want(200, by(admin, "POST", "/api/storage/backup", `{"path":"secret"}`))
	for _, c := range []struct{ method, path, body string }{
		{"POST", "/api/storage/backup", `{"path":"nightly/today/x"}`},
		{"POST", "/api/storage/backup", `{"path":"secret"}`},
		{"GET", "/api/storage/backups", ""},
		{"DELETE", "/api/storage/backups/secret", ""},
		{"DELETE", "/api/storage/backups/other", ""},
		{"POST", "/api/storage/backups/secret/verify", ""},
		{"POST", "/api/storage/backups/other/verify", ""},
	} {
		if got := by(teller, c.method, c.path, c.body); got.status != http.StatusForbidden || strings.Contains(string(got.body), a.server.backups.Path()) {
			t.Errorf("%s %s %s: %d %s", c.method, c.path, c.body, got.status, got.body)
		}
	}
	if _, err := os.Stat(filepath.Join(a.server.backups.Path(), "nightly")); err == nil {
		t.Error("a refused backup has made a directory")
	}
}

// A denial beats the right to operate, also where the server acts before it calls the cache.
func TestBackupsOfAnOperatorWhoIsDeniedThem(t *testing.T) {
	t.Parallel()
	a, admin, _ := newGuardedAPI(t)
	by := func(token, method, path, body string) answer {
		return a.do(method, path, body, "Authorization", "Bearer "+token)
	}
	a.want(200, by(admin, "PUT", "/api/auth/roles/ops", `{"rules":[{"allow":["operate"],"deny":["backup"]}]}`))
	operator := decode[tokenJSON](t, a.want(200, by(admin, "POST", "/api/auth/tokens", `{"subject":"o","roles":["ops"]}`))).Token
	a.want(403, by(operator, "POST", "/api/storage/backup", `{"path":"nightly/x"}`))
	if _, err := os.Stat(filepath.Join(a.server.backups.Path(), "nightly")); err == nil {
		t.Error("a refused backup has made a directory")
	}
	a.want(200, by(operator, "GET", "/api/storage/backups", "")) // as a monitor
	a.want(200, by(admin, "PUT", "/api/auth/roles/ops", `{"rules":[{"allow":["operate"],"deny":["backup","monitor"]}]}`))
	a.want(403, by(operator, "GET", "/api/storage/backups", ""))
	a.want(200, by(operator, "POST", "/api/storage/flush", ""))
}

// A backup with the name of a scheduled one displaces an older one, so it takes the right to remove backups.
func TestBackupWithTheNameOfASchedule(t *testing.T) {
	t.Parallel()
	a, admin, _ := newGuardedAPI(t)
	const body = `{"path":"auto-20260101T000001Z"}`
	wantError(t, a.do("POST", "/api/storage/backup", body, "Authorization", "Bearer "+tokenWith(t, a, admin, "backup")), 400, "invalid", "")
	a.want(200, a.do("POST", "/api/storage/backup", body, "Authorization", "Bearer "+admin))
}

// A removal that leaves files behind has destroyed the backup all the same.
func TestRemovalOfABackupInPart(t *testing.T) {
	t.Parallel()
	a := newAPI(t, nil)
	a.want(200, a.do("POST", "/api/storage/backup", `{"path":"b"}`))
	if err := os.MkdirAll(filepath.Join(a.server.backups.Path(), "b.verified", "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	wantError(t, a.do("DELETE", "/api/storage/backups/b", ""), 500, "unavailable", "applied")
}
