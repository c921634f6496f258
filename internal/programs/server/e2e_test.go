package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// serverBinary returns the path of a program that is the server: see TestMain.
func serverBinary(t testing.TB) string {
	t.Helper()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// acknowledged is what the server told one writer, and so what must be there
// after a crash. Only its writer touches it while there is one.
type acknowledged struct {
	writer int
	next   int                // number of the next unit of work
	lasts  map[string]present // by path
}

// present is a state of a key that was acknowledged. A write after it may or
// may not have been applied: then maybe is its value, "" for a delete.
type present struct {
	value string // "" = absent
	maybe *string
}

// work writes until the server is gone: new keys, overwritten ones, deleted
// ones, and pairs in batches.
func (a *acknowledged) work(ctx context.Context, client *http.Client, api string, acks *atomic.Int64) {
	for ; ; a.next++ {
		value := fmt.Sprintf("value %d of %d", a.next, a.writer)
		var ok bool
		switch a.next % 4 {
		case 0:
			ok = a.write(ctx, client, api, fmt.Sprintf("/api/kv/w%d/new%08d", a.writer, a.next), value)
		case 1:
			ok = a.write(ctx, client, api, fmt.Sprintf("/api/kv/w%d/counter", a.writer), value)
		case 2:
			path := fmt.Sprintf("/api/kv/w%d/new%08d", a.writer, a.next-2)
			ok = a.next%8 == 2 || a.write(ctx, client, api, path, "")
		case 3:
			ok = a.pair(ctx, client, api, value)
		}
		if !ok {
			return
		}
		acks.Add(1)
	}
}

// write puts or, if value is empty, deletes, and notes what was acknowledged.
func (a *acknowledged) write(ctx context.Context, client *http.Client, api, path, value string) bool {
	method := http.MethodPut
	if value == "" {
		method = http.MethodDelete
	}
	if request(ctx, client, method, api+path, value) != http.StatusOK {
		a.lasts[path] = present{a.lasts[path].value, &value}
		return false
	}
	a.lasts[path] = present{value: value}
	return true
}

// pair writes one value to two keys of different primaries in one batch.
func (a *acknowledged) pair(ctx context.Context, client *http.Client, api, value string) bool {
	type op struct {
		Op    string `json:"op"`
		Key   string `json:"key"`
		Value string `json:"value"`
	}
	var ops []op
	for side := range 2 {
		ops = append(ops, op{"put", cache.K(fmt.Sprintf("pair%d-%d", side, a.writer), "s").String(), value})
	}
	body, err := json.Marshal(map[string]any{"ops": ops})
	ok := err == nil && request(ctx, client, http.MethodPost, api+"/api/multiput", string(body)) == http.StatusOK
	for side := range 2 {
		path := fmt.Sprintf("/api/kv/pair%d-%d/s", side, a.writer)
		if ok {
			a.lasts[path] = present{value: value}
		} else {
			a.lasts[path] = present{a.lasts[path].value, &value}
		}
	}
	return ok
}

// request returns the status of a request, 0 if there was no answer.
func request(ctx context.Context, client *http.Client, method, url, body string) int {
	status, _ := exchange(ctx, client, method, url, body)
	return status
}

// exchange is request with the body of the answer, or the reason why there is none.
func exchange(ctx context.Context, client *http.Client, method, url, body string) (int, string) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	resp, err := client.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(text)
}

// check compares what the server has with what it acknowledged, and returns
// how many keys it compared. What is there becomes the acknowledged state.
func (a *acknowledged) check(t *testing.T, client *http.Client, api string) int {
	t.Helper()
	for path, want := range a.lasts {
		status, got := fetch(t, client, http.MethodGet, api+path, "")
		if status == http.StatusNotFound {
			got = ""
		} else if status != http.StatusOK {
			t.Fatalf("%s: status %d: %s", path, status, got)
		}
		if got != want.value && (want.maybe == nil || got != *want.maybe) {
			t.Errorf("%s has %q, acknowledged was %q", path, got, want.value)
		}
		a.lasts[path] = present{value: got}
	}
	left := a.lasts[fmt.Sprintf("/api/kv/pair0-%d/s", a.writer)]
	right := a.lasts[fmt.Sprintf("/api/kv/pair1-%d/s", a.writer)]
	if left != right {
		t.Errorf("a batch was applied in part: %q and %q", left.value, right.value)
	}
	return len(a.lasts)
}

