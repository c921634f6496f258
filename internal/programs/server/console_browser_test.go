package server

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// browserCommand returns the command line of a headless Chromium, or skips the test.
func browserCommand(t *testing.T) []string {
	t.Helper()
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		path, err := exec.LookPath(name)
		if err != nil {
			continue
		}
		line := []string{path, "--headless", "--disable-gpu", "--disable-dev-shm-usage", "--disable-quic", "--no-first-run",
			"--disable-background-networking", "--disable-component-update", "--disable-sync"}
		if os.Geteuid() == 0 {
			line = append(line, "--no-sandbox") // which root cannot have
		}
		return line
	}
	testkit.Missing(t, "chromium is not installed: the console is not looked at")
	return nil
}

// visitPrelude adds to scriptPrelude. act runs one of the test's actions.
const visitPrelude = `
const act = (name) => fetch('/test/act/' + name, { method: 'POST' });
const sleep = (ms) => new Promise((r) => setTimeout(r, ms));
const shown = (selector) => all(selector).filter((e) => e.checkVisibility()).map((e) => e.innerText).join('; ');
const offers = (text) => all('button').some((b) => b.textContent === text);
const loaded = () => until(() => $('main h1') && !/Loading/.test(texts('main')) && !$('.stale'));
const open = async (route) => { const old = $('main h1'); location.hash = '#/' + route; await until(() => $('main h1') !== old); await loaded(); };
const signIn = async (token) => { (await until(() => $('#token'))).value = token; await press('Sign in'); await until(() => !$('#token')); await loaded(); };
const type = (...values) => values.forEach((value, i) => { all('main input')[i].value = value; });
const submit = async (text) => { const old = $('main h1'); await press(text); await until(() => $('main h1') !== old); await loaded(); };
const outcome = () => until(() => /good|bad/.test($('#status').className) && $('#status').className + ': ' + $('#status').firstChild.textContent);
const confirm = async (text) => { await press(text); await until(() => $('dialog[open]')); await press('Confirm'); return outcome(); };
const report = (path) => fetch(path, { method: 'POST', body: (document.documentElement.dataset.seen ?? '') + (path === '/test/end' ? '' : document.body.innerText) });
setInterval(() => report('/test/progress'), 3000);
`

// visit uses the console in real time, which drive cannot do: its virtual time stands still while a request is open.
type visit struct {
	site    http.Handler
	actions map[string]func()
	path    string // of the console, with its route; the default is /ui/
	// start starts the server of the site, and returns further variables for the browser, whose profile is in a directory.
	start func(server *httptest.Server, profile string) (env []string)
}

// proxyTo returns a reverse proxy that sends each request to the next of some servers.
func proxyTo(t *testing.T, urls ...string) *httputil.ReverseProxy {
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	var turn atomic.Int64
	return &httputil.ReverseProxy{
		Transport:    transport,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
		Rewrite: func(r *httputil.ProxyRequest) {
			target, _ := url.Parse(urls[turn.Add(1)%int64(len(urls))]) // the tests pass valid ones
			r.SetURL(target)
		},
	}
}

// withScript adds the test's script to the console's page.
func withScript(site http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/ui/") {
			site.ServeHTTP(w, r)
			return
		}
		index := httptest.NewRecorder()
		site.ServeHTTP(index, r)
		maps.Copy(w.Header(), index.Header())
		w.Header().Del("Content-Length")
		fmt.Fprint(w, index.Body, `<script type="module" src="/test/script.js"></script>`)
	}
}

// run checks the lines that a script passes to see. The actions run on the goroutine of the test.
func (v visit) run(t *testing.T, script string, want ...string) {
	t.Helper()
	line := browserCommand(t)
	type call struct {
		name string
		body string
		done chan struct{}
	}
	calls, mux := make(chan call), http.NewServeMux()
	mux.Handle("/", withScript(v.site))
	mux.HandleFunc("GET /test/script.js", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/javascript")
		fmt.Fprint(w, scriptPrelude, visitPrelude, "try {", script, "} catch (e) { see(e.stack); } report('/test/end');")
	})
	mux.HandleFunc("POST /test/{name...}", func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a truncated one fails the comparison
		c := call{r.PathValue("name"), string(body), make(chan struct{})}
		select {
		case calls <- c:
		case <-r.Context().Done():
		}
		select {
		case <-c.done:
		case <-r.Context().Done():
		}
	})
	server := httptest.NewUnstartedServer(mux)
	defer server.Close()
	defer server.CloseClientConnections()
	defer v.openBrowser(t, line, server)()
	for latest, timeout := "", time.After(2*testTimeout); ; {
		select {
		case <-timeout:
			t.Fatalf("the script has not ended; it has seen, and the page has:\n%s", latest)
		case c := <-calls:
			if action, found := strings.CutPrefix(c.name, "act/"); found {
				v.actions[action]()
			}
			close(c.done)
			latest = cmp.Or(c.body, latest)
			if c.name != "end" {
				continue
			}
			if want := strings.Join(want, "\n") + "\n"; c.body != want {
				t.Errorf("the script saw\n%swant\n%s", c.body, want)
			}
			return
		}
	}
}

// openBrowser starts the server and the browser, and returns a function that ends the browser.
func (v visit) openBrowser(t *testing.T, line []string, server *httptest.Server) (end func()) {
	profile, env := t.TempDir(), []string(nil)
	if v.start != nil {
		env = v.start(server, profile)
	} else {
		server.Start()
	}
	browser := exec.Command(line[0], append(line[1:], "--user-data-dir="+profile, server.URL+cmp.Or(v.path, "/ui/"))...)
	browser.Env = append(os.Environ(), env...)
	browser.Stderr = io.Discard // so that Wait includes its child processes, which write to the profile
	if err := browser.Start(); err != nil {
		t.Fatal(err)
	}
	return func() {
		_ = browser.Process.Kill() // it may have crashed
		_ = browser.Wait()
	}
}
