package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func newClient(t *testing.T, o client.Options, servers ...string) *client.Client {
	t.Helper()
	c, err := client.Open(servers, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// keyed is what a Cache and a Client both can.
type keyed interface {
	Get(ctx context.Context, key cache.Key, opts ...cache.ReadOption) (cache.Item, error)
	Put(ctx context.Context, key cache.Key, value []byte, opts ...cache.WriteOption) (cache.Version, error)
	Delete(ctx context.Context, key cache.Key, opts ...cache.WriteOption) (cache.Version, error)
	MultiPut(ctx context.Context, ops []cache.Op, opts ...cache.TxOption) ([]cache.Result, error)
}

// clientKeys have all that a URL and JSON could trip over.
var clientKeys = []cache.Key{
	cache.K("a", "b"), cache.K("a", ""), cache.K("a/b", "c/d"), cache.K(".", "."), cache.K("..", "x"), cache.K("a:b", "c:d"),
	cache.K("100%", "+ &?#"), cache.K("键", "值"), cache.K("\xff\x00", "\r\n"), cache.K("%2F", "%00"),
}

// A program gets the same answers and errors through the client as from a cache in its own
// process.
func TestClientIsLikeACache(t *testing.T) {
	a := newAPI(t, nil)
	own, err := cache.Open(cache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	ctx, rng := testkit.Context(t), testkit.Rand(t)
	far := newClient(t, client.Options{}, a.url)
	refused := 0
	for range 600 {
		key, seed := clientKeys[rng.IntN(len(clientKeys))], rng.Uint64()
		near, err := oneCall(ctx, own, key, rand.New(rand.NewPCG(seed, 0)))
		if err != nil {
			refused++
		}
		if there, errThere := oneCall(ctx, far, key, rand.New(rand.NewPCG(seed, 0))); near != there || sortOf(err) != sortOf(errThere) {
			t.Fatalf("%v:\n cache  %s, %v\n client %s, %v", key, near, err, there, errThere)
		}
	}
	if refused < 100 {
		t.Errorf("only %d calls were refused", refused)
	}
	for _, opts := range [][]cache.ReadOption{nil, {cache.Reverse()}, {cache.Limit(3)}, {cache.KeysOnly()}, {cache.After(cache.K("a", "b"))}} {
		if near, there := scanned(t, own.RangeScan(ctx, cache.All(), opts...)), scanned(t, far.RangeScan(ctx, cache.All(), opts...)); near != there {
			t.Errorf("scan:\n cache  %s\n client %s", near, there)
		}
	}
	items, err := far.MultiGet(ctx, clientKeys)
	if err != nil || len(items) != len(clientKeys) {
		t.Fatalf("%d items, %v", len(items), err)
	}
	for i, item := range items {
		want, err := far.Get(ctx, clientKeys[i])
		if item.Key != clientKeys[i] || !bytes.Equal(item.Value, want.Value) || item.Version != want.Version || item.Exists() != (err == nil) {
			t.Errorf("%v: %v, want %v, %v", clientKeys[i], item, want, err)
		}
	}
}

// oneCall makes one random call and returns what it shows, but for versions.
func oneCall(ctx context.Context, s keyed, key cache.Key, rng *rand.Rand) (string, error) {
	have, _ := s.Get(ctx, key)
	var opts []cache.WriteOption
	switch rng.IntN(6) {
	case 0:
		opts = append(opts, cache.IfAbsent())
	case 1:
		opts = append(opts, cache.IfPresent())
	case 2:
		opts = append(opts, cache.IfVersion(have.Version))
	case 3:
		opts = append(opts, cache.IfVersion(have.Version+1))
	case 4:
		opts = append(opts, cache.IfAbsent(), cache.IfPresent()) // a contradiction
	}
	value := make([]byte, rng.IntN(20))
	for i := range value {
		value[i] = byte(rng.IntN(256))
	}
	switch rng.IntN(4) {
	case 0:
		v, err := s.Put(ctx, key, value, append(opts, cache.TTL(time.Hour))...)
		return fmt.Sprint("put ", v > have.Version), err
	case 1:
		v, err := s.Delete(ctx, key, opts...)
		return fmt.Sprint("delete ", v == have.Version), err
	case 2:
		results, err := s.MultiPut(ctx, []cache.Op{cache.PutOp(key, value, opts...), cache.CheckOp(cache.K("never", ""), 0)})
		return outcomes(results), err
	default:
		results, err := s.MultiPut(ctx, []cache.Op{cache.PutOp(key, value, opts...), cache.DeleteOp(cache.K("never", ""))}, cache.Independent())
		return outcomes(results), err
	}
}

func outcomes(results []cache.Result) string {
	var b strings.Builder
	for _, r := range results {
		fmt.Fprintf(&b, "%v %v %s %v; ", r.Key, r.Version != 0, kindOf(r.Err), r.Culprit)
	}
	return b.String()
}

// sortOf tells the errors of calls apart as programs do.
func sortOf(err error) string {
	text := kindOf(err)
	if e, ok := errors.AsType[*cache.Error](err); ok {
		text += fmt.Sprint(" ", e.Op, " ", e.Key, " ", e.Outcome)
	}
	return text
}

// kindOf tells what happened.
func kindOf(err error) string {
	text := ""
	for _, sentinel := range []error{cache.ErrNotFound, cache.ErrVersionMismatch, cache.ErrInvalid, cache.ErrTooLarge, cache.ErrUnavailable, cache.ErrIndeterminate} {
		if errors.Is(err, sentinel) {
			text += sentinel.Error() + " "
		}
	}
	if v, ok := errors.AsType[*cache.VersionError](err); ok {
		text += fmt.Sprint(" ", v.Key, v.Want == 0, v.Want == cache.AnyVersion, v.Have == 0)
	}
	return text
}

func scanned(t *testing.T, items func(func(cache.Item, error) bool)) string {
	t.Helper()
	var b strings.Builder
	for item, err := range items {
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&b, "%v=%x %v; ", item.Key, item.Value, item.ExpiresAt.IsZero())
	}
	return b.String()
}

// A write whose answer is lost is sent to the next server, and applied once.
func TestClientSendsLostWritesAgain(t *testing.T) {
	a := newAPI(t, nil)
	var lost atomic.Int64
	breaks := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a.server.handler().ServeHTTP(httptest.NewRecorder(), r) // it is applied, and the response is lost
		lost.Add(1)
		panic(http.ErrAbortHandler)
	}))
	defer breaks.Close()
	ctx, key := testkit.Context(t), cache.K("account", "balance")
	c := newClient(t, client.Options{}, breaks.URL, a.url)
	version, err := c.Put(ctx, key, []byte("1"), cache.IfAbsent())
	if err != nil {
		t.Fatal(err)
	}
	if item, err := a.store.Get(ctx, key); err != nil || item.Version != version || lost.Load() == 0 {
		t.Errorf("%v, %v; want version %v after %d lost answers", item, err, version, lost.Load())
	}
	// A batch is not sent again without a request id, nor if its answer would lack something then. Its outcome is unknown.
	put, remove := cache.PutOp(key, nil), cache.DeleteRangeOp(cache.Primary("other"))
	for _, batch := range []struct {
		name  string
		op    cache.Op
		opt   cache.TxOption
		again bool
	}{
		{"independent", put, cache.Independent(), false},
		{"range", remove, nil, false},
		{"range with an id", remove, cache.WithRequestID(cache.NewRequestID()), true},
	} {
		var opts []cache.TxOption
		if batch.opt != nil {
			opts = append(opts, batch.opt)
		}
		_, err := newClient(t, client.Options{}, breaks.URL, a.url).MultiPut(ctx, []cache.Op{batch.op}, opts...)
		var e *cache.Error
		unknown := errors.Is(err, cache.ErrIndeterminate) && errors.As(err, &e) && e.Outcome == cache.OutcomeUnknown
		if unknown == batch.again || batch.again && err != nil {
			t.Errorf("%s: %v", batch.name, err)
		}
	}
}

