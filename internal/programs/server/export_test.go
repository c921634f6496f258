package server

import (
	"bytes"
	"encoding/json"
	"strconv"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestExportRoute(t *testing.T) {
	a := newAPI(t, nil)
	a.fill()
	for query, want := range map[string]int{"": 100, "prefix=p2": 25, "primary=p1&prefix=s0": 10, "primary=none": 0} {
		var got exportLine
		err := json.Unmarshal(a.want(200, a.do("GET", "/api/export?"+query, "")).body, &got)
		if err != nil || !got.OK || len(got.Items) != want {
			t.Errorf("%s: %d items, want %d; ok %v, error %v", query, len(got.Items), want, got.OK, err)
		}
	}
	a.want(400, a.do("GET", "/api/export?primary=", ""))
}

// The data is larger than the buffers of the connection, so the server waits for the client.
func TestExportOutlastsTheRequestTimeoutOfABlockedClient(t *testing.T) {
	testkit.CITier(t)
	const timeout, values = 100 * time.Millisecond, 32
	a := newAPI(t, func(s *server) { s.requestTimeout = timeout })
	for i := range values {
		if _, err := a.store.Put(t.Context(), cache.K(strconv.Itoa(i), ""), bytes.Repeat([]byte("x"), 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	resp, err := a.client.Get(a.url + "/api/export")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	time.Sleep(10 * timeout)
	items := 0
	for lines, line := json.NewDecoder(resp.Body), (exportLine{}); !line.OK; items += len(line.Items) {
		line = exportLine{}
		if err := lines.Decode(&line); err != nil {
			t.Fatalf("after %d items: %v", items, err)
		}
	}
	if items != values {
		t.Errorf("got %d items, want %d", items, values)
	}
}

func TestExportNeedsOnlyReadPermission(t *testing.T) {
	a, admin, _ := newGuardedAPI(t)
	a.want(200, a.do("GET", "/api/export", "", "Authorization", "Bearer "+tokenWith(t, a, admin, "read")))
	a.want(403, a.do("GET", "/api/export", "", "Authorization", "Bearer "+tokenWith(t, a, admin, "write")))
}
