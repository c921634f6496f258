package s3_test

import (
	"errors"
	"io/fs"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/s3test"
)

// demanding returns a policy that denies uploads without a header.
func demanding(header, value string) func(*http.Request) s3test.Fault {
	return func(r *http.Request) s3test.Fault {
		if r.Method == http.MethodPut && r.Header.Get(header) != value {
			return s3test.Deny
		}
		return s3test.None
	}
}

func testEncryptionPolicy(t *testing.T, server s3test.Server) {
	config := server.Proxy(t, demanding("X-Amz-Server-Side-Encryption", "AES256")).Config("sse")
	err := s3test.Open(t, config).Put(t.Context(), "a", []byte("data"))
	if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "--s3-sse") {
		t.Errorf("without the header: %v", err)
	}
	config.SSE = "AES256"
	if err := s3test.Open(t, config).Put(t.Context(), "a", []byte("data")); err != nil {
		t.Fatal(err)
	}
	if got, err := s3test.Open(t, server.Config("sse")).Get(t.Context(), "a"); err != nil || string(got) != "data" {
		t.Errorf("a reader without the setting: %q, %v", got, err)
	}
}

func testCreateOnlyPolicy(t *testing.T, server s3test.Server) {
	var requests atomic.Int64
	var lose, lifted atomic.Bool
	store := s3test.Open(t, server.Proxy(t, func(r *http.Request) s3test.Fault {
		requests.Add(1)
		switch {
		case lose.Swap(false):
			return s3test.LoseResponse
		case lifted.Load():
			return s3test.None
		}
		return demanding("If-None-Match", "*")(r)
	}).Config("create-only"))
	put := func(name, data string, want error, stored string) {
		t.Helper()
		if err := store.Put(t.Context(), name, []byte(data)); !errors.Is(err, want) {
			t.Errorf("put %s: %v, want %v", data, err, want)
		}
		if got, err := store.Get(t.Context(), name); err != nil || string(got) != stored {
			t.Errorf("after putting %s: %q, %v", data, got, err)
		}
	}
	put("a", "first", nil, "first")
	requests.Store(0)
	put("b", "second", nil, "second")
	if n := requests.Load(); n != 2 {
		t.Errorf("a put and a get took %d requests", n)
	}
	lose.Store(true)
	put("c", "retried", nil, "retried")
	put("a", "other", base.ErrConflict, "first")
	put("d", "fourth", nil, "fourth")
	if put("a", "first", nil, "first"); !store.CreatesOnly() {
		t.Error("the store does not report that it could not write the object again")
	}
	lifted.Store(true)
	if put("a", "replaced", nil, "replaced"); store.CreatesOnly() {
		t.Error("the store reports a policy that was lifted")
	}
}

func TestUploadHeaders(t *testing.T) {
	for _, tc := range []struct{ sse, key, want string }{
		{"", "", ""}, {"aes256", "", "AES256"}, {"aws:kms", "", "aws:kms"}, {"", "alias/bank", "aws:kms"}, {"aws:kms:dsse", "id", "aws:kms:dsse"},
	} {
		config := mock(t, func(_ http.ResponseWriter, r *http.Request) {
			const header = "X-Amz-Server-Side-Encryption"
			if r.Header.Get(header) != tc.want || r.Header.Get(header+"-Aws-Kms-Key-Id") != tc.key || r.Header.Get("If-None-Match") != "" {
				t.Errorf("%+v: sent %v", tc, r.Header)
			}
		})
		config.SSE, config.KMSKeyID = tc.sse, tc.key
		if err := s3test.Open(t, config).Put(t.Context(), "a", nil); err != nil {
			t.Error(err)
		}
	}
}

func TestAddressingStyle(t *testing.T) {
	for _, tc := range []struct {
		host    string
		virtual bool
		want    string
	}{{"localhost", false, "localhost/bank/p/a"}, {"localhost", true, "bank.localhost/p/a"}, {"127.0.0.1", true, "127.0.0.1/bank/p/a"}} {
		var got atomic.Value
		config := mock(t, func(_ http.ResponseWriter, r *http.Request) {
			host, _, _ := strings.Cut(r.Host, ":")
			got.Store(host + r.URL.Path)
		})
		address := strings.TrimPrefix(config.Endpoint, "http://")
		config.Endpoint = strings.Replace(config.Endpoint, "127.0.0.1", tc.host, 1)
		config.VirtualHostStyle = tc.virtual
		store := s3test.Open(t, config)
		store.DialOnly(address)
		if err := store.Put(t.Context(), "a", nil); err != nil || got.Load() != tc.want {
			t.Errorf("%+v: put to %v: %v", tc, got.Load(), err)
		}
	}
}

func TestRefusalsThatAreNotAboutCredentials(t *testing.T) {
	for code, want := range map[string]string{"InvalidObjectState": "Glacier", "RequestTimeTooSkewed": "clock"} {
		store := s3test.Open(t, mock(t, func(w http.ResponseWriter, _ *http.Request) { s3test.Refuse(w, http.StatusForbidden, code, "refused") }))
		_, err := store.Get(t.Context(), "a")
		if !errors.Is(err, base.ErrInvalid) || errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", code, err)
		}
	}
}
