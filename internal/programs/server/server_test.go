package server

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/common/history"
	"github.com/distributedcache/cache/internal/programs/server/backuproot"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
	"github.com/distributedcache/cache/internal/programs/server/logbook"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// serverVariable makes a process of the test program the server, so that no test has to build one.
const serverVariable = "TEST_PROGRAM_SERVES"

// Tests that wait do so in real time: their servers have real sockets, and some are processes.
func TestMain(m *testing.M) {
	if os.Getenv(serverVariable) != "" && !(len(os.Args) > 1 && strings.HasPrefix(os.Args[1], "-test.")) { // such as a fuzz worker
		Main()
		return
	}
	if err := os.Setenv(serverVariable, "1"); err != nil { // for the processes that tests start
		panic(err)
	}
	testkit.VerifyNoLeaks(m)
}

// api is a server under test and a client for it.
type api struct {
	t      *testing.T
	url    string
	client *http.Client
	server *server
	store  *cache.Cache
}

// newAPI serves a cache that lives in memory. change may alter the server
// before it starts.
func newAPI(t *testing.T, change func(*server)) *api {
	t.Helper()
	store, err := cache.Open(cache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	backups, err := backuproot.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	s := &server{
		store: store, admin: store.Admin(), done: store.Done(), cause: store.Err, role: store.SiteRole, writable: store.AcceptsWrites, backups: backups, setAlert: store.SetAlert,
		instruments: instruments.New(), log: slog.New(slog.DiscardHandler),
		book: logbook.From(slog.New(slog.DiscardHandler)), history: history.New(time.Hour), invited: make(chan struct{}, 1), waits: make(chan struct{}, 100),
		config: config{requestTimeout: time.Minute, listenAddress: "127.0.0.1"}, heavy: make(chan struct{}, maxHeavyRequests),
		memory: memory.NewBudget(memory.DefaultBytes),
	}
	s.opened.Store(true)
	if change != nil {
		change(s)
	}
	ts := httptest.NewServer(validating(t, s.handler()))
	t.Cleanup(ts.Close)
	client := ts.Client()
	// Redirects would hide a path that was changed on the way.
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &api{t: t, url: ts.URL, client: client, server: s, store: store}
}

// pathOfKey is the inverse of keyFromPath.
func pathOfKey(key cache.Key) string {
	return kvPrefix + url.PathEscape(key.Primary) + "/" + url.PathEscape(key.Secondary)
}

// answer is what came back.
type answer struct {
	status int
	header http.Header
	body   []byte
}

// do sends a request; headers are pairs of name and value.
func (a *api) do(method, path, body string, headers ...string) answer {
	a.t.Helper()
	req, err := http.NewRequestWithContext(a.t.Context(), method, a.url+path, strings.NewReader(body))
	if err != nil {
		a.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		if headers[i] == "Host" {
			req.Host = headers[i+1]
			continue
		}
		req.Header.Add(headers[i], headers[i+1])
	}
	resp, err := a.client.Do(req)
	if err != nil {
		a.t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		a.t.Fatal(err)
	}
	return answer{resp.StatusCode, resp.Header, data}
}

// want fails the test if the status is another one.
func (a *api) want(status int, got answer) answer {
	a.t.Helper()
	if got.status != status {
		a.t.Fatalf("status %d, want %d; body %s", got.status, status, got.body)
	}
	return got
}

// put stores a value and returns its version.
func (a *api) put(key cache.Key, value string, headers ...string) uint64 {
	a.t.Helper()
	return decode[versionJSON](a.t, a.want(200, a.do("PUT", pathOfKey(key), value, headers...))).Version
}

func decode[T any](t *testing.T, a answer) (out T) {
	t.Helper()
	if err := json.Unmarshal(a.body, &out); err != nil {
		t.Fatalf("answer %q: %v", a.body, err)
	}
	return out
}

// wantError checks status, code and, unless "", outcome of a failure.
func wantError(t *testing.T, got answer, status int, code, outcome string) errorJSON {
	t.Helper()
	body := decode[errorBody](t, got).Error
	if got.status != status || body.Code != code || (outcome != "" && body.Outcome != outcome) {
		t.Errorf("got %d %s, want %d %s %s", got.status, got.body, status, code, outcome)
	}
	if body.Message == "" {
		t.Errorf("no message in %s", got.body)
	}
	return body
}

func TestUnknownRoutesAndMethods(t *testing.T) {
	a := newAPI(t, nil)
	for _, path := range []string{"/", "/api", "/api/kv", "/api/nothing", "/debug/pprof/", "/metrics", "/api/%7Bid%7D"} {
		wantError(t, a.do("GET", path, ""), 404, "no_route", "")
	}
	for _, c := range []struct{ method, path, allow string }{
		{"PATCH", "/api/kv/p/s", "DELETE, GET, POST, PUT"},
		{"PUT", "/api/kv/p", "DELETE, GET"},
		{"GET", "/api/multiput", "POST"},
		{"BREW", "/api/stats", "GET"},
	} {
		got := a.do(c.method, c.path, "")
		wantError(t, got, 405, "method_not_allowed", "")
		if got.header.Get("Allow") != c.allow {
			t.Errorf("%s %s: Allow %q, want %q", c.method, c.path, got.header.Get("Allow"), c.allow)
		}
	}
}

func TestOtherOriginsAreRefused(t *testing.T) {
	a := newAPI(t, nil)
	cross := []string{"Sec-Fetch-Site", "cross-site"}
	wantError(t, a.do("PUT", "/api/kv/p/s", "v", cross...), 403, "cross_origin", "not_applied")
	wantError(t, a.do("POST", "/api/storage/flush", "", "Origin", "https://evil.example"), 403, "cross_origin", "")
	wantError(t, a.do("GET", "/api/scan", "", "Host", "evil.example:8080"), 403, "bad_host", "")
	for _, host := range []string{"LocalHost", "localhost", "localhost:8080", "127.0.0.1:1", "[::1]:8080", "[::1]", "10.0.0.1"} {
		a.want(200, a.do("GET", "/api/scan", "", "Host", host))
	}
	open := newAPI(t, func(s *server) { s.listenAddress = "0.0.0.0" })
	open.want(200, open.do("GET", "/api/scan", "", "Host", "cache.example"))
}

func TestMetricsHaveNoKeysInLabels(t *testing.T) {
	a := newAPI(t, nil)
	a.put(cache.K("secret-primary", "s"), "v")
	a.do("GET", "/api/secret-route", "")
	a.do("BREW", "/healthz", "")
	rec := httptest.NewRecorder()
	a.server.instruments.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics", nil))
	text := rec.Body.String()
	for _, want := range []string{
		`cache_http_requests_total{code="200",method="PUT",route="/api/kv/{primary}/{secondary}"} 1`,
		`cache_http_requests_total{code="404",method="GET",route="other"} 1`,
		`cache_http_requests_total{code="405",method="other",route="/healthz"} 1`,
		"go_goroutines ",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("/metrics lacks %s", want)
		}
	}
	if strings.Contains(text, "secret") {
		t.Error("/metrics holds parts of paths")
	}
	rec = httptest.NewRecorder()
	a.server.instruments.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/debug/pprof/", nil))
	if rec.Code != 404 {
		t.Errorf("pprof on the metrics port: status %d", rec.Code)
	}
}

