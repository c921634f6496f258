//go:build unix

package endtoend

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

const serviceExampleOutput = `get: 100
put_if_version_match 90: stored
put_if_version_match 80: version_mismatch
multi_get: 50
multi_get: 40
multi_get: absent
range_scan: checking = 50
range_scan: savings = 40
after remove: absent
`

// cppProgram is a program that takes a host and a port.
type cppProgram struct {
	path string
	env  []string
}

// with returns the program with more environment variables.
func (p cppProgram) with(variables ...string) cppProgram {
	return cppProgram{p.path, slices.Concat(p.env, variables)}
}

// expect runs the program against a server, and checks that its output contains want.
func (p cppProgram) expect(t *testing.T, api, want string, args ...string) {
	t.Helper()
	address, err := url.Parse(api)
	must(t, err)
	cmd := exec.Command(p.path, append([]string{address.Hostname(), address.Port()}, args...)...)
	cmd.Env = append(os.Environ(), p.env...)
	out, err := cmd.CombinedOutput()
	if !strings.Contains(string(out), want) {
		t.Errorf("%s %q: %v\n%s\nwant %q", filepath.Base(p.path), args, err, out, want)
	}
}

func TestCPPInterface(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	build := t.TempDir()
	run(t, "cmake", "-S", "testdata/cpp", "-B", build, "-DCMAKE_CXX_FLAGS=-Werror", "-DCMAKE_PREFIX_PATH="+install(t).prefix)
	run(t, "cmake", "--build", build, "--parallel", "2", "--target", "checks", "service_example")
	example := cppProgram{path: filepath.Join(build, "service_example")}
	checks := cppProgram{path: filepath.Join(build, "checks")}

	t.Run("as a subdirectory", func(t *testing.T) {
		run(t, "cmake", "-S", "testdata/cpp", "-B", t.TempDir(), "-DSUBDIRECTORY=ON")
	})
	t.Run("designated initializers", func(t *testing.T) {
		source := filepath.Join(t.TempDir(), "designated.cpp")
		must(t, os.WriteFile(source, []byte("#include \"cache/network/cache_service.h\"\nDataEntry entry{.value = \"x\"};\n"), 0o600))
		run(t, "c++", "-fsyntax-only", "-I../../../examples/cpp", "-std=c++20", source)
		run(t, "c++", "-fsyntax-only", "-I../../../examples/cpp", "-std=c++17", "-DCACHE_AGGREGATES", source)
	})
	t.Run("C++20 without parenthesized aggregates", func(t *testing.T) { // as in Clang 14
		source := filepath.Join(t.TempDir(), "constructors.cpp")
		const text = "#undef __cpp_aggregate_paren_init\n#include \"cache/network/cache_service.h\"\n" +
			"static_assert(!std::is_aggregate_v<MultiLevelKey> && !std::is_aggregate_v<DataEntry>);\n"
		must(t, os.WriteFile(source, []byte(text), 0o600))
		run(t, "c++", "-fsyntax-only", "-w", "-I../../../examples/cpp", "-std=c++20", source)
	})
	t.Run("plain", func(t *testing.T) {
		api := servertest.Standalone(t, install(t).program("cache_server"), t.TempDir()).API()
		example.expect(t, strings.Replace(api, "127.0.0.1", "localhost", 1), serviceExampleOutput)
		checks.expect(t, api, "ok\n", "calls")
		checks.expect(t, lossyProxy(t, api), "ok\n", "lost")
	})
	t.Run("token without TLS", func(t *testing.T) {
		var sent atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { sent.Store(true) }))
		defer server.Close()
		withToken := example.with("CACHE_TOKEN=secret", "no_proxy=*")
		// This name is not a loopback address, but a connection to it stays on this machine.
		withToken.expect(t, strings.Replace(server.URL, "127.0.0.1", "0.0.0.0", 1), "refusing to send the token")
		if sent.Load() {
			t.Error("the token was sent")
		}
		if withToken.expect(t, server.URL, ""); !sent.Load() {
			t.Error("nothing was sent to a loopback address")
		}
	})
	t.Run("TLS and token", func(t *testing.T) {
		api, caFile, token := startSecured(t)
		example.expect(t, api, "check the port and the TLS settings")
		example = example.with("CACHE_CA_FILE=" + caFile)
		example.expect(t, strings.Replace(api, "127.0.0.1", "localhost", 1), "tls: ")
		example.expect(t, api, "unauthenticated: ")
		file := filepath.Join(t.TempDir(), "token")
		example = example.with("CACHE_TOKEN_FILE=" + file)
		example.expect(t, api, "is missing")
		for text, want := range map[string]string{
			"\n":                       "is empty",
			"\xff\xfea\x00":            "UTF-16",
			"\ufeff" + token + " \r\n": serviceExampleOutput,
		} {
			must(t, os.WriteFile(file, []byte(text), 0o600))
			example.expect(t, api, want)
		}
		must(t, os.WriteFile(file, []byte(token), 0o600))
		checks.with(example.env...).expect(t, api, "ok\n", "narrow")
	})
}

// lossyProxy forwards all requests, but drops the response to every other write.
func lossyProxy(t *testing.T, api string) string {
	target, err := url.Parse(api)
	must(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	var writes atomic.Int64
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/multiput" && writes.Add(1)%2 == 1 {
			forward.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

// startSecured starts a server with a certificate for 127.0.0.1, and creates a token for the prefix "account:".
func startSecured(t *testing.T) (api, caFile, token string) {
	dir := t.TempDir()
	ca, err := security.NewDevCA(filepath.Join(dir, "certs"), "default")
	must(t, err)
	files, err := ca.Issue("api", "127.0.0.1")
	must(t, err)
	api = servertest.Standalone(t, install(t).program("cache_server"), dir, "--auth", "--api-tls-cert", files.CertFile, "--api-tls-key", files.KeyFile).API()
	admin, err := os.ReadFile(filepath.Join(dir, "data", "admin.token"))
	must(t, err)
	send := func(method, path, body string) string {
		return run(t, "curl", "-fsS", "--noproxy", "*", "--cacert", files.CAFile, "--oauth2-bearer", strings.TrimSpace(string(admin)), "-X", method, "-d", body, api+path)
	}
	send("PUT", "/api/auth/roles/teller", `{"rules": [{"primary_prefix": "account:", "allow": ["read", "write"]}]}`)
	var created struct{ Token string }
	must(t, json.Unmarshal([]byte(send("POST", "/api/auth/tokens", `{"subject": "cpp", "roles": ["teller"], "ttl": "1h"}`)), &created))
	return api, files.CAFile, created.Token
}
