package server

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// watch asks for changes behind a cursor.
func (a *api) watch(query, cursor string) changesJSON {
	a.t.Helper()
	return decode[changesJSON](a.t, a.want(200, a.do("GET", "/api/watch?"+query+"&cursor="+url.QueryEscape(cursor), "")))
}

func TestWatchRoute(t *testing.T) {
	a := newAPI(t, nil)
	a.put(cache.K("acct", "a"), "1")
	a.put(cache.K("other", "a"), "1")
	a.watch("wait=0s", "") // from now on the changes of all keys are kept
	first := a.watch("primary=acct&snapshot&wait=0s", "")
	if len(first.Events) != 1 || *first.Events[0].Value != "1" || first.Events[0].Kind != "put" || first.Current == 0 || first.NextCursor == "" {
		t.Fatalf("what there is: %+v", first)
	}
	if idle := a.watch("primary=acct&wait=10ms", first.NextCursor); len(idle.Events) != 0 || idle.Current == 0 || idle.NextCursor == "" {
		t.Errorf("nothing has changed: %+v", idle)
	}
	a.put(cache.K("acct", "b"), "\xff")
	a.want(200, a.do("PUT", "/api/kv/acct/c?expires_at=2199-01-01T00:00:00Z", "x"))
	a.put(cache.K("other", "a"), "2")
	a.want(200, a.do("DELETE", "/api/kv/acct/a", ""))
	a.want(200, a.do("POST", "/api/multiput", `{"ops":[{"op":"put","key":"acct:x","value":"1"},{"op":"put","key":"acct:y","value":"2"}]}`))
	all := a.watch("primary=acct&wait=0s", first.NextCursor)
	var got strings.Builder
	for _, e := range all.Events {
		got.WriteString(e.Kind + " " + e.Key + " " + e.Encoding + e.ExpiresAt)
		if e.More {
			got.WriteString("more")
		}
		got.WriteString(", ")
	}
	if want := "put acct:b base64, put acct:c 2199-01-01T00:00:00Z, delete acct:a , put acct:x more, put acct:y , "; got.String() != want || all.Current == 0 {
		t.Fatalf("%s current %d; want %s", got.String(), all.Current, want)
	}
	// Each cursor resumes right behind its event, also inside of a transaction, and so do pages of one event.
	cursor := first.NextCursor
	for i, e := range all.Events {
		one := a.watch("primary=acct&wait=0s&limit=1&keys_only", cursor)
		if len(one.Events) != 1 || one.Events[0].Key != e.Key || one.Events[0].Value != nil || one.NextCursor != one.Events[0].Cursor {
			t.Errorf("event %d behind the one before: %+v", i, one)
		}
		cursor = e.Cursor
	}
	if rest := a.watch("primary=acct&wait=0s", cursor); len(rest.Events) != 0 {
		t.Errorf("behind the last: %+v", rest)
	}
	for query, want := range map[string]int{
		"prefix=acc": 5, "primary=acct&prefix=x": 1, "start=acct:b&end=acct:x": 2, "from_primary=b&to_primary=z": 1, "": 6,
	} {
		if got := a.watch(query+"&wait=0s", first.NextCursor); len(got.Events) != want {
			t.Errorf("%s: %d events, want %d", query, len(got.Events), want)
		}
	}
}

func TestWatchRouteRefuses(t *testing.T) {
	a, elsewhere := newAPI(t, nil), newAPI(t, nil)
	for _, bad := range []string{"wait=-1s", "wait=2m", "wait=", "limit=0", "primary=", "primary=a&start=b:", "prefix=a&end=b:", "start=b:&end=a:", "cursor=x", "consistency=stale", "encoding=hex"} {
		wantError(t, a.do("GET", "/api/watch?"+bad, ""), 400, "invalid", "")
	}
	wantError(t, a.do("POST", "/api/watch", ""), 405, "method_not_allowed", "")
	other := elsewhere.watch("wait=0s", "").NextCursor
	wantError(t, a.do("GET", "/api/watch?cursor="+other, ""), 410, "too_old", "")
	again := a.watch("snapshot&wait=0s", other)
	if again.Current == 0 { // on a busy machine, the page may end before the watch has caught up
		rest := a.watch("wait=0s", again.NextCursor)
		again.Events, again.Current = append(again.Events, rest.Events...), rest.Current
	}
	if len(again.Events) != 1 || again.Events[0].Kind != "reset" || again.Current == 0 {
		t.Errorf("a cursor of other data, with a snapshot: %+v", again)
	}
}

