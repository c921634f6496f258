package cachectl

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Tests that wait do so in real time: their servers have real sockets, and some are processes.
func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// result is what a command has done.
type result struct {
	code        int
	out, errors string
}

// cachectl runs a command without the real environment, and without what may lie in the working directory.
func cachectl(t *testing.T, args ...string) result {
	t.Helper()
	return with(t, "", args...)
}

func with(t *testing.T, stdin string, args ...string) result {
	t.Helper()
	var out, errors bytes.Buffer
	// The default address may belong to a real server, which a test must never reach.
	unexpected := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("%q: unexpected request for %s", args, r.URL)
	}))
	defer unexpected.Close()
	env := func(name string) (string, bool) {
		if name == "CACHECTL_SERVER" {
			return unexpected.URL, true
		}
		return "", false
	}
	code := run(t.Context(), args, terminal{env, strings.NewReader(stdin), &out, &errors})
	return result{code, out.String(), errors.String()}
}

// refusingURL returns an address on which nothing listens until the test ends.
func refusingURL(t *testing.T) string { return fmt.Sprint("http://127.0.0.1:", testkit.Ports(t, 1)[0]) }

func (r result) want(t *testing.T, code int, text string) result {
	t.Helper()
	if r.code != code || !strings.Contains(r.out+r.errors, text) {
		t.Errorf("exit code %d, want %d and %q\n%s%s", r.code, code, text, r.out, r.errors)
	}
	return r
}

func TestCommandLine(t *testing.T) {
	cachectl(t).want(t, exitOK, "\nCluster:\n  can-stop ")
	cachectl(t, "--help").want(t, exitOK, "CACHECTL_SERVER")
	cachectl(t, "--version").want(t, exitOK, "cachectl "+cache.ReadBuildInfo().Version)
	cachectl(t, "help", "drain").want(t, exitOK, "-dry-run")
	cachectl(t, "drain", "--help").want(t, exitOK, "-dry-run")
	cachectl(t, "stats").want(t, exitUsage, "did you mean status?")
	for typed, want := range map[string]string{"restor": "restore", "doctr": "doctor", "delete": "del", "canstop": "can-stop", "health": "doctor"} {
		cachectl(t, typed).want(t, exitUsage, "(did you mean "+want+"?)")
	}
	cachectl(t, "drain", "n", "--dryrun").want(t, exitUsage, "(did you mean --dry-run?)")
	cachectl(t, "drain").want(t, exitUsage, "usage: cachectl drain NODE")
	cachectl(t, "get", "a", "b", "c").want(t, exitUsage, "PRIMARY [SECONDARY]")
	cachectl(t, "get", "a", "--nothing").want(t, exitUsage, "nothing")
	cachectl(t, "mput", "a", "b", "c", "d").want(t, exitUsage, "left over")
	cachectl(t, "put", "a", "b", "c", "--ttl", "soon").want(t, exitUsage, "expected a positive duration")
	cachectl(t, "nodes", "--timeout", "5").want(t, exitUsage, "expected a duration such as")
	cachectl(t, "put", "a", "b", "c", "--if-version", "x").want(t, exitUsage, "expected a version number")
	cachectl(t, "restore", "x").want(t, exitUsage, "--into")
	for _, args := range [][]string{{"restore", "x", "--into=~/data"}, {"certs", "node1", "--dir=~/certs"}, {"bundle", "-o=~/b.zip"}} {
		cachectl(t, args...).want(t, exitUsage, "~ is expanded only by a shell")
	}
	cachectl(t, "completion", "tcsh").want(t, exitUsage, "expected bash")
	cachectl(t, "role", "r").want(t, exitUsage, "--allow or --deny")
	cachectl(t, "hot", "--by", "size").want(t, exitUsage, "expected ops, reads")
	cachectl(t, "drain", "n", "--leaders-only", "--force").want(t, exitUsage, "--leaders-only cannot be combined")
	for _, command := range []string{"status", "doctor", "bundle"} {
		cachectl(t, command, "--server", "").want(t, exitUsage, "--server is empty")
		cachectl(t, "--server=", command).want(t, exitUsage, "--server is empty")
	}
	cachectl(t, "role", "x", "--allow", "read", "--prefix", "--add").want(t, exitUsage, "--prefix has no value")
	cachectl(t, "status", "--server", "a/b").want(t, exitUsage, "expected host:port")
	if got := cachectl(t, "--json", "stats"); !json.Valid([]byte(got.errors)) || got.out != "" {
		t.Errorf("an error as JSON: %+v", got)
	}
}

