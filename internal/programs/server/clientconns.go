package server

import (
	"container/list"
	"net"
	"sync"
)

// clientPort is a kind of connection that takes descriptors from the budget.
type clientPort int

// The ports, in the order in which they lose connections.
const (
	redisClients clientPort = iota
	apiClients
)

// operatorConnections is how many connections the API may have even if new data files have taken its share.
const operatorConnections = 32

// clientConns holds the open connections of clients to a descriptorBudget. It is safe for concurrent use, and its zero value is ready.
type clientConns struct {
	mu        sync.Mutex // protects what follows
	dataFiles int
	open      [apiClients + 1]list.List // of *clientConn, oldest first
}

// clientConn is a connection that counts until it is closed. It has the methods of a TCP connection, such as CloseWrite.
type clientConn struct {
	*net.TCPConn
	release func() // may be called repeatedly
}

// Close implements net.Conn.
func (c *clientConn) Close() error {
	err := c.TCPConn.Close()
	c.release()
	return err
}

// count returns the number of connections. REQUIRES: c.mu is held.
func (c *clientConns) count() int { return c.open[redisClients].Len() + c.open[apiClients].Len() }

// setDataFiles notes how many data files the cache has.
func (c *clientConns) setDataFiles(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dataFiles = n
}

// knownDataFiles returns the number that was last set.
func (c *clientConns) knownDataFiles() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dataFiles
}

// admit returns the connection to use instead of conn, or nil if a process with this limit has no room for it.
func (c *clientConns) admit(conn *net.TCPConn, port clientPort, limit int) net.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.hasRoom(port, descriptorBudget{limit: limit, dataFiles: c.dataFiles}) {
		return nil
	}
	admitted := &clientConn{TCPConn: conn}
	entry := c.open[port].PushBack(admitted)
	admitted.release = func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.open[port].Remove(entry)
	}
	return admitted
}

// hasRoom reports whether a port may have another connection. REQUIRES: c.mu is held.
func (c *clientConns) hasRoom(port clientPort, b descriptorBudget) bool {
	switch {
	case b.limit == 0:
		return true
	case port == redisClients:
		return c.count() < b.forRedis()
	}
	return c.count() < b.forClients() || c.open[apiClients].Len() < operatorConnections
}

// crowded reports whether clients hold descriptors that the cache may need one day.
func (c *clientConns) crowded(limit int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return limit > 0 && descriptorBudget{limit: limit}.overSafeShare(c.count()) > 0
}

// shed closes the connections that exceed the budget, and returns their number. exhausted says that no descriptor is left.
func (c *clientConns) shed(limit int, exhausted bool) int {
	excess := c.newestInExcess(limit, exhausted)
	for _, conn := range excess {
		_ = conn.Close() // its client may have closed it meanwhile
	}
	return len(excess)
}

// newestInExcess chooses the newest connections, which are the likeliest to have leaked.
func (c *clientConns) newestInExcess(limit int, exhausted bool) (conns []*clientConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	excess := descriptorBudget{limit: limit, dataFiles: c.dataFiles}.excess(c.count(), exhausted)
	for port := range c.open {
		for entry := c.open[port].Back(); entry != nil && len(conns) < excess; entry = entry.Prev() {
			conns = append(conns, entry.Value.(*clientConn))
		}
	}
	return conns
}
