//go:build unix

package server

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// A server starts and serves while the share for its backups hangs, and uses the share once that is back.
func TestBackupsOnADeadShare(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	cfg, client := testConfig(t), &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	cfg.given.backupRoot = true
	revive := testkit.DeadShare(t, cfg.backupRoot)
	at, stop := startServe(t, cfg)
	url, named := "http://"+at.rest.Addr().String()+"/api/storage/", `{"path": "monday"}`
	for _, q := range [][3]string{{"GET", "backups"}, {"POST", "backup", named}, {"POST", "backups/monday/verify"}, {"DELETE", "backups/monday"}} {
		if status, body := fetch(t, client, q[0], url+q[1], q[2]); status != http.StatusServiceUnavailable || !strings.Contains(body, "is not responding") {
			t.Errorf("%v: %d %s", q, status, body)
		}
	}
	revive()
	testkit.Eventually(t, time.Minute, "a backup", func() bool {
		status, _ := fetch(t, client, "POST", url+"backup", named)
		return status == http.StatusOK
	})
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// A server starts and stops while the file of the administrator's token hangs, and writes the token once the share is back.
func TestTokenOnADeadShare(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	cfg := testConfig(t)
	cfg.auth, cfg.adminTokenFile = true, filepath.Join(t.TempDir(), "admin.token")
	testkit.DeadShare(t, cfg.adminTokenFile)
	if _, stop := startServe(t, cfg); stop() != nil {
		t.Error("the stop has failed")
	}
	cfg.adminTokenFile += ".2"
	revive := testkit.DeadShare(t, cfg.adminTokenFile)
	_, stop := startServe(t, cfg)
	revive()
	testkit.Eventually(t, time.Minute, "a token", func() bool { _, err := os.Stat(cfg.adminTokenFile); return err == nil })
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestLogsOnADeadShare(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	var stderr bytes.Buffer
	cfg := testConfig(t)
	cfg.logDir, cfg.given.logDir = filepath.Join(t.TempDir(), "logs"), true
	testkit.DeadShare(t, cfg.logDir)
	book, err := cfg.openLogs(&stderr)
	if _ = book.Close(); err != nil || !strings.Contains(stderr.String(), "is not responding") {
		t.Errorf("%v; the log has %s", err, &stderr)
	}
}