// What a script leaves of a placeholder or of a variable that is not set must not turn a command into another one.
func TestSlipsOfScripts(t *testing.T) {
	server := fakeServer(t, nil)
	for text, args := range map[string][]string{
		"nothing follows --":    {"del", "acct", "--"},
		"-h after an argument":  {"put", "eve", "memo", "-h"},
		"--token-file is empty": {"del", "acct", "--token-file", ""},
		"--key-file is empty":   {"rekey", "monday", "--key-file", ""},
		"is not valid UTF-8":    {"role", "teller", "--prefix", "M\xfcller", "--deny", "read"},
	} {
		cachectl(t, append([]string{"--server", server}, args...)...).want(t, exitUsage, text)
	}
	for _, name := range []string{"CACHECTL_SERVER", "CACHECTL_TOKEN_FILE"} {
		var out, said strings.Builder
		env := func(asked string) (string, bool) { return "", asked == name }
		c := &call{env: env, out: newOutput(&out), errors: newOutput(&said)}
		if err := c.execute(t.Context(), []string{"audit", t.TempDir()}); err == nil || !strings.Contains(err.Error(), name+" is empty") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// An error of the connection says what is wrong and what helps.
func TestServersThatCannotBeAsked(t *testing.T) {
	gone := refusingURL(t)
	secure := httptest.NewTLSServer(http.NotFoundHandler())
	defer secure.Close()
	secure.Config.ErrorLog = nil
	stranger := httptest.NewServer(http.NotFoundHandler())
	defer stranger.Close()
	refuses := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/healthz" {
			w.WriteHeader(401)
		}
		fmt.Fprint(w, `{"error": {"code": "unauthenticated", "message": "no"}}`)
	}))
	defer refuses.Close()
	hangs := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer hangs.Close()
	dir := t.TempDir()
	token, ca := filepath.Join(dir, "token"), filepath.Join(dir, "ca.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})
	if os.WriteFile(token, []byte("x\n"), 0o600) != nil || os.WriteFile(ca, text, 0o600) != nil {
		t.Fatal("no files")
	}
	for _, c := range []struct {
		server, want string
		args         []string
	}{
		{gone, "is the server running?", nil},
		{strings.Replace(secure.URL, "https://", "http://", 1), "requires TLS: use https://", nil},
		{secure.URL, "pass the CA certificate with --ca", nil},
		{secure.URL, "is this the address of the API?", []string{"--ca", ca}},
		{strings.Replace(stranger.URL, "http://", "https://", 1), "does not use TLS", nil},
		{stranger.URL, "is this the address of the API?", nil},
		{refuses.URL, "admin.token", nil},
		{refuses.URL, "admin.token", []string{"--token-file", token}},
		{hangs.URL, "did not respond in time", []string{"--timeout", "50ms"}},
		{refuses.URL, "no such file", []string{"--token-file", token + "2"}},
	} {
		args := append([]string{"nodes", "--server", c.server}, c.args...)
		cachectl(t, args...).want(t, exitFailed, c.want)
		if got := cachectl(t, append(args, "--json")...); got.out != "" || !json.Valid([]byte(got.errors)) {
			t.Errorf("%s: as JSON: %+v", c.server, got)
		}
	}
	cachectl(t, "nodes", "--server", "cache.example:8080", "--token-file", token).want(t, exitUsage, "unencrypted")
	cachectl(t, "nodes", "--server", refuses.URL, "--token-file", ca).want(t, exitUsage, ca+" contains no token")
	if err := os.WriteFile(token, []byte("\ufeffx\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cachectl(t, "nodes", "--server", refuses.URL, "--token-file", token).want(t, exitFailed, "authentication failed")
	cachectl(t, "nodes", "--server", refuses.URL, "--token-file", os.DevNull).want(t, exitUsage, "contains no token")
}

// fakeServer answers the paths with their JSON, and others with an empty object.
func fakeServer(t *testing.T, answers map[string]string) (address string) {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, cmp.Or(answers[r.URL.Path], "{}"))
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestStatusExitCode(t *testing.T) {
	const up, ok, whole = `{"node": "n1"}`, `{"ok": true}`, `{"leader": "n1"}`
	for name, c := range map[string]struct {
		health, report, shard string
		code                  int
	}{
		"all is well":          {ok, up, whole, exitOK},
		"a slow disk":          {`{"ok": true, "problems": [{"name": "slow_disk"}]}`, up, whole, exitOK},
		"a node is down":       {ok, `{"node": "n1", "error": "refused"}`, whole, exitNo},
		"a copy is missing":    {ok, up, `{"leader": "n1", "missing": 1}`, exitNo},
		"a leader is missing":  {ok, up, `{}`, exitNo},
		"a node does not read": {`{"ok": false}`, up, whole, exitNo},
	} {
		server := fakeServer(t, map[string]string{
			"/api/health": c.health, "/api/cluster/reports": `{"reports": [` + c.report + `]}`, "/api/cluster/shards": `{"shards": [` + c.shard + `]}`,
		})
		if got := cachectl(t, "status", "--json", "--server", server); got.code != c.code {
			t.Errorf("%s: exit code %d, want %d: %s", name, got.code, c.code, got.errors)
		}
	}
}

// A value that begins with a dash and a digit is no flag, and a key in one word is explained where there is none.
func TestKeysAndValuesAsTheyAreTyped(t *testing.T) {
	store := map[string]string{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a cut body is not what is wanted
		if r.Method == http.MethodPut {
			store[r.URL.Path] = string(body)
			fmt.Fprint(w, `{"version": 1}`)
			return
		}
		if strings.HasPrefix(r.URL.Path, "/api/") && store[r.URL.Path] == "" && r.Method == http.MethodGet {
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, `{"error": {"code": "not_found", "message": "not found"}}`)
			return
		}
		fmt.Fprint(w, `{"version": 0}`)
	}))
	defer server.Close()
	cachectl(t, "put", "acct", "balance", "-100", "--server", server.URL).want(t, exitOK, "")
	cachectl(t, "put", "acct", "name", "--server", server.URL, "--", "-x").want(t, exitOK, "")
	cachectl(t, "put", "acct", "name", "-x").want(t, exitUsage, "put -- before a value")
	cachectl(t, "put", "acct", "balance", "--server", server.URL).want(t, exitUsage, `to store an empty value, pass ""`)
	cachectl(t, "put", "acct", "note", "", "--server", server.URL).want(t, exitOK, "")
	if store["/api/kv/acct/balance"] != "-100" || store["/api/kv/acct/name"] != "-x" {
		t.Errorf("stored %v", store)
	}
	cachectl(t, "get", "acct:balance", "--server", server.URL).want(t, exitNo, "Did you mean:\n  cachectl get acct balance\n")
	cachectl(t, "del", "acct:balance", "--server", server.URL).want(t, exitOK, "Did you mean:\n  cachectl del acct balance\n")
	cachectl(t, "nodes", "--token-file", "dc1_secret").want(t, exitUsage, "not the token itself")
}

