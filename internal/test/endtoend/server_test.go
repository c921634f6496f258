//go:build unix

package endtoend

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// patience bounds each wait; only a failure waits for all of it.
const patience = 60 * time.Second

// TestServer starts a server, uses it over HTTP, and stops it with SIGTERM and SIGKILL. Every
// acknowledged write must survive.
func TestServer(t *testing.T) {
	testkit.CITier(t)
	c := &check{t: t, binary: servertest.Binary(t, "server"), dir: t.TempDir()}
	if err := c.run(); err != nil {
		t.Fatalf("%v\nlog of the server:\n%s", err, c.server.Log())
	}
}

// check holds one server and what it has acknowledged.
type check struct {
	t            *testing.T
	binary, dir  string
	rest, scrape string // base URLs
	server       *servertest.Process
	etag         string // of the key p/a
}

func (c *check) run() error {
	for _, step := range []struct {
		name string
		do   func() error
	}{
		{"start on an empty directory", c.start},
		{"single keys", c.keys},
		{"bad requests", c.badRequests},
		{"batches and scans", c.batches},
		{"monitoring", c.monitoring},
		{"flush, compact, backup", c.maintenance},
		{"a second server on the same directory", c.second},
		{"stop with SIGTERM", c.stop},
		{"start again", c.start},
		{"everything is there", c.allThere},
		{"kill while it writes", c.killWhileWriting},
		{"stop with SIGTERM at last", c.stop},
	} {
		began := time.Now()
		if err := step.do(); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		fmt.Printf("%-40s %v\n", step.name, time.Since(began).Round(time.Millisecond))
	}
	return nil
}

// start runs the server and checks that it is ready.
func (c *check) start() error {
	c.server = servertest.Standalone(c.t, c.binary, c.dir)
	c.rest, c.scrape = c.server.API(), strings.TrimSuffix(c.server.Metrics(), "/metrics")
	_, err := c.want(200, "GET", "/readyz", "")
	return err
}

// stop asks the server to end and wants it to do so with code 0.
func (c *check) stop() error {
	if code := c.server.Stop(syscall.SIGTERM); code != 0 {
		return fmt.Errorf("exit code %d", code)
	}
	return nil
}

// want sends a request and wants this status. Headers are "Name: value".
func (c *check) want(status int, method, path, body string, headers ...string) (*http.Response, error) {
	res, text, err := request(method, c.rest+path, body, headers...)
	if err != nil {
		return nil, err
	}
	if res.StatusCode != status {
		return nil, fmt.Errorf("%s %s: status %d, want %d: %s", method, path, res.StatusCode, status, text)
	}
	res.Body = io.NopCloser(strings.NewReader(text))
	return res, nil
}

// wantBody is want and wants each part to be in the body.
func (c *check) wantBody(status int, method, path, body string, parts ...string) error {
	res, err := c.want(status, method, path, body)
	if err != nil {
		return err
	}
	text, _ := io.ReadAll(res.Body)
	for _, part := range parts {
		if !strings.Contains(string(text), part) {
			return fmt.Errorf("%s %s: %q is not in %s", method, path, part, text)
		}
	}
	return nil
}

func request(method, url, body string, headers ...string) (*http.Response, string, error) {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return nil, "", err
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Set(name, value)
	}
	client := http.Client{Timeout: patience}
	res, err := client.Do(req)
	if err != nil {
		return nil, "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res, string(text), err
}

func (c *check) keys() error {
	res, err := c.want(200, "PUT", "/api/kv/p/a", "one", "If-None-Match: *")
	if err != nil {
		return err
	}
	first := res.Header.Get("ETag")
	if first == "" {
		return errors.New("a put answers without an ETag")
	}
	if _, err := c.want(412, "PUT", "/api/kv/p/a", "two", "If-None-Match: *"); err != nil {
		return err
	}
	if res, err = c.want(200, "PUT", "/api/kv/p/a", "two", "If-Match: "+first); err != nil {
		return err
	}
	if c.etag = res.Header.Get("ETag"); c.etag == first {
		return fmt.Errorf("version %s came twice", first)
	}
	if _, err := c.want(412, "PUT", "/api/kv/p/a", "three", "If-Match: "+first); err != nil {
		return err
	}
	if err := c.wantBody(200, "GET", "/api/kv/p/a", "", "two"); err != nil {
		return err
	}
	// A request that is repeated with its id is applied once.
	id := "Idempotency-Key: 000102030405060708090a0b0c0d0e0f"
	once, err := c.want(200, "PUT", "/api/kv/p/once", "x", id)
	if err != nil {
		return err
	}
	again, err := c.want(200, "PUT", "/api/kv/p/once", "x", id)
	if err != nil {
		return err
	}
	if once.Header.Get("ETag") != again.Header.Get("ETag") {
		return errors.New("a repeated request was applied twice")
	}
	for _, want := range []int{200, 404} {
		if want == 200 {
			if _, err := c.want(want, "PUT", "/api/kv/p/gone", "x"); err != nil {
				return err
			}
		}
		if _, err := c.want(want, "GET", "/api/kv/p/gone", ""); err != nil {
			return err
		}
		if _, err := c.want(200, "DELETE", "/api/kv/p/gone", ""); err != nil {
			return err
		}
	}
	return nil
}

