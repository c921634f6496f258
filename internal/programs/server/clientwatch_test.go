package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// reported returns what a watch yields up to the first event that says that it is current.
func reported(ctx context.Context, w cache.Watcher, r cache.Range, opts ...cache.ReadOption) (events []string, cursor string, _ error) {
	for e, err := range w.Watch(ctx, r, opts...) {
		if err != nil {
			return events, cursor, err
		}
		cursor = e.Cursor()
		if e.Kind == cache.EventCurrent {
			return events, cursor, nil
		}
		events = append(events, fmt.Sprintf("%v %v %x %v %v %v %v, was %v %x %v", e.Kind, e.Item.Key, e.Item.Value, e.Item.Version, e.Item.ExpiresAt.UnixMicro(),
			e.End, e.More, e.Previous.Key, e.Previous.Value, e.Previous.Version))
	}
	return events, cursor, nil
}

// TestClientWatchesAsACacheDoes: a watch through the client reports the same, and resumes from the same cursors.
func TestClientWatchesAsACacheDoes(t *testing.T) {
	a, elsewhere := newAPI(t, nil), newAPI(t, nil)
	far, ctx := newClient(t, client.Options{}, a.url), testkit.Context(t)
	_, begin, err := reported(ctx, far, cache.All(), cache.WithPrevious())
	if err != nil || begin == "" {
		t.Fatal(err)
	}
	for i, key := range clientKeys {
		a.put(key, "\xff"+strconv.Itoa(i))
	}
	if _, err := a.store.Delete(ctx, clientKeys[0]); err != nil {
		t.Fatal(err)
	}
	if _, err := a.store.Put(ctx, clientKeys[1], nil, cache.TTL(time.Hour)); err != nil {
		t.Fatal(err)
	}
	if _, err := a.store.MultiPut(ctx, []cache.Op{cache.PutOp(clientKeys[2], []byte("x")), cache.PutOp(clientKeys[3], []byte("y"))}); err != nil {
		t.Fatal(err)
	}
	_, old, err := reported(ctx, elsewhere.store, cache.All())
	if err != nil {
		t.Fatal(err)
	}
	for name, opts := range map[string][]cache.ReadOption{
		"from the beginning": {cache.From(begin)}, "snapshot": {cache.Snapshot()}, "keys only": {cache.From(begin), cache.KeysOnly()},
		"limit": {cache.From(begin), cache.Limit(3)}, "other data": {cache.From(old)}, "other data, and a snapshot": {cache.From(old), cache.Snapshot()},
		"previous": {cache.From(begin), cache.WithPrevious()}, "previous keys": {cache.From(begin), cache.WithPrevious(), cache.KeysOnly()},
		"reverse": {cache.Reverse()}, "stale": {cache.Stale(time.Second)}, "no cursor": {cache.From("x")},
	} {
		near, _, nearErr := reported(ctx, a.store, cache.All(), opts...)
		there, cursor, err := reported(ctx, far, cache.All(), opts...)
		if fmt.Sprint(near) != fmt.Sprint(there) || sortOf(nearErr) != sortOf(err) || errors.Is(nearErr, cache.ErrTooOld) != errors.Is(err, cache.ErrTooOld) {
			t.Errorf("%s:\n cache  %q, %v\n client %q, %v", name, near, nearErr, there, err)
		}
		if err != nil || name == "limit" {
			continue
		}
		if rest, _, err := reported(ctx, a.store, cache.All(), cache.From(cursor)); len(rest) > 0 || err != nil {
			t.Errorf("%s: the cache goes on with %q, %v", name, rest, err)
		}
	}
	var without context.Context
	if _, _, err := reported(without, far, cache.All()); !errors.Is(err, cache.ErrInvalid) {
		t.Errorf("no context: %v", err)
	}
}

