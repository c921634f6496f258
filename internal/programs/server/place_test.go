package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestClientGoesWhereTheDataAre: once a client has heard which server is which node, it sends each request to one that has the
// data, and to others if that one does not answer.
func TestClientGoesWhereTheDataAre(t *testing.T) {
	t.Run("all servers answer", func(t *testing.T) { goesWhereTheDataAre(t, false) })
	t.Run("the first never has", func(t *testing.T) { goesWhereTheDataAre(t, true) })
}

func goesWhereTheDataAre(t *testing.T, firstIsGone bool) {
	const count, shards = 5, 30
	home := func(key cache.Key) []string { // of each key on three nodes
		var nodes []string
		for i := range 3 {
			nodes = append(nodes, fmt.Sprint("n", (len(key.Secondary)+i)%count))
		}
		return nodes
	}
	var far [count]atomic.Int64 // requests that a node without the data has got
	var gone atomic.Bool        // node 0
	gone.Store(firstIsGone)
	shared := newAPI(t, nil).store
	var servers []string
	for i := range count {
		name := fmt.Sprint("n", i)
		a := newAPI(t, func(s *server) {
			s.store = shared
			s.places = &places{node: name, shards: shards, nodes: func(key cache.Key) []string {
				if !slices.Contains(home(key), name) {
					far[i].Add(1)
				}
				return home(key)
			}}
		})
		front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if i == 0 && gone.Load() {
				far[i].Add(1)
				panic(http.ErrAbortHandler)
			}
			a.server.handler().ServeHTTP(w, r)
		}))
		t.Cleanup(front.Close)
		servers = append(servers, front.URL)
	}
	c, ctx := newClient(t, client.Options{}, servers...), testkit.Context(t)
	// The primary decides where a key is; the length of the secondary says so to home.
	call := func() {
		t.Helper()
		for i := range count {
			key := cache.K([]string{"a", "b", "c", "d", "e"}[i], "xxxxx"[:i])
			if _, err := c.Put(ctx, key, []byte("v")); err != nil {
				t.Fatal(err)
			}
			if item, err := c.Get(ctx, key); err != nil || string(item.Value) != "v" {
				t.Fatal(item, err)
			}
		}
	}
	total := func() (sum int64) {
		for i := range far {
			sum += far[i].Load()
		}
		return sum
	}
	for range count { // in each turn the client meets one more server
		call()
	}
	learned := total()
	if learned == 0 {
		t.Fatal("no request has met a node without the data")
	}
	call()
	if now := total(); now != learned {
		t.Errorf("%d requests went to nodes without the data, though others are known", now-learned)
	}
	gone.Store(true)
	call()
	call()
}