func (c *check) badRequests() error {
	long := strings.Repeat("x", 2000)
	for _, r := range []struct {
		status             int
		method, path, body string
	}{
		{404, "GET", "/api/nothing", ""},
		{405, "POST", "/api/stats", ""},
		{400, "GET", "/api/scan?limit=abc", ""},
		{400, "POST", "/api/multiput", "{"},
		{413, "PUT", "/api/kv/" + long + "/s", "x"},
		{413, "PUT", "/api/kv/p/s", strings.Repeat("x", 2<<20)},
		{400, "POST", "/api/storage/backup", `{"path":"../outside"}`},
	} {
		if err := c.wantBody(r.status, r.method, r.path, r.body, `"error"`, `"code"`); err != nil {
			return err
		}
	}
	return nil
}

func (c *check) batches() error {
	put := `{"op":"put","key":{"primary":"%s","secondary":"%s"},"value":"%s"}`
	ops := make([]string, 0, 20)
	for i := range 20 {
		ops = append(ops, fmt.Sprintf(put, "batch"+strconv.Itoa(i%4), fmt.Sprintf("%02d", i), "v"+strconv.Itoa(i)))
	}
	if _, err := c.want(200, "POST", "/api/multiput", `{"atomic":true,"ops":[`+strings.Join(ops, ",")+`]}`); err != nil {
		return err
	}
	return c.batchThere()
}

func (c *check) batchThere() error {
	if err := c.wantBody(200, "GET", "/api/kv/batch1", "", "v1", "v5", "v17"); err != nil {
		return err
	}
	keys := `{"keys":[{"primary":"batch0","secondary":"00"},{"primary":"batch3","secondary":"19"}]}`
	if err := c.wantBody(200, "POST", "/api/multiget", keys, "v0", "v19"); err != nil {
		return err
	}
	return c.wantBody(200, "GET", "/api/scan?start=batch0:&end=batch2:&limit=3", "", "v0", "v4", "v8", "next_cursor")
}

func (c *check) monitoring() error {
	for path, part := range map[string]string{
		"/healthz": "", "/api/stats": `"storage"`, "/api/cluster/nodes": `"node1"`, "/api/cluster/shards": `"serving"`,
		"/api/monitoring/hotkeys": "hotkeys", "/api/monitoring/slow": "slow", "/api/monitoring/alerts": "alerts",
	} {
		if err := c.wantBody(200, "GET", path, "", part); err != nil {
			return err
		}
	}
	res, text, err := request("GET", c.scrape+"/metrics", "")
	if err != nil || res.StatusCode != 200 {
		return fmt.Errorf("GET /metrics: %v %v", res, err)
	}
	for _, name := range []string{`cache_operations_total{node="node1",op="put",outcome="ok"}`, "cache_operation_duration_seconds_bucket", "cache_storage_disk_bytes"} {
		if !strings.Contains(text, name) {
			return fmt.Errorf("no %s in /metrics", name)
		}
	}
	return nil
}

func (c *check) maintenance() error {
	for path, body := range map[string]string{
		"/api/storage/flush": "", "/api/storage/compact": "", "/api/storage/backup": `{"path":"first"}`,
	} {
		if _, err := c.want(200, "POST", path, body); err != nil {
			return err
		}
	}
	entries, err := os.ReadDir(filepath.Join(c.dir, "backups", "first"))
	if err != nil || len(entries) == 0 {
		return fmt.Errorf("the backup has %d files: %v", len(entries), err)
	}
	return nil
}

// second wants another server on the directory to be refused, not to harm.
func (c *check) second() error {
	second := servertest.Start(c.t, c.binary, c.dir, servertest.StandaloneArgs()...)
	if code := second.Wait(); code != 1 || !strings.Contains(second.Log(), "in use") {
		return fmt.Errorf("exit code %d: %s", code, second.Log())
	}
	return nil
}

func (c *check) allThere() error {
	res, err := c.want(200, "GET", "/api/kv/p/a", "")
	if err != nil {
		return err
	}
	if got := res.Header.Get("ETag"); got != c.etag {
		return fmt.Errorf("version %s came back as %s", c.etag, got)
	}
	if _, err := c.want(404, "GET", "/api/kv/p/gone", ""); err != nil {
		return err
	}
	return c.batchThere()
}

// killWhileWriting kills the server under four writers and wants every write
// that was acknowledged after the restart.
func (c *check) killWhileWriting() error {
	const writers, enough = 4, 200
	var acknowledged [writers]atomic.Int64
	done := make(chan error, writers)
	for w := range writers {
		go func() {
			for i := int64(1); ; i++ {
				path := fmt.Sprintf("%s/api/kv/kill%d/%d", c.rest, w, i)
				res, text, err := request("PUT", path, strconv.FormatInt(i, 10))
				if err != nil {
					done <- nil // the server is gone
					return
				}
				if res.StatusCode != 200 {
					done <- fmt.Errorf("put: status %d: %s", res.StatusCode, text)
					return
				}
				acknowledged[w].Store(i)
			}
		}()
	}
	for deadline := time.Now().Add(patience); acknowledged[0].Load() < enough && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
	c.server.Stop(syscall.SIGKILL)
	for range writers {
		if err := <-done; err != nil {
			return err
		}
	}
	if err := c.start(); err != nil {
		return err
	}
	total := int64(0)
	for w := range writers {
		n := acknowledged[w].Load()
		for i := int64(1); i <= n; i++ {
			if err := c.wantBody(200, "GET", fmt.Sprintf("/api/kv/kill%d/%d", w, i), "", strconv.FormatInt(i, 10)); err != nil {
				return fmt.Errorf("of %d acknowledged writes: %w", n, err)
			}
		}
		total += n
	}
	if total < enough {
		return fmt.Errorf("only %d writes were acknowledged", total)
	}
	return c.allThere()
}
