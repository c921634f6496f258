package main

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/resp"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
)

func TestDashboardCoversHTTPRedisAndEviction(t *testing.T) {
	queries := strings.Join(slices.Collect(maps.Values(expressions())), " ")
	for name := range exported(t) {
		for _, prefix := range []string{"cache_http_", "cache_redis_", "cache_evict"} {
			if strings.HasPrefix(name, prefix) && !strings.Contains(queries, name) {
				t.Errorf("no panel shows %s", name)
			}
		}
	}
}

// serveFrontEnds gives a node the metrics of a server. request counts an HTTP request and a failed Redis command.
func serveFrontEnds(t *testing.T, c *cache.Cache, in *instruments.Instruments) (request, stop func()) {
	redis, err := resp.New(c, resp.Options{Registerer: in.Registry})
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = redis.Serve(l) }()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	replies := bufio.NewScanner(conn)
	request = func() {
		in.Observe("/api/scan", "GET", 200, time.Millisecond)
		fmt.Fprint(conn, "INCRBY counter many\r\n")
		replies.Scan()
	}
	return request, func() {
		_ = conn.Close()
		_ = redis.Shutdown(context.Background())
	}
}