// What can never be valid is a wrong command line: a script need not try again.
func TestWrongArguments(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			fmt.Fprint(w, "{}")
			return
		}
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"error": {"code": "invalid", "message": "no such thing"}}`)
	}))
	defer server.Close()
	for _, command := range []string{"leader 0 nobody", "role x --allow all", "token x --roles nobody"} {
		cachectl(t, append(strings.Fields(command), "--server", server.URL)...).want(t, exitUsage, "no such thing")
	}
	cachectl(t, "drain", "node1", "--server", server.URL).want(t, exitFailed, "no such thing") // --force may do it
	for _, command := range []string{"put a b c --if-version=", "put a b c --ttl=", "del a b --if-version=", "scan --prefix=", "token x --roles r --ttl=", "role x --allow="} {
		cachectl(t, append(strings.Fields(command), "--server", server.URL)...).want(t, exitUsage, "it is empty")
	}
	cachectl(t, "hot", "-n", "-1", "--server", fakeServer(t, nil)).want(t, exitOK, "PRIMARY  SECONDARY")
}

// A server that answers at first and stands still then holds up no script.
func TestTimeout(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/healthz" {
			fmt.Fprint(w, "{}")
			return
		}
		_, _ = io.Copy(io.Discard, r.Body) // only then it notices that the client has gone
		<-r.Context().Done()
	}))
	defer server.Close()
	for _, command := range []string{"can-stop n1", "compare", "drain n1", "drain n1 --dry-run", "undrain n1", "remove n1", "rebalance", "revoke x", "token x --roles r", "backup b", "status"} {
		cachectl(t, append(strings.Fields(command), "--timeout", "50ms", "--server", server.URL)...).want(t, exitFailed, "did not respond in time")
	}
}

// Days are durations, and lists may have spaces.
func TestValuesAsTheyAreTyped(t *testing.T) {
	var asked []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a cut body is not what is wanted
		asked = append(asked, r.URL.RawQuery+string(body))
		fmt.Fprint(w, "{}")
	}))
	defer server.Close()
	for want, args := range map[string][]string{
		`"roles":["a","b"]`:        {"token", "x", "--roles", "a, b"},
		`"allow":["read","write"]`: {"role", "x", "--allow", "read, write"},
		"ttl=168h0m0s":             {"put", "a", "b", "c", "--ttl", "7d"},
		"since=48h0m0s":            {"bundle", "--since", "2d", "-o", filepath.Join(t.TempDir(), "b.zip")},
	} {
		cachectl(t, append(args, "--server", " "+server.URL+" , "+server.URL)...)
		if !strings.Contains(strings.Join(asked, "\n"), want) {
			t.Errorf("%v: the server was asked %s, want %s", args, asked, want)
		}
	}
}

// Without a majority a server takes no token, but says at /readyz what is wrong.
func TestServerWithoutMajority(t *testing.T) {
	testkit.CITier(t)
	cutOff := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/healthz":
			fmt.Fprint(w, `{"ok": true}`)
		case "/readyz":
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"problems": ["2 of 3 nodes are down: node2, node3", "more"]}`)
		default:
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"error": {"code": "unavailable", "message": "cannot know which tokens count"}}`)
		}
	}))
	defer cutOff.Close()
	gone := refusingURL(t)
	t.Chdir(t.TempDir()) // where bundle would write its file
	for _, command := range []string{"doctor", "status", "bundle", "nodes", "get a b", "scan a", "put a b c"} {
		for _, servers := range []string{cutOff.URL, gone + "," + cutOff.URL, cutOff.URL + "," + gone} {
			inTime(t, append(strings.Fields(command), "--server", servers), "2 of 3 nodes are down: node2, node3\nrun cachectl doctor for advice")
		}
	}
}

// inTime wants a command to fail with a text. The command waits out its time-out, which also bounds each answer: so
// that is short at first, and longer if a slow machine has not answered within it.
func inTime(t *testing.T, args []string, want string) {
	t.Helper()
	for timeout := 300 * time.Millisecond; ; timeout *= 4 {
		got := cachectl(t, append(args, "--timeout", timeout.String())...)
		if strings.Contains(got.errors, want) || timeout > 10*time.Second {
			got.want(t, exitFailed, want)
			return
		}
	}
}

// An operator who is told only that an add has failed would repeat it.
func TestOutcomeOfAFailedWrite(t *testing.T) {
	for answer, want := range map[string]string{
		`"code": "audit_unavailable", "outcome": "applied"`: "the write was applied",
		`"code": "indeterminate", "outcome": "unknown"`:     "/api/outcome/",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				fmt.Fprint(w, `{"ok": true}`)
				return
			}
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"error": {"message": "it has failed", `+answer+`}}`)
		}))
		inTime(t, []string{"add", "account", "balance", "100", "--server", server.URL}, want)
		server.Close()
	}
}

