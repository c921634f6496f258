package server

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func errorOfCall[T any](_ T, err error) error { return err }

func firstError[T any](seq iter.Seq2[T, error]) error {
	for _, err := range seq {
		return err
	}
	return nil
}

// routedCalls has one call of each kind that stays within a primary.
func routedCalls(ctx context.Context) map[string]func(c *client.Client, primary string) error {
	return map[string]func(*client.Client, string) error{
		"put": func(c *client.Client, p string) error { return errorOfCall(c.Put(ctx, cache.K(p, "a"), nil)) },
		"get of a missing key": func(c *client.Client, p string) error {
			if _, err := c.Get(ctx, cache.K(p, "missing")); !errors.Is(err, cache.ErrNotFound) {
				return fmt.Errorf("want ErrNotFound, got %v", err)
			}
			return nil
		},
		"multiget": func(c *client.Client, p string) error {
			return errorOfCall(c.MultiGet(ctx, []cache.Key{cache.K(p, "a"), cache.K(p, "b")}))
		},
		"multiput": func(c *client.Client, p string) error {
			return errorOfCall(c.MultiPut(ctx, []cache.Op{cache.PutOp(cache.K(p, "a"), nil), cache.AddOp(cache.K(p, "n"), 1)}))
		},
		"multiput with a range": func(c *client.Client, p string) error {
			ops := []cache.Op{cache.DeleteRangeOp(cache.Primary(p).Prefix("x")), cache.PutOp(cache.K(p, "a"), nil)}
			return errorOfCall(c.MultiPut(ctx, ops, cache.WithRequestID(cache.NewRequestID())))
		},
		"delete range": func(c *client.Client, p string) error { return c.DeleteRange(ctx, cache.Primary(p).Prefix("x")) },
		"scan":         func(c *client.Client, p string) error { return firstError(c.RangeScan(ctx, cache.Primary(p))) },
		"count":        func(c *client.Client, p string) error { return errorOfCall(c.Count(ctx, cache.Primary(p))) },
		"watch": func(c *client.Client, p string) error {
			return firstError(c.Watch(ctx, cache.Primary(p), cache.Snapshot()))
		},
	}
}

// TestClientRoutesEveryKindOfCall counts where requests arrive in a cluster of five nodes. Each kind of call has a new client,
// which must learn the placement from those calls alone. It runs in real time, because the servers use sockets.
func TestClientRoutesEveryKindOfCall(t *testing.T) {
	testkit.CITier(t)
	net := cachetest.NewNetwork(t)
	nodes := []*cache.Cache{net.Open(t.TempDir())}
	for range 4 {
		nodes = append(nodes, net.Open(t.TempDir(), cachetest.AddrOf(t, nodes[0])))
	}
	var primary atomic.Value // of the call in progress
	var forwarded atomic.Int64
	arrived := make([]atomic.Int64, len(nodes))
	var servers []string
	for i, node := range nodes {
		stats, err := node.Admin().Stats(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		handler := validating(t, newAPI(t, func(s *server) {
			s.store, s.places = node, &places{node: stats.Node, shards: stats.Shards, nodes: node.Nodes}
		}).server.handler())
		front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if arrived[i].Add(1); !slices.Contains(node.Nodes(cache.K(primary.Load().(string), "")), stats.Node) {
				forwarded.Add(1)
			}
			handler.ServeHTTP(w, r)
		}))
		t.Cleanup(front.Close)
		servers = append(servers, front.URL)
	}
	for name, call := range routedCalls(t.Context()) {
		c, account := newClient(t, client.Options{}, servers...), 0
		// Rounds repeat while the client learns and the new cluster still moves replicas.
		testkit.Eventually(t, time.Minute, name+" reaches every node, and only nodes with a replica", func() bool {
			forwarded.Store(0)
			for range 40 {
				account++
				primary.Store(fmt.Sprint("account/", account))
				if err := call(c, primary.Load().(string)); err != nil {
					t.Fatalf("%s: %v", name, err)
				}
			}
			all := true
			for i := range arrived {
				all = arrived[i].Swap(0) > 0 && all
			}
			return all && forwarded.Load() == 0
		})
	}
}
