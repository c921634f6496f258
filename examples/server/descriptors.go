package main

import (
	"context"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/server/limit"
)

// cacheDescriptors returns how many descriptors clients must leave to the cache: those of its data files, as in package storage,
// and some for logs and peers. A limit far below the documented one is shared.
func cacheDescriptors(limit int) int { return min(min(max(limit/4, 1000), 16384)+256, limit/3) }

// apiDescriptors is cacheDescriptors and some for the API, so that a leak of Redis connections does not lock the operator out.
func apiDescriptors(limit int) int { return cacheDescriptors(limit) + min(limit/16, 1024) }

// refusalMemory is how long the alert about refused connections outlasts the last one.
const refusalMemory = 2 * time.Minute

// refusals records that a port has turned a connection away for lack of descriptors. It is safe for concurrent use.
type refusals struct{ last atomic.Pointer[time.Time] }

// alert returns the message of the alert, or "".
func (r *refusals) alert() string {
	if last := r.last.Load(); last == nil || time.Since(*last) >= refusalMemory {
		return ""
	}
	return "new client connections are refused, because the remaining file descriptors are reserved for the data files"
}

// reserving makes a port leave descriptors to others. A refused client gets reply, unless the port has TLS.
func (s *server) reserving(l net.Listener, reserve func(limit int) int, reply string) net.Listener {
	return limit.Reserving(l, reserve, func(conn net.Conn) {
		if s.refusals.alert() == "" {
			s.log.Warn("too few file descriptors are left; refusing client connections", "port", l.Addr().String())
		}
		s.refusals.last.Store(new(time.Now()))
		if s.tls == nil {
			_, _ = io.WriteString(conn, reply) // it fits into the buffer of a new socket
		}
	})
}

// The replies to refused clients.
const (
	redisRefusal = "-ERR max number of clients reached\r\n"
	httpRefusal  = "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
)

// outOfDescriptors reports whether the process cannot accept connections, whatever it serves on the open ones.
func (s *server) outOfDescriptors(ctx context.Context) bool {
	alerts, _ := s.admin.Alerts(ctx) // a node that cannot list them fails its health check too
	return slices.ContainsFunc(alerts, func(a cache.Alert) bool { return a.Name == "out_of_descriptors" })
}