// So does an administrative change, also if no answer comes, or that of a proxy.
func TestOutcomeOfAFailedChange(t *testing.T) {
	for _, c := range []struct{ answer, want string }{
		{`{"error": {"message": "it has failed", "code": "audit_unavailable", "outcome": "applied"}}`, "the change was applied"},
		{"<html>Gateway Time-out</html>", "raise its timeout, or connect to the server directly\nthe change may or may not have been applied"},
		{`{"message": "the upstream server is timing out"}`, "the change may or may not have been applied"},
		{"", "the change may or may not have been applied"},
		{"cut off", "the change may or may not have been applied"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method == http.MethodGet:
				fmt.Fprint(w, `{"ok": true}`)
			case c.answer == "":
				panic(http.ErrAbortHandler)
			case c.answer == "cut off":
				w.Header().Set("Content-Length", "100")
			default:
				http.Error(w, c.answer, http.StatusGatewayTimeout)
			}
		}))
		cachectl(t, "remove", "n1", "--server", server.URL).want(t, exitFailed, c.want)
		server.Close()
	}
}

// A second --deny must not take the place of the first, and a token that is revoked by itself gets into no URL.
func TestSlipsWithRights(t *testing.T) {
	cachectl(t, "role", "r", "--deny", "read", "--deny", "write").want(t, exitUsage, "given twice")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete && r.URL.Path != "/api/auth/tokens/0123" {
			t.Errorf("asked %s", r.URL.Path)
		}
		fmt.Fprint(w, `{"ok": true}`)
	}))
	defer server.Close()
	cachectl(t, "revoke", "dc1_0123_secret", "--server", server.URL).want(t, exitOK, "done")
}

