package server

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"
)

// firstRequestGrace is how long a connection may take for its first request while others wait. It covers a TLS handshake in a data center.
const firstRequestGrace = 100 * time.Millisecond

// evictingListener is limitListener for a server whose clients must never wait, such as health probes. While the limit is reached, it closes
// the connections that have no request in progress. It sets the ConnState of the server.
func evictingListener(l net.Listener, n int, server *http.Server) net.Listener {
	idle := &idleConns{closable: map[net.Conn]time.Time{}}
	server.ConnState = idle.track
	limited := limitListener(l, n, func(bool) {}).(*limitedListener)
	limited.makeRoom = idle.closeOldest
	return limited
}

// idleConns tracks the connections of an HTTP server that wait for a request.
type idleConns struct {
	mu       sync.Mutex             // a leaf lock; protects closable
	closable map[net.Conn]time.Time // from when on each may be closed
}

func (c *idleConns) track(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch state {
	case http.StateNew:
		c.closable[conn] = time.Now().Add(firstRequestGrace)
	case http.StateIdle:
		c.closable[conn] = time.Now()
	default:
		delete(c.closable, conn)
	}
}

// closeOldest closes the connection that has been idle the longest, if there is one.
func (c *idleConns) closeOldest() {
	var oldest net.Conn
	since := time.Now()
	c.mu.Lock()
	for conn, from := range c.closable {
		if !from.After(since) {
			oldest, since = conn, from
		}
	}
	delete(c.closable, oldest)
	c.mu.Unlock()
	if secure, ok := oldest.(*tls.Conn); ok {
		oldest = secure.NetConn() // closing TLS may wait for the client
	}
	if oldest != nil {
		_ = oldest.Close()
	}
}
