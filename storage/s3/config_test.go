package s3_test

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/s3test"
	"github.com/distributedcache/cache/storage/s3"
)

// mock returns the configuration of a store whose requests go to a handler on loopback.
func mock(t *testing.T, handler http.HandlerFunc) s3.Config {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	config := s3test.Server{Endpoint: server.URL}.Config("p")
	config.Region = "eu-central-1"
	return config
}

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestInvalidConfig(t *testing.T) {
	for want, change := range map[string]func(*s3.Config){
		"must not contain credentials": func(c *s3.Config) { c.Endpoint = "http://id:hun/ter2@127.0.0.1:1" },
		"without a path":               func(c *s3.Config) { c.Endpoint += "/hunter2" },
		"must be a URL":                func(c *s3.Config) { c.Endpoint += "?key=hunter2" },
		"such as https":                func(c *s3.Config) { c.Endpoint = "ftp://127.0.0.1:1" },
		"bucket name":                  func(c *s3.Config) { c.Bucket = "id:hunter2" },
		"segment":                      func(c *s3.Config) { c.Prefix = "a/../b" },
		"must be AES256":               func(c *s3.Config) { c.SSE = "hunter2" },
		"a KMS key needs":              func(c *s3.Config) { c.SSE, c.KMSKeyID = "AES256", "key" },
		"only one of":                  func(c *s3.Config) { c.PathStyle, c.VirtualHostStyle = true, true },
		"need both":                    func(c *s3.Config) { c.AccessKeyID = "" },
		"no PEM certificate":           func(c *s3.Config) { c.CAFile = writeFile(t, filepath.Join(t.TempDir(), "ca"), "hunter2") },
	} {
		config := s3test.Server{Endpoint: "http://127.0.0.1:1"}.Config("p")
		change(&config)
		if _, err := s3.New(config); !errors.Is(err, base.ErrInvalid) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "ter2") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestCredentialsAreNeverShown(t *testing.T) {
	config := mock(t, func(w http.ResponseWriter, r *http.Request) {
		s3test.Refuse(w, http.StatusForbidden, "AccessDenied", "rejected "+r.Header.Get("X-Amz-Security-Token")+" "+r.Header.Get("Authorization"))
	})
	config.SessionToken = "the-session-token"
	store := s3test.Open(t, config)
	err := store.Put(t.Context(), "a", nil)
	if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "/eu-central-1/s3/") {
		t.Errorf("put: %v", err)
	}
	encoded, _ := json.Marshal(config)
	shown := fmt.Sprintf("%v %+v %#v %s %v %#v %v %#v", config, &config, config, encoded, store, store, err, err)
	for _, secret := range []string{config.AccessKeyID, config.SecretAccessKey, config.SessionToken} {
		if strings.Contains(shown, secret) {
			t.Errorf("%q appears in %s", secret, shown)
		}
	}
}

// TestCredentialSources covers the variables and files. The sources that ask another host stay disabled.
func TestCredentialSources(t *testing.T) {
	home := emptyHome(t)
	var signed atomic.Value
	config := mock(t, func(_ http.ResponseWriter, r *http.Request) { signed.Store(r.Header.Get("Authorization")) })
	config.AccessKeyID, config.SecretAccessKey = "", ""
	store := s3test.Open(t, config)
	store.DialOnly(strings.TrimPrefix(config.Endpoint, "http://"))
	signsAs := func(id string) {
		t.Helper()
		if err := store.Put(t.Context(), "a", nil); err != nil || !strings.Contains(signed.Load().(string), "Credential="+id+"/") {
			t.Errorf("signed %q, want %s: %v", signed.Load(), id, err)
		}
	}
	fails := func(want string) {
		t.Helper()
		if err := store.Put(t.Context(), "a", nil); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	profile := func(name, id string) string {
		return fmt.Sprintf("[%s]\naws_access_key_id = %s\naws_secret_access_key = hunter2\n", name, id)
	}
	file := filepath.Join(home, ".aws", "credentials")

	fails("set AWS_ACCESS_KEY_ID")
	writeFile(t, file, profile("other", "OTHER"))
	fails("set AWS_ACCESS_KEY_ID")
	writeFile(t, file, "[default]\naws_secret_access_key hunter2\n")
	fails("malformed")
	writeFile(t, file, profile("default", "FIRST"))
	signsAs("FIRST")
	writeFile(t, file, profile("default", "ROTATED")+profile("other", "OTHER"))
	signsAs("ROTATED")
	t.Setenv("AWS_PROFILE", "other")
	signsAs("OTHER")
	t.Setenv("AWS_PROFILE", "typo")
	fails(`"typo" is missing`)
	t.Setenv("AWS_ACCESS_KEY_ID", "VARIABLE")
	fails("must be set together")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "hunter2")
	signsAs("VARIABLE")
	config.AccessKeyID, config.SecretAccessKey = "STATIC", "hunter2"
	store = s3test.Open(t, config)
	signsAs("STATIC")
}

func TestPrivateCA(t *testing.T) {
	var path atomic.Value
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { path.Store(r.URL.Path) }))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	config := s3test.Server{Endpoint: strings.TrimPrefix(server.URL, "https://")}.Config("p")
	config.Region, config.PathStyle = "us-east-1", true

	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond) // cuts the retries short
	defer cancel()
	if err := s3test.Open(t, config).Put(ctx, "a", nil); err == nil || path.Load() != nil {
		t.Errorf("an unknown CA was trusted: %v", err)
	}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	config.CAFile = writeFile(t, filepath.Join(t.TempDir(), "ca.pem"), "\uFEFF"+string(ca)) // as Windows saves it
	if err := s3test.Open(t, config).Put(t.Context(), "a", nil); err != nil || path.Load() != "/bank/p/a" {
		t.Errorf("put to %v: %v", path.Load(), err)
	}
}

func TestOversizedObjectIsRefused(t *testing.T) {
	store := s3test.Open(t, mock(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Length", "1000000000000")
	}))
	if _, err := store.Get(t.Context(), "a"); !errors.Is(err, base.ErrTooLarge) {
		t.Errorf("get: %v", err)
	}
}