func TestExpiredCertificate(t *testing.T) {
	old := &x509.Certificate{NotBefore: time.Unix(0, 0), NotAfter: time.Unix(1, 0)}
	err := explain("https://node1:8080", fmt.Errorf("get: %w", x509.CertificateInvalidError{Cert: old, Reason: x509.Expired}))
	if !strings.Contains(err.Error(), "renew it") || !strings.Contains(err.Error(), "1970") {
		t.Error(err)
	}
}

func TestCerts(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	cachectl(t, "certs", "--dir", dir, "node1", "node2=10.0.0.2,db2.example").want(t, exitOK, "Copy ca.pem")
	cachectl(t, "certs", "--dir", dir, "node3", "--json").want(t, exitOK, "node3.pem") // of the same CA
	cachectl(t, "certs", "--dir", dir, "--cluster", "test", "node2").want(t, exitUsage, `holds the CA of cluster "default"`)
	for _, name := range []string{"ca.pem", "node1.pem", "node2.key", "node3.pem"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
	text, err := os.ReadFile(filepath.Join(dir, "node2.pem"))
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(text)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil || cert.VerifyHostname("db2.example") != nil || cert.VerifyHostname("10.0.0.2") != nil || cert.VerifyHostname("node2") != nil {
		t.Errorf("the names of node2: %v, %v", cert.DNSNames, err)
	}
}

func TestAudit(t *testing.T) {
	dir := t.TempDir()
	store, err := cache.Open(cache.Options{Security: cache.SecurityOptions{Audit: cache.AuditOptions{Dir: dir}}})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"ann", "bob"} {
		if _, err := store.Put(t.Context(), cache.K(name, ""), nil); err != nil {
			t.Error(err)
		}
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	cachectl(t, "audit", dir).want(t, exitOK, "\n0 problems\n")
	cachectl(t, "audit", dir, "--json").want(t, exitOK, `"problems": []`)
	cachectl(t, "audit").want(t, exitUsage, "DIRECTORY")
	cachectl(t, "audit", t.TempDir()).want(t, exitFailed, "no audit files")

	files, err := filepath.Glob(filepath.Join(dir, "*.jsonl"))
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(file, bytes.Replace(text, []byte("ann"), []byte("eve"), 1), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	cachectl(t, "audit", dir).want(t, exitNo, "1 problem")
	cachectl(t, "audit", dir, "--json").want(t, exitNo, files[0])
}

func TestExpiredTokensAreMarked(t *testing.T) {
	server := fakeServer(t, map[string]string{"/api/auth/tokens": `{"tokens": [{"id": "1", "expires": "2020-01-02T03:04:05Z"}, {"id": "2", "expires": "2999-01-02T03:04:05Z"}]}`})
	got := cachectl(t, "tokens", "--server", server).want(t, exitOK, "(expired)")
	if strings.Count(got.out, "(expired)") != 1 {
		t.Error(got.out)
	}
}

func TestText(t *testing.T) {
	for n, want := range map[int64]string{0: "0 B", 999: "999 B", 1500: "1.5 KB", 41_200_000_000: "41.2 GB", 3_000_000_000_000: "3 TB"} {
		if got := bytesText(n); got != want {
			t.Errorf("%d bytes are %q, want %q", n, got, want)
		}
	}
	for d, want := range map[time.Duration]string{
		0: "-", 300 * time.Microsecond: "300µs", 1500 * time.Microsecond: "1.5 ms", 212 * time.Millisecond: "212ms", 90 * time.Minute: "1h30m", 300 * time.Hour: "12d",
	} {
		if got := durationText(d); got != want {
			t.Errorf("%v is %q, want %q", d, got, want)
		}
	}
	if got := printable("a\x1b[2J"); strings.Contains(got, "\x1b") {
		t.Errorf("a value can change the terminal: %q", got)
	}
	var screen strings.Builder
	if _, err := (&output{to: &screen, terminal: true}).Write([]byte("a\x1b]0;x\a\tü\u009b\xff\u202e\r\n")); err != nil || screen.String() != "a\\x1b]0;x\\a\tü\\u009b\\xff\\u202e\\r\n" {
		t.Errorf("a terminal gets %q, %v", screen.String(), err)
	}
	if got := toJSON(cache.Item{Key: cache.K("a", "\x80"), Value: []byte{0xff}}); got.Encoding != "base64" || got.Key != cache.K("a", "\x80") {
		t.Errorf("%+v", got)
	}
}

// TestRotateKeys: the old key may go once each node of the cluster has a new one.
func TestRotateKeys(t *testing.T) {
	node := func(self, key, oldKeys string) string {
		nodes := `{"nodes": [{"id": "n1", "state": "active"}, {"id": "n2", "state": "failed"}, {"id": "n0", "state": "removed"}]}`
		return fakeServer(t, map[string]string{
			"/api/cluster/nodes":      strings.Replace(nodes, `"`+self+`"`, `"`+self+`", "self": true`, 1),
			"/api/storage/rotatekeys": `{"progress": {"done_bytes": 40000000}, "took_ms": 3000, "key_file": "` + key + `", "old_key_files": [` + oldKeys + `]}`,
		})
	}
	n1, n2 := node("n1", "k2028", `"k2027"`), node("n2", "k2028", `"k2027"`)
	stopped := httptest.NewServer(nil)
	stopped.Close()
	cachectl(t, "rotate-keys", "--server", n1+","+n2+","+n1).want(t, exitOK, "the old key can be retired: k2027. Keep a copy as long as older backups exist. Current key: k2028")
	cachectl(t, "rotate-keys", "--server", n1+","+node("n2", "k2027", `"k2026"`)).want(t, exitNo, "unchanged and still needed by n2")
	cachectl(t, "rotate-keys", "--server", n1).want(t, exitNo, "still needed by n2")
	cachectl(t, "rotate-keys", "--server", n1+","+stopped.URL).want(t, exitNo, "still needed by n2")
	cachectl(t, "rotate-keys", "--server", n1+","+node("n2", "k2028", "")).want(t, exitNo, "cannot tell whether the master key of n2 has changed")
	inPlace := func(self, fingerprint, changed string) string { // the file has kept its name
		return node(self, `master.key", "key_changed": `+changed+`, "key_fingerprint": "`+fingerprint, "")
	}
	cachectl(t, "rotate-keys", "--server", inPlace("n1", "new", "true")+","+inPlace("n2", "new", "false")).want(t, exitOK, "can be retired")
	cachectl(t, "rotate-keys", "--server", inPlace("n1", "new", "true")+","+inPlace("n2", "old", "false")).want(t, exitNo, "which other nodes already need: new")
	cachectl(t, "rotate-keys", "--server", inPlace("n1", "old", "false")+","+inPlace("n2", "old", "false")).want(t, exitNo, "unchanged and still needed by n1, n2")
	got := cachectl(t, "rotate-keys", "--json", "--server", n1)
	if got.code != exitNo || !strings.Contains(got.out, `"old_key_may_go": false`) {
		t.Errorf("%+v", got)
	}
	var said strings.Builder
	none := func(string) (string, bool) { return "", false }
	run(t.Context(), []string{"rotate-keys", "--server", n1}, terminal{none, strings.NewReader(""), full{}, &said})
	if !strings.Contains(said.String(), "still needed by n2") || strings.Contains(said.String(), "do not repeat") {
		t.Errorf("without an output: %s", &said)
	}
}

// A drain that stands still shows the reason.
func TestDrainShowsWhyItWaits(t *testing.T) {
	waits := `{"progress": {"done": 1, "total": 4, "waits": "node node3 does not answer"}}` + "\n"
	server := fakeServer(t, map[string]string{"/api/cluster/nodes/node2/drain": waits + `{"ok": true}`})
	cachectl(t, "drain", "node2", "--server", server).want(t, exitOK, "1 of 4 replicas moved; waiting: node node3 does not answer")
}

func TestIPv6Servers(t *testing.T) {
	cachectl(t, "status", "--server", "::1").want(t, exitUsage, "[fd00::1]:8080")
	if !saidOf([]cache.Problem{{Name: "node_silent", Message: "n3 at [fd00:a::3]:9080 does not answer"}}, "[FD00:A:0::3]:8080") {
		t.Error("doctor reports a server twice whose address is spelled in another way")
	}
}