// The answer to a write is lost on a connection that was used before, where net/http may send a request again by itself. The
// refusal of the next try must not pass for the outcome of the write.
func TestClientKnowsOfEachTry(t *testing.T) {
	a := newAPI(t, nil)
	var writes atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodGet:
			a.server.handler().ServeHTTP(w, r)
		case writes.Add(1) == 1:
			a.server.handler().ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		default:
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprint(w, `{"error": {"code": "permission_denied", "message": "no more", "outcome": "not_applied"}}`)
		}
	}))
	defer server.Close()
	c, ctx, key := newClient(t, client.Options{}, server.URL), testkit.Context(t), cache.K("account", "balance")
	if _, err := c.Get(ctx, key); !errors.Is(err, cache.ErrNotFound) {
		t.Fatal(err)
	}
	_, _, err := c.Add(ctx, key, 100)
	if e, ok := errors.AsType[*cache.Error](err); !ok || e.Outcome != cache.OutcomeUnknown {
		t.Errorf("an add that was applied: %v", err)
	}
}

// A client says what is wrong where there is no cache, and gives up in time.
func TestClientWithoutAServer(t *testing.T) {
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	gone := httptest.NewServer(nil)
	gone.Close()
	ctx, key := t.Context(), cache.K("k", "")
	if _, err := newClient(t, client.Options{}, other.URL).Get(ctx, key); !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), "is this the address of the API") {
		t.Errorf("a server that is no cache: %v", err)
	}
	_, err := newClient(t, client.Options{Timeout: time.Second}, gone.URL).Put(ctx, key, nil)
	var e *cache.Error
	if !errors.Is(err, cache.ErrUnavailable) || !errors.As(err, &e) || e.Outcome != cache.OutcomeNotApplied {
		t.Errorf("no server: %v", err)
	}
	for _, servers := range [][]string{nil, {""}, {"node1"}, {"node1:8080/api"}, {"ftp://node1"}, {"node1:80:80"}} {
		if _, err := client.Open(servers, client.Options{}); !errors.Is(err, cache.ErrInvalid) {
			t.Errorf("%q: %v", servers, err)
		}
	}
	if _, err := client.Open([]string{"node1:8080"}, client.Options{Token: "t"}); !errors.Is(err, cache.ErrInvalid) {
		t.Errorf("a token in the clear: %v", err)
	}
}

// A token is taken as a file has it: with a line end.
func TestClientTokenOfAFile(t *testing.T) {
	sent := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sent <- r.Header.Get("Authorization")
		w.Header().Set("ETag", `"1"`)
	}))
	defer server.Close()
	if _, err := newClient(t, client.Options{Token: " secret\r\n"}, server.URL).Get(testkit.Context(t), cache.K("k", "")); err != nil {
		t.Fatal(err)
	}
	if got := <-sent; got != "Bearer secret" {
		t.Errorf("sent %q", got)
	}
	if _, err := client.Open([]string{server.URL}, client.Options{Token: "two words"}); !errors.Is(err, cache.ErrInvalid) {
		t.Errorf("two words: %v", err)
	}
}