// TestClientWatchEnds with its context, and if no server answers for its timeout.
func TestClientWatchEnds(t *testing.T) {
	a := newAPI(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for e, err := range newClient(t, client.Options{}, a.url).Watch(ctx, cache.All()) {
		switch {
		case err == nil && e.Kind == cache.EventCurrent:
			time.AfterFunc(50*time.Millisecond, cancel)
		case !errors.Is(err, context.Canceled):
			t.Errorf("%v, %v", e, err)
		}
	}
	for _, err := range newClient(t, client.Options{Timeout: 100 * time.Millisecond}, answering(t, 503, ""), answering(t, 502, "<html>")).Watch(t.Context(), cache.All()) {
		if !errors.Is(err, cache.ErrUnavailable) {
			t.Errorf("no server: %v", err)
		}
	}
}

// TestClientStopsInsideAPage: once the context has ended, neither a scan nor a watch yields more of the page that the client has.
func TestClientStopsInsideAPage(t *testing.T) {
	a := newAPI(t, nil)
	for _, key := range clientKeys {
		a.put(key, "")
	}
	c := newClient(t, client.Options{}, a.url)
	scanning, endScan := context.WithCancel(t.Context())
	watching, endWatch := context.WithCancel(t.Context())
	defer endScan()
	defer endWatch()
	var got []bool
	for _, err := range c.RangeScan(scanning, cache.All()) {
		endScan()
		got = append(got, errors.Is(err, context.Canceled))
	}
	for _, err := range c.Watch(watching, cache.All(), cache.Snapshot()) {
		endWatch()
		got = append(got, errors.Is(err, context.Canceled))
	}
	if fmt.Sprint(got) != "[false true false true]" {
		t.Errorf("which of the pairs had the error of the context: %v", got)
	}
}

// TestClientWatchLeavesServers that stand still, or that know no watches as they are older.
func TestClientWatchLeavesServers(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	a := newAPI(t, nil)
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer silent.Close()
	older := answering(t, http.StatusNotFound, `{"error":{"code":"no_route","message":"there is no route /api/watch"}}`)
	began := time.Now()
	if _, _, err := reported(t.Context(), newClient(t, client.Options{Timeout: time.Hour}, silent.URL, older, a.url), cache.All()); err != nil {
		t.Error(err)
	}
	if took := time.Since(began); took > time.Minute { // an hour would be divided among the servers
		t.Errorf("the watch began after %v", took)
	}
}

// sequence is what writes numbers, and how far a watch has got. Each number must come once, in order.
type sequence struct {
	t             *testing.T
	written, seen atomic.Int64
}

// follow returns when the watch has seen the last number.
func (s *sequence) follow(ctx context.Context, w cache.Watcher, last int64) {
	for e, err := range w.Watch(ctx, cache.Primary("log")) {
		if err != nil {
			s.t.Errorf("after %d of %d: %v", s.seen.Load(), s.written.Load(), err)
			return
		}
		if e.Kind == cache.EventCurrent {
			if s.seen.Load() == 0 {
				s.seen.Store(1) // it has begun
			}
			continue
		}
		if want := strconv.FormatInt(s.seen.Load(), 10); string(e.Item.Value) != want {
			s.t.Errorf("%v %s; want %s", e.Kind, e.Item.Value, want)
			return
		}
		if s.seen.Add(1) > last {
			return
		}
	}
}

// write writes the next n numbers.
func (s *sequence) write(ctx context.Context, c *client.Client, n int) {
	s.t.Helper()
	for range n {
		if _, err := c.Put(ctx, cache.K("log", "last"), []byte(strconv.FormatInt(s.written.Add(1), 10))); err != nil {
			s.t.Fatal(err)
		}
	}
}

// TestClientWatchesOverRestarts: the only server is stopped and started again.
func TestClientWatchesOverRestarts(t *testing.T) {
	cfg := testConfig(t)
	cfg.port = port(testkit.Ports(t, 1)[0])
	ctx, s := testkit.Context(t), &sequence{t: t}
	c := newClient(t, client.Options{Timeout: time.Minute}, net.JoinHostPort("127.0.0.1", cfg.port.String()))
	const runs, each = 3, 20
	ended := make(chan struct{})
	for run := range runs {
		_, stop := startServe(t, cfg)
		if run == 0 {
			go func() { defer close(ended); s.follow(ctx, c, runs*each) }()
			testkit.Eventually(t, time.Minute, "the watch to begin", func() bool { return s.seen.Load() > 0 })
		}
		s.write(ctx, c, each)
		if run == runs-1 {
			<-ended
		}
		if err := stop(); err != nil {
			t.Error(err)
		}
	}
}

// TestClientWatchesACluster: one server after the other is killed and started again.
func TestClientWatchesACluster(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	servers := newServers(t, 3)
	running, urls := make([]*servertest.Process, 3), make([]string, 3)
	for i := range running {
		running[i], urls[i] = servers.Start(i, "--expect=3"), servers.URL(i)
	}
	for i := range running {
		servers.await(i, "/readyz", "a server to be ready", always)
	}
	servers.replicated(0, 3)
	ctx, s, ended := testkit.Context(t), &sequence{t: t}, make(chan struct{})
	const each = 50
	go func() {
		defer close(ended)
		s.follow(ctx, newClient(t, client.Options{Timeout: testTimeout}, urls...), 6*each)
	}()
	testkit.Eventually(t, testTimeout, "the watch to begin", func() bool { return s.seen.Load() > 0 })
	writer := newClient(t, client.Options{Timeout: testTimeout}, urls...)
	for i := range running {
		s.write(ctx, writer, each)
		running[i].Stop(syscall.SIGKILL)
		s.write(ctx, writer, each)
		running[i] = servers.Start(i, "--expect=3")
		servers.await(i, "/readyz", "the killed server to be ready again", always)
	}
	<-ended
	for _, p := range running {
		p.Stop(syscall.SIGTERM)
	}
}

// TestClientFollowsTheState: what a follower has that stops and resumes all the time is what there is, whole transactions at a time.
func TestClientFollowsTheState(t *testing.T) {
	a := newAPI(t, nil)
	ctx, rng := testkit.Context(t), testkit.Rand(t)
	far := newClient(t, client.Options{}, a.url)
	random := func() cache.Key { return cache.K("acct", strconv.Itoa(rng.IntN(30))) }
	have, cursor, whole := map[cache.Key]string{}, "", true
	follow := func(limit int) (current bool) {
		for e, err := range far.Watch(ctx, cache.Primary("acct"), cache.Snapshot(), cache.From(cursor), cache.Limit(limit)) {
			if err != nil {
				t.Fatal(err)
			}
			cursor, whole = e.Cursor(), !e.More
			switch e.Kind {
			case cache.EventPut:
				have[e.Item.Key] = string(e.Item.Value)
			case cache.EventCurrent:
				return true
			default:
				delete(have, e.Item.Key)
			}
		}
		return false
	}
	for round := range 300 {
		key, other := random(), random()
		value := []byte(strconv.Itoa(round))
		var err error
		switch rng.IntN(4) {
		case 0:
			_, err = a.store.Delete(ctx, key)
		case 1:
			_, err = a.store.Put(ctx, key, value, cache.TTL(time.Millisecond))
		case 2:
			if key != other {
				_, err = a.store.MultiPut(ctx, []cache.Op{cache.PutOp(key, value), cache.PutOp(other, value), cache.PutOp(cache.K("other", ""), value)})
			}
		default:
			_, err = a.store.Put(ctx, key, value)
		}
		if err != nil {
			t.Fatal(err)
		}
		if rng.IntN(3) == 0 {
			follow(1 + rng.IntN(5))
		}
	}
	testkit.Eventually(t, time.Minute, "the follower to have what there is", func() bool {
		if !follow(1000) || !whole {
			return false
		}
		items := map[cache.Key]string{}
		for item, err := range a.store.RangeScan(ctx, cache.Primary("acct")) {
			if err != nil {
				t.Fatal(err)
			}
			items[item.Key] = string(item.Value)
		}
		return maps.Equal(items, have)
	})
}