// readCount returns the value of a metric with one series, or 0 if it has not appeared yet.
func readCount(t *testing.T, client *http.Client, url, name string) int {
	t.Helper()
	_, text := fetch(t, client, "GET", url, "")
	match := regexp.MustCompile(`(?m)^` + name + `\{.*\} (\d+)$`).FindStringSubmatch(text)
	if match == nil {
		return 0
	}
	n, err := strconv.Atoi(match[1])
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestWatchesWait: requests that wait take no place from others, hear of a change, and end with their clients and with the
// server.
func TestWatchesWait(t *testing.T) {
	const clients = maxHeavyRequests + 1
	cfg := testConfig(t)
	cfg.maxConnections = 3 * clients
	at, stop := startServe(t, cfg)
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	api, metrics := "http://"+at.rest.Addr().String(), "http://"+at.metrics.Addr().String()+"/metrics"
	metric := func(name string) int { return readCount(t, client, metrics, name) }
	answers := make(chan string, clients)
	defer func() {
		for t.Failed() && len(answers) > 0 {
			t.Log(<-answers)
		}
	}()
	watch := func(ctx context.Context) {
		status, body := exchange(ctx, client, "GET", api+"/api/watch?wait=1m", "")
		answers <- fmt.Sprint(status, " ", body)
	}
	// A watch is counted before it has a position. Its first event, which says that it is current, shows that it has one.
	startWatches := func(ctx context.Context) {
		t.Helper()
		events := metric("cache_watch_events_total")
		for range clients {
			go watch(ctx)
		}
		testkit.Eventually(t, time.Minute, "all requests to wait", func() bool {
			return metric("cache_watches") == clients && metric("cache_watch_events_total") >= events+clients
		})
	}
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	startWatches(ctx)
	leave()
	for range clients {
		<-answers
	}
	testkit.Eventually(t, time.Minute, "the requests to end", func() bool { return metric("cache_watches") == 0 })

	startWatches(t.Context())
	if status, body := fetch(t, client, "GET", api+"/api/scan", ""); status != 200 {
		t.Errorf("a scan beside them: %d %s", status, body)
	}
	if status, body := fetch(t, client, "PUT", api+"/api/kv/a/b", "news"); status != 200 {
		t.Errorf("a put: %d %s", status, body)
	}
	for range clients {
		if got := <-answers; !strings.HasPrefix(got, "200 ") || !strings.Contains(got, "news") {
			t.Errorf("after the change: %s", got)
		}
	}
	startWatches(t.Context())
	began := time.Now()
	if err := stop(); err != nil {
		t.Error(err)
	}
	if took := time.Since(began); took >= drainTimeout {
		t.Errorf("the server stopped after %v", took)
	}
	for range clients {
		if got := <-answers; !strings.HasPrefix(got, "200 ") || !strings.Contains(got, "next_cursor") {
			t.Errorf("when the server stops: %s", got)
		}
	}
}

// TestWatchesWaitOnSomeConnections: requests that wait cannot take all of them.
func TestWatchesWaitOnSomeConnections(t *testing.T) {
	a := newAPI(t, func(s *server) { s.waits = make(chan struct{}, 1) })
	first, cursor := make(chan answer, 1), a.watch("wait=0s", "").NextCursor
	go func() { first <- a.do("GET", "/api/watch?wait=1m&cursor="+cursor, "") }()
	testkit.Eventually(t, time.Minute, "a request to wait", func() bool { return len(a.server.waits) == 1 })
	wantError(t, a.do("GET", "/api/watch?wait=1m", ""), 503, "overloaded", "")
	a.watch("wait=0s", "")
	a.put(cache.K("a", ""), "1")
	if got := decode[changesJSON](t, a.want(200, <-first)); len(got.Events) != 1 {
		t.Errorf("the first: %+v", got)
	}
	a.watch("wait=1ms", "")
}

// TestWatchRights: a token that may read some keys may watch these.
func TestWatchRights(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	a, admin, _ := newGuardedAPI(t)
	as := []string{"Authorization", "Bearer " + admin}
	a.want(200, a.do("PUT", "/api/auth/roles/teller", `{"rules":[{"primary":"acct","allow":["read"]}]}`, as...))
	token := decode[tokenJSON](t, a.want(200, a.do("POST", "/api/auth/tokens", `{"subject":"s","roles":["teller"]}`, as...)))
	teller := []string{"Authorization", "Bearer " + token.Token}
	a.want(200, a.do("GET", "/api/watch?primary=acct&wait=0s", "", teller...))
	wantError(t, a.do("GET", "/api/watch?wait=0s", "", teller...), 403, "permission_denied", "")
	ended := make(chan answer, 1)
	go func() { ended <- a.do("GET", "/api/watch?primary=acct&wait=1m", "", teller...) }()
	a.want(200, a.do("DELETE", "/api/auth/tokens/"+token.ID, "", as...))
	wantError(t, <-ended, 401, "unauthenticated", "")
}