// deadlines is an answer that notes the deadlines of its connection.
type deadlines struct {
	*httptest.ResponseRecorder
	read, write time.Time
}

func (d *deadlines) SetReadDeadline(at time.Time) error  { d.read = at; return nil }
func (d *deadlines) SetWriteDeadline(at time.Time) error { d.write = at; return nil }

// The read timeout ends with the request, or it would end the work. A client that reads
// slowly must not keep the memory of a heavy request.
func TestDeadlinesOfRequests(t *testing.T) {
	a := newAPI(t, nil)
	for _, c := range []struct {
		method, path, body string
		heavy              bool
	}{
		{"PUT", "/api/kv/p/s", "v", false},
		{"GET", "/api/kv/p/s", "", false},
		{"GET", "/api/kv/p", "", true},
		{"GET", "/api/scan", "", true},
		{"POST", "/api/multiget", `{"keys":["p:s"]}`, true},
		{"POST", "/api/multiput", `{"ops":[{"op":"delete","key":"p:s"}]}`, true},
	} {
		got := &deadlines{ResponseRecorder: httptest.NewRecorder(), read: time.Now()}
		a.server.handler().ServeHTTP(got, httptest.NewRequest(c.method, "http://localhost"+c.path, strings.NewReader(c.body)))
		if got.Code != 200 || !got.read.IsZero() || got.write.IsZero() == c.heavy {
			t.Errorf("%s %s: %d, read deadline %v, write deadline %v", c.method, c.path, got.Code, got.read, got.write)
		}
	}
}

