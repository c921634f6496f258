package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestConsole(t *testing.T) {
	a := newAPI(t, func(s *server) { s.auth = true }) // the files have nothing that needs a token
	if got := a.want(200, a.do("GET", "/ui/", "")); !strings.Contains(string(got.body), "/ui/console.js") {
		t.Errorf("%s", got.body)
	}
	a.want(200, a.do("GET", "/ui", ""))
	a.want(404, a.do("GET", "/ui/nothing", ""))
	a.want(405, a.do("POST", "/ui/", ""))
}

// page returns what a browser makes of a page of the console.
func page(t *testing.T, address string) string {
	t.Helper()
	line := browserCommand(t)
	browser, args := line[0], append(line[1:], "--virtual-time-budget=8000", "--dump-dom", address)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for crashes := 0; ; crashes++ {
		out, err := exec.CommandContext(ctx, browser, append(args, "--user-data-dir="+t.TempDir())...).Output()
		if err == nil {
			return string(out)
		}
		var ended *exec.ExitError
		// Once in some hundred runs Chromium itself crashes, whatever the page.
		if crashed := errors.As(err, &ended) && ended.ExitCode() < 0 && ctx.Err() == nil; !crashed || crashes == 2 {
			t.Fatalf("%s: %v", browser, err)
		}
		t.Logf("%s: %v", browser, err)
	}
}

// What users have stored is shown, and is text.
func TestConsoleInABrowser(t *testing.T) {
	testkit.CITier(t)
	const name, value = `<b id=bad>key</b>`, `<img id=bad src=x onerror="document.title='bad'"><script>document.title='bad'</script>`
	a := newAPI(t, nil)
	a.want(200, a.do("PUT", "/api/kv/"+url.PathEscape(name)+"/x", value))
	dom := page(t, a.url+"/ui/#/keys?"+url.Values{"primary": {name}, "secondary": {"x"}}.Encode())
	for _, want := range []string{"&lt;b id=bad&gt;key", "&lt;img id=bad src=x", "<title>Keys - Cache</title>"} {
		if !strings.Contains(dom, want) {
			t.Errorf("no %s in the page", want)
		}
	}
	if strings.Contains(dom, "<img") || strings.Contains(dom, "<b id") {
		t.Errorf("what was stored has become a part of the page:\n%s", dom)
	}
	a.put(cache.K("json", "x"), `{"account":12345678901234567891,"amount":100.10,"a":"{ \" ,"}`)
	want := "{\n  \"account\": 12345678901234567891,\n  \"amount\": 100.10,\n  \"a\": \"{ \\\" ,\"\n}"
	if dom := page(t, a.url+"/ui/#/keys?primary=json&secondary=x&as=JSON"); !strings.Contains(dom, want) {
		t.Errorf("no %s in\n%s", want, dom)
	}
	// A browser takes a path that ends with a part of dots for another one.
	for secondary, value := range map[string]string{"": "of-the-empty", ".": "of-the-dot", "..": "of-two-dots"} {
		a.put(cache.K("a", secondary), value)
	}
	for secondary, want := range map[string]string{"": "of-the-empty", ".": "of-the-dot", "..": "of-two-dots"} {
		if dom := page(t, a.url+"/ui/#/keys?primary=a&secondary="+secondary); !strings.Contains(dom, want) {
			t.Errorf("a:%s: no %s in\n%s", secondary, want, dom)
		}
	}
	for path, want := range map[string]string{"overview": "all reads and writes are available", "shards": ">leader<", "backups": "Create backup", "alerts": "No active alerts."} {
		if dom := page(t, a.url+"/ui/#/"+path); !strings.Contains(dom, want) {
			t.Errorf("%s: no %q in\n%s", path, want, dom)
		}
	}
	defer keepHot(a, cache.K(name, "x"))()
	if dom := page(t, a.url+"/ui/#/hot"); !strings.Contains(dom, ">&lt;b id=bad&gt;key&lt;/b&gt;</th>") {
		t.Errorf("no hot key in\n%s", dom)
	}
}

// keepHot reads a key once a second until stop is called. A single touch is forgotten within a minute, and a browser may take longer.
func keepHot(a *api, key cache.Key) (stop func()) {
	ctx, cancel := context.WithCancel(a.t.Context())
	read := func() { _, _ = a.store.Get(ctx, key) } // the page shows whether that has worked
	read()
	var reader sync.WaitGroup
	reader.Go(func() {
		ticker := time.NewTicker(time.Second)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				read()
			case <-ctx.Done():
				return
			}
		}
	})
	return func() { cancel(); reader.Wait() }
}

