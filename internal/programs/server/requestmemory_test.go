package server

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Decoded, each of these bodies would take over fifty times its size.
func TestListsAreCountedBeforeTheyAreDecoded(t *testing.T) {
	const entries = 300_000
	a := newAPI(t, nil)
	for _, c := range []struct{ path, field string }{{"/api/multiput", "ops"}, {"/api/multiget", "keys"}, {"/api/cluster/eviction", "rules"}} {
		body := `{"` + c.field + `":[` + strings.Repeat("{},", entries-1) + "{}]}"
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := a.do("POST", c.path, body)
		runtime.ReadMemStats(&after)
		if got.status != http.StatusRequestEntityTooLarge || !strings.Contains(string(got.body), fmt.Sprint(c.field, " has ", entries)) {
			t.Errorf("%s: %d %s", c.path, got.status, got.body)
		}
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > uint64(20*len(body)) {
			t.Errorf("%s allocates %d bytes for a body of %d", c.path, allocated, len(body))
		}
	}
}

// newTightAPI serves with a budget of 8 MiB, and one place for heavy requests.
func newTightAPI(t *testing.T, timeout time.Duration) *api {
	return newAPI(t, func(s *server) {
		s.memory, s.heavy, s.requestTimeout = memory.NewBudget(8<<20), make(chan struct{}, 1), timeout
	})
}

func TestRequestsWaitForMemoryWithoutAPlace(t *testing.T) {
	a, value := newTightAPI(t, time.Minute), strings.Repeat("v", 500_000)
	budget := a.server.memory
	cursor := decode[changesJSON](t, a.do("GET", "/api/watch?primary=large&wait=0s", "")).NextCursor
	a.put(cache.K("large", "s"), value)
	a.put(cache.K("small", "s"), "v")
	holder := budget.NewClaim()
	testkit.Eventually(t, time.Minute, "all memory to be free", func() bool { return holder.Set(budget.MaxClaim()) == nil })
	requests := [][3]string{
		{"GET", "/api/kv/large", ""},
		{"GET", "/api/watch?primary=large&cursor=" + cursor, ""},
		{"POST", "/api/multiget", `{"keys":["large:s"]}`},
	}
	answers := make(chan string, len(requests))
	for _, r := range requests {
		go func() {
			_, body := exchange(t.Context(), a.client, r[0], a.url+r[1], r[2])
			answers <- body
		}()
	}
	testkit.Eventually(t, time.Minute, "the requests to wait", func() bool { return budget.Stats().Waiting == len(requests) })
	a.want(http.StatusOK, a.do("GET", "/api/kv/small", ""))
	holder.Release()
	for range requests {
		if body := <-answers; !strings.Contains(body, value) {
			t.Errorf("after the wait: %.200s", body)
		}
	}
}

// A watch without a cursor must not begin again at a later time.
func TestWatchKeepsItsPlaceWhileItWaitsForMemory(t *testing.T) {
	a, value := newTightAPI(t, time.Minute), strings.Repeat("v", 500_000)
	budget := a.server.memory
	holder := budget.NewClaim()
	if err := holder.Set(budget.MaxClaim()); err != nil {
		t.Fatal(err)
	}
	answer := make(chan string, 1)
	go func() {
		_, body := exchange(t.Context(), a.client, "GET", a.url+"/api/watch?wait=1m", "")
		answer <- body
	}()
	testkit.Eventually(t, time.Minute, "the watch to wait for memory", func() bool {
		_, err := a.store.Put(t.Context(), cache.K("large", "s"), []byte(value))
		time.Sleep(20 * time.Millisecond)
		if len(answer) > 0 {
			t.Fatalf("the watch has ended without waiting: %.200s", <-answer)
		}
		return err == nil && budget.Stats().Waiting == 1
	})
	holder.Release()
	if body := <-answer; !strings.Contains(body, value) {
		t.Errorf("after the wait: %.200s", body)
	}
}

func TestStalledUploadIsClosedUnderPressure(t *testing.T) {
	testkit.CITier(t)
	a := newTightAPI(t, 5*time.Second)
	budget := a.server.memory
	stalled, err := net.Dial("tcp", strings.TrimPrefix(a.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer stalled.Close()
	if _, err := io.WriteString(stalled, "POST /api/multiput HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1400000\r\n\r\n{"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the upload to hold memory", func() bool { return budget.Used() > 0 })
	a.put(cache.K("large", "s"), strings.Repeat("v", 1_000_000))
	if closed := budget.Stats().Closed; closed != 1 {
		t.Errorf("%d connections were closed", closed)
	}
}
