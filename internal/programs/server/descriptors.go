package server

import (
	"context"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/outside"
)

// refusalMemory is how long the alert about refused connections outlasts the last one.
const refusalMemory = 2 * time.Minute

// refusals records that a port has turned a connection away for lack of descriptors. It is safe for concurrent use.
type refusals struct{ last atomic.Pointer[time.Time] }

func (r *refusals) note() { r.last.Store(new(time.Now())) }

// alert returns the message of the alert, or "".
func (r *refusals) alert() string {
	if last := r.last.Load(); last == nil || time.Since(*last) >= refusalMemory {
		return ""
	}
	return "new client connections are refused, because the remaining file descriptors are reserved for the data files"
}

// reserving makes a port leave descriptors to others. A refused client gets reply, unless the port has TLS.
func (s *server) reserving(l net.Listener, port clientPort, reply string) net.Listener {
	refuse := func(conn net.Conn) {
		if s.refusals.alert() == "" {
			s.log.Warn("too few file descriptors are left; refusing client connections", "port", l.Addr().String())
		}
		s.refusals.note()
		if s.tls == nil {
			_, _ = io.WriteString(conn, reply) // it fits into the buffer of a new socket
		}
	}
	keptFree := func(descriptors int) int {
		b := descriptorBudget{limit: descriptors}
		if port == redisClients {
			return b.keptFree() + b.onlyForAPI()
		}
		return b.keptFree()
	}
	return &budgetListener{Listener: reserveDescriptors(l, keptFree, refuse), clients: &s.clients, port: port, refuse: refuse}
}

// budgetListener refuses the connections that do not fit into the budget.
type budgetListener struct {
	net.Listener
	clients *clientConns
	port    clientPort
	refuse  func(net.Conn)
}

// Accept returns the next connection that fits.
func (l *budgetListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		socket, isSocket := conn.(*net.TCPConn)
		if err != nil || !isSocket {
			return conn, err
		}
		if admitted := l.clients.admit(socket, l.port, descriptorLimit()); admitted != nil {
			return admitted, nil
		}
		l.refuse(conn)
		_ = conn.Close()
	}
}

// crowdedInterval is how often the budget is brought up to date while clients hold descriptors that the cache may need. The cache
// must not write half a margin of data files in that time.
const crowdedInterval = 2 * time.Second

// recountDataFiles brings the budget up to date. It keeps the last count if the disk hangs, or no descriptor is left to list it.
func (s *server) recountDataFiles(dataFiles *outside.Latest[int]) {
	if count, err := dataFiles.Get(); err == nil {
		s.clients.setDataFiles(count)
	}
}

// reclaimDescriptors closes connections if the cache has come to need their descriptors.
func (s *server) reclaimDescriptors(ctx context.Context, dataFiles *outside.Latest[int]) {
	descriptors := descriptorLimit()
	if !s.clients.crowded(descriptors) {
		return
	}
	s.recountDataFiles(dataFiles)
	if closed := s.clients.shed(descriptors, s.outOfDescriptors(ctx)); closed > 0 {
		s.refusals.note()
		s.log.Warn("the node needs more file descriptors; closed the newest client connections", "connections", closed, "limit", descriptors)
	}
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