func TestSlowBody(t *testing.T) {
	a := newAPI(t, func(s *server) { s.requestTimeout = 20 * time.Millisecond })
	conn, err := net.Dial("tcp", strings.TrimPrefix(a.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := io.WriteString(conn, "POST /api/multiput HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n{"); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	wantError(t, answer{resp.StatusCode, resp.Header, body}, 408, "slow_body", "not_applied")
}

// sendWhole sends a request as it is, all of it before it reads the answer.
func sendWhole(t *testing.T, a *api, head string, body int) answer {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(a.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := io.WriteString(conn, head+"\r\n"); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write(make([]byte, body)); err != nil {
		t.Fatalf("the server does not take the body: %v", err)
	}
	responses := bufio.NewReader(conn)
	resp, err := http.ReadResponse(responses, nil)
	if err == nil && resp.StatusCode == http.StatusContinue {
		resp, err = http.ReadResponse(responses, nil)
	}
	if err != nil {
		t.Fatalf("no answer: %v", err)
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer{resp.StatusCode, resp.Header, data}
}

// Load balancers that speak HTTP/1.0 send no Host.
func TestProbeWithoutHost(t *testing.T) {
	a := newAPI(t, nil)
	for _, path := range []string{"/readyz", "/healthz"} {
		a.want(200, sendWhole(t, a, "GET "+path+" HTTP/1.0\r\n", 0))
	}
}

// A client that sends all of a body that is refused learns why.
func TestRefusedBodiesGetAnAnswer(t *testing.T) {
	a := newAPI(t, nil)
	const size = 3 * maxJSONBytes
	for head, want := range map[string]int{
		"PUT /api/kv/p/s HTTP/1.1\r\nHost: localhost\r\n": 413, "POST /api/multiput HTTP/1.1\r\nHost: localhost\r\n": 413,
		"POST /api/nothing HTTP/1.1\r\nHost: localhost\r\n": 404, "PUT /api/kv/p/s HTTP/1.1\r\nHost: evil.example\r\n": 403,
	} {
		a.want(want, sendWhole(t, a, head+fmt.Sprintf("Content-Length: %d\r\n", size), size))
	}
	// One that waits for a sign need not send it.
	a.want(413, sendWhole(t, a, fmt.Sprintf("PUT /api/kv/p/s HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: %d\r\n", size), 0))
}

// A client that announced its body with Expect, and is already sending it, gets the 413 and no reset.
func TestRefusedBodyAfterExpect(t *testing.T) {
	a := newAPI(t, nil)
	const head, size = "PUT /api/kv/p/s HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n", 3 * maxJSONBytes
	a.want(413, sendWhole(t, a, head+fmt.Sprintf("Content-Length: %d\r\n", size), size))
	a.want(413, sendWhole(t, a, head+fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x", size), size))
}