// TestKillLosesNothing kills the server with SIGKILL while it writes, again
// and again, and looks for every write that it acknowledged.
func TestKillLosesNothing(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	const writers, cycles, minAcks = 8, 6, 200
	binary, dir := serverBinary(t), t.TempDir()
	r := testkit.Rand(t)
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: writers}, Timeout: time.Minute}
	defer client.CloseIdleConnections()
	all := make([]*acknowledged, writers)
	for i := range all {
		all[i] = &acknowledged{writer: i, lasts: map[string]present{}}
	}
	var total, compared int64
	for range cycles {
		p := servertest.Standalone(t, binary, dir)
		for _, a := range all {
			compared += int64(a.check(t, client, p.API()))
		}
		total += killDuringWrites(t, p, r, client, all, minAcks)
	}
	p := servertest.Standalone(t, binary, dir)
	for _, a := range all {
		compared += int64(a.check(t, client, p.API()))
	}
	if code := p.Stop(syscall.SIGTERM); code != exitStopped {
		t.Errorf("exit code %d after SIGTERM\n%s", code, p.Log())
	}
	t.Logf("%d kills, %d writes acknowledged, %d keys compared", cycles, total, compared)
	if total < cycles*minAcks {
		t.Errorf("only %d writes were acknowledged: this run proves nothing", total)
	}
}

// killDuringWrites lets all writers work, kills the server after a random
// number of acknowledgements, and returns how many there were.
func killDuringWrites(t *testing.T, p *servertest.Process, r *rand.Rand, client *http.Client, all []*acknowledged, least int) int64 {
	t.Helper()
	var acks atomic.Int64
	var wg sync.WaitGroup
	api := p.API()
	for _, a := range all {
		wg.Go(func() { a.work(t.Context(), client, api, &acks) })
	}
	enough := int64(least + r.IntN(4*least))
	testkit.Eventually(t, 2*time.Minute, "writes to be acknowledged", func() bool { return acks.Load() >= enough })
	p.Stop(syscall.SIGKILL)
	wg.Wait()
	client.CloseIdleConnections()
	return acks.Load()
}

// TestProcess checks what only a process shows: exit codes, signals, what is
// said on stderr, and a directory that is in use.
func TestProcess(t *testing.T) {
	t.Parallel()
	binary, dir := serverBinary(t), t.TempDir()
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()

	p := servertest.Standalone(t, binary, dir)
	if status, body := fetch(t, client, "PUT", p.API()+"/api/kv/p/s", "first run"); status != 200 {
		t.Fatalf("put: %d %s", status, body)
	}
	if status, body := fetch(t, client, "GET", p.Metrics(), ""); status != 200 || !strings.Contains(body, "cache_operations_total") {
		t.Errorf("metrics: %d, %d bytes", status, len(body))
	}
	if status, body := fetch(t, client, "GET", p.API()+"/readyz", ""); status != 200 {
		t.Errorf("readyz: %d %s", status, body)
	}
	second := servertest.Start(t, binary, dir, servertest.StandaloneArgs()...)
	if code := second.Wait(); code != exitFailed || !strings.Contains(second.Log(), "in use") {
		t.Errorf("a second server on the same directory: exit code %d\n%s", code, second.Log())
	}
	if code := p.Stop(syscall.SIGTERM); code != exitStopped {
		t.Errorf("exit code %d after SIGTERM\n%s", code, p.Log())
	}

	p = servertest.Standalone(t, binary, dir)
	// logrotate sends a hang-up, and what reads the log may end: the server goes on, and stops as ever.
	if err := errors.Join(p.Signal(syscall.SIGHUP), p.CloseLog()); err != nil {
		t.Fatal(err)
	}
	if status, body := fetch(t, client, "GET", p.API()+"/api/kv/p/s", ""); status != 200 || body != "first run" {
		t.Errorf("after a restart: %d %q", status, body)
	}
	if code := p.Stop(os.Interrupt); code != exitStopped {
		t.Errorf("exit code %d after an interrupt\n%s", code, p.Log())
	}

	bad := servertest.Start(t, binary, dir, "--peers", "node1:8080")
	if code := bad.Wait(); code != exitUsage || !strings.Contains(bad.Log(), "peers") {
		t.Errorf("an unknown flag: exit code %d\n%s", code, bad.Log())
	}
}