// lateAdmin cannot say anything about the shards at first.
type lateAdmin struct {
	admin
	asked atomic.Int32
}

func (l *lateAdmin) Shards(ctx context.Context) ([]cache.ShardInfo, error) {
	if l.asked.Add(1) == 1 {
		return nil, fmt.Errorf("%w: no leader yet", cache.ErrUnavailable)
	}
	return l.admin.Shards(ctx)
}

// The page asks again after some seconds, and then an error that is over is gone.
func TestConsoleForgetsErrors(t *testing.T) {
	testkit.CITier(t)
	late := &lateAdmin{}
	a := newAPI(t, func(s *server) { late.admin, s.admin = s.admin, late })
	dom := page(t, a.url+"/ui/#/shards")
	if late.asked.Load() < 2 || strings.Contains(dom, "no leader yet") || !strings.Contains(dom, ">leader<") {
		t.Errorf("after %d requests the page is\n%s", late.asked.Load(), dom)
	}
}

// operator is a script that uses the console as a person does, and notes in an attribute what the page says after each step.
const operator = `
const until = async (find) => { while (!find()) await new Promise((r) => setTimeout(r, 10)); return find(); };
const press = async (text) => (await until(() => [...document.querySelectorAll('button')].find((b) => b.textContent === text))).click();
const said = document.getElementById('status'), seen = [];
const note = async (find) => { seen.push(await until(find)); document.documentElement.dataset.seen = seen.join('|'); said.textContent = ''; };
const ended = () => !said.textContent.endsWith('...') && said.textContent;
await note(() => document.querySelector('main').textContent.match(/version \S+/)?.[0]);
document.querySelector('main input').value = 'blocked';
await press('Get');
await note(() => ended() || document.querySelector('main').textContent.match(/Key not found/)?.[0]);
location.hash = '#/overview';
for (const action of ['Drain', 'Cancel drain']) {
  await until(() => document.querySelector('form option') && ![...document.querySelectorAll('p.faint')].some((p) => p.textContent === 'Loading...')); // loaded
  await press(action);
  await until(() => document.querySelector('dialog[open]'));
  await press('Confirm');
  await note(ended);
}`

// The proxy has the console below a path, makes tags weak, has error pages of its own, and ends a stream early.
func TestConsoleBehindAProxy(t *testing.T) {
	testkit.CITier(t)
	a := newAPI(t, func(s *server) { s.admin = zonedCluster{s.admin} })
	version := a.put(cache.K("a", "b"), "value")
	forwarder := a.forwarder()
	forwarder.ModifyResponse = func(resp *http.Response) error {
		resp.Header.Set("ETag", "W/"+resp.Header.Get("ETag"))
		if resp.Request.URL.Path == "/ui" {
			resp.Header.Del("Content-Length")
			defer resp.Body.Close()
			index, err := io.ReadAll(resp.Body)
			resp.Body = io.NopCloser(strings.NewReader(string(index) + `<script type="module" src="/cache/operator.js"></script>`))
			return err
		}
		return nil
	}
	proxy := listening(t, http.StripPrefix("/cache", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/operator.js":
			w.Header().Set("Content-Type", "text/javascript")
			fmt.Fprint(w, operator)
		case r.URL.Query().Get("primary") == "blocked":
			http.NotFound(w, r)
		case strings.HasSuffix(r.URL.Path, "/drain"):
			w.Header().Set("Content-Type", "application/x-ndjson")
			fmt.Fprintln(w, `{"progress": {"done": 1, "total": 2}}`)
		case strings.HasSuffix(r.URL.Path, "/undrain"):
			w.WriteHeader(http.StatusGatewayTimeout)
		default:
			forwarder.ServeHTTP(w, r)
		}
	})))
	want := fmt.Sprintf("version %d,|A proxy returned status 404.|The connection was closed, but the operation may still be running.|"+
		"A proxy returned status 504. The request may or may not have been applied. Check before you repeat it.", version)
	if dom := page(t, proxy+"/cache/ui#/keys?primary=a&secondary=b"); !strings.Contains(dom, want) {
		t.Errorf("no %s in\n%s", want, dom)
	}
}
