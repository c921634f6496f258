package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// answering is a server that answers each request with a status and a body.
func answering(t *testing.T, status int, body string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = fmt.Fprint(w, body)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// A server whose process stands still accepts connections: a client goes on to the next one.
func TestClientLeavesASilentServer(t *testing.T) {
	testkit.CITier(t)
	a := newAPI(t, nil)
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // only then it notices that the client has gone
		<-r.Context().Done()
	}))
	defer silent.Close()
	servers := append([]string{silent.URL}, slices.Repeat([]string{a.url}, 99)...) // so the first has a hundredth of the time
	c := newClient(t, client.Options{Timeout: time.Minute}, servers...)
	ctx, key := t.Context(), cache.K("k", "")
	version, err := c.Put(ctx, key, []byte("v"))
	if err != nil {
		t.Fatal(err)
	}
	if item, err := newClient(t, client.Options{Timeout: time.Minute}, servers...).Get(ctx, key); err != nil || item.Version != version {
		t.Errorf("%v, %v; want version %d", item, err, version)
	}
}

// A server that cannot write its audit is left for one that can.
func TestClientLeavesAServerWithoutAudit(t *testing.T) {
	a := newAPI(t, nil)
	full := answering(t, http.StatusServiceUnavailable, `{"error":{"code":"audit_unavailable","message":"audit unavailable","outcome":"not_applied"}}`)
	if _, err := newClient(t, client.Options{}, full, a.url).Put(testkit.Context(t), cache.K("k", ""), nil); err != nil {
		t.Error(err)
	}
	if _, err := newClient(t, client.Options{}, full, full).Put(testkit.Context(t), cache.K("k", ""), nil); !errors.Is(err, cache.ErrAuditUnavailable) {
		t.Errorf("no server has an audit: %v", err)
	}
}

// The answer to a write is lost, and the next server refuses it without looking at its id: it may have been applied.
func TestClientDoesNotKnowWhatALostWriteDid(t *testing.T) {
	breaks := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer breaks.Close()
	for code, known := range map[string]bool{"permission_denied": false, "version_mismatch": true} {
		refuses := answering(t, http.StatusForbidden, `{"error":{"code":"`+code+`","message":"no","outcome":"not_applied"}}`)
		_, err := newClient(t, client.Options{}, breaks.URL, refuses).Put(testkit.Context(t), cache.K("k", ""), nil)
		var e *cache.Error
		if !errors.As(err, &e) || (e.Outcome == cache.OutcomeNotApplied) != known || errors.Is(err, cache.ErrIndeterminate) == known {
			t.Errorf("%s: %v", code, err)
		}
	}
}

// What answers 200 and is no cache, such as the page of a proxy, has acknowledged nothing.
func TestClientTakesNoOtherAnswerForAWrite(t *testing.T) {
	ctx, key := testkit.Context(t), cache.K("k", "")
	for _, body := range []string{"", "<html>", "{}", `{"status":"ok"}`, `{"version":0}`} {
		c := newClient(t, client.Options{}, answering(t, http.StatusOK, body))
		_, put := c.Put(ctx, key, nil)
		_, multi := c.MultiPut(ctx, []cache.Op{cache.PutOp(key, nil)})
		_, del := c.Delete(ctx, key)
		for name, err := range map[string]error{"put": put, "multiput": multi, "delete": del, "deleterange": c.DeleteRange(ctx, cache.Primary("k"))} {
			if ok := name == "delete" && strings.Contains(body, "version"); ok != (err == nil) || !ok && !errors.Is(err, cache.ErrIndeterminate) {
				t.Errorf("%s with the answer %q: %v", name, body, err)
			}
		}
	}
}

// The id of an operation whose outcome is unknown reaches the caller, who can ask for it.
func TestClientKnowsIDsOfTheServer(t *testing.T) {
	id := cache.NewRequestID()
	answer := `{"results":[{"key":"k:","error":{"code":"indeterminate","message":"?","outcome":"unknown","request_id":"` + id.String() + `"}}]}`
	c := newClient(t, client.Options{}, answering(t, http.StatusOK, answer))
	results, err := c.MultiPut(testkit.Context(t), []cache.Op{cache.PutOp(cache.K("k", ""), nil)}, cache.Independent())
	var e *cache.Error
	if err != nil || !errors.As(results[0].Err, &e) || e.RequestID != id {
		t.Errorf("%v, %v; want the id %v", results, err, id)
	}
}

// Checks mean the same through the client, and so does a nil context.
func TestClientChecksAsACacheDoes(t *testing.T) {
	a := newAPI(t, nil)
	far, ctx, there, missing := newClient(t, client.Options{}, a.url), testkit.Context(t), cache.K("there", ""), cache.K("missing", "")
	if _, err := a.store.Put(ctx, there, nil); err != nil {
		t.Fatal(err)
	}
	for _, s := range []keyed{a.store, far} {
		_, found := s.MultiPut(ctx, []cache.Op{cache.CheckOp(there, cache.AnyVersion), cache.PutOp(cache.K("k", ""), nil)})
		_, none := s.MultiPut(ctx, []cache.Op{cache.CheckOp(missing, cache.AnyVersion), cache.PutOp(cache.K("k", ""), nil)})
		if found != nil || !errors.Is(none, cache.ErrVersionMismatch) {
			t.Errorf("%T: %v, %v", s, found, none)
		}
		var without context.Context
		if _, err := s.Get(without, there); !errors.Is(err, cache.ErrInvalid) {
			t.Errorf("%T without a context: %v", s, err)
		}
	}
}

// A stopped process takes no more of a request than the buffers of its connection do.
func TestClientLeavesAServerThatDoesNotRead(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	stopped, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer stopped.Close()
	servers := append([]string{"http://" + stopped.Addr().String()}, slices.Repeat([]string{newAPI(t, nil).url}, 11)...) // 5 s for each
	var ops []cache.Op
	for i := range 7 {
		ops = append(ops, cache.PutOp(cache.K("k", strconv.Itoa(i)), make([]byte, 512<<10)))
	}
	if _, err := newClient(t, client.Options{Timeout: time.Minute}, servers...).MultiPut(t.Context(), ops); err != nil {
		t.Error(err)
	}
}

// The first server refuses once, and the last one is silent.
func TestClientLeavesTheLastServer(t *testing.T) {
	testkit.CITier(t)
	a := newAPI(t, nil)
	var asked atomic.Int32
	first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if asked.Add(1) == 1 {
			panic(http.ErrAbortHandler)
		}
		a.server.handler().ServeHTTP(w, r)
	}))
	defer first.Close()
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer silent.Close()
	for _, err := range newClient(t, client.Options{}, first.URL, silent.URL).Watch(t.Context(), cache.All()) {
		if err != nil {
			t.Error(err)
		}
		break
	}
}

// A server that passes over many changes of other keys needs seconds for its answer. It gets them also as one of many.
func TestClientWaitsForAWatchThatCatchesUp(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	a := newAPI(t, nil)
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(2 * time.Second):
			a.server.handler().ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	}))
	defer slow.Close()
	for _, err := range newClient(t, client.Options{}, slices.Repeat([]string{slow.URL}, 30)...).Watch(t.Context(), cache.All()) {
		if err != nil {
			t.Error(err)
		}
		break
	}
}
