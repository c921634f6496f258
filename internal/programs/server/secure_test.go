package server

import (
	"bytes"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/logbook"
)

// A server with a key and an audit leaves nothing in the clear, and says who did what.
func TestServeEncryptedWithAudit(t *testing.T) {
	cfg := testConfig(t)
	dir := filepath.Dir(cfg.dataDir)
	cfg.keyFile, cfg.audit.Dir = filepath.Join(dir, "master.key"), filepath.Join(dir, "audit")
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	for run, wantStatus := range []int{404, 200} {
		at, stop := startServe(t, cfg)
		url := "http://" + at.rest.Addr().String()
		if status, body := fetch(t, client, "GET", url+"/api/kv/subject/x", ""); status != wantStatus {
			t.Fatalf("run %d: %d %s", run, status, body)
		}
		if status, body := fetch(t, client, "PUT", url+"/api/kv/subject/x", "known value"); status != 200 {
			t.Fatal(status, body)
		}
		if status, body := fetch(t, client, "POST", url+"/api/storage/rotatekeys", ""); status != 200 {
			t.Errorf("new keys: %d %s", status, body)
		}
		if err := stop(); err != nil {
			t.Fatal(err)
		}
	}
	err := filepath.WalkDir(cfg.dataDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if bytes.Contains(data, []byte("known value")) {
			t.Errorf("%s has the value in the clear", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	report, err := cache.VerifyAudit(t.Context(), cfg.audit.Dir)
	if err != nil || len(report.Problems) > 0 || report.Records < 8 { // start, put, rotation and stop, twice
		t.Errorf("audit: %+v, %v", report, err)
	}
	cfg.keyFile = filepath.Join(dir, "other.key") // which there is not
	if err := serve(t.Context(), cfg, logbook.From(slog.New(slog.DiscardHandler)), func(ports) { t.Error("it started") }); !errors.Is(err, cache.ErrInvalid) && !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("with another key file: %v", err)
	}
	if _, err := os.Stat(cfg.keyFile); err == nil {
		t.Error("a key was made that fits nothing")
	}
}

// Without a new key no old one may go, whatever a rotation does.
func TestOldKeys(t *testing.T) {
	for list, want := range map[string]string{"": "", "new": "", "new,old": "old", ",old": "", " ,old,older": "", "new,": "", "new,./new,old": "old"} {
		if got := strings.Join((&config{keyFile: list}).rotatedKeys().OldKeyFiles, ","); got != want {
			t.Errorf("--key-file %q: %q may go, want %q", list, got, want)
		}
	}
}

// A server that ends encryption needs no new key, also with an empty directory.
func TestNoKeyToEndEncryption(t *testing.T) {
	cfg := config{keyFile: ",old.key", dataDir: t.TempDir()}
	if err := cfg.createKey(slog.New(slog.DiscardHandler)); err != nil {
		t.Error(err)
	}
}
