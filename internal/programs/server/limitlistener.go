package server

import (
	"net"
	"sync"
	"time"
)

// limitListener returns a listener that lets at most n accepted connections be
// open at once. One more waits here, and the rest in the backlog of the system. It tells full when the first of
// them waits, and when a tenth of the places is free again.
func limitListener(l net.Listener, n int, full func(bool)) net.Listener {
	closed := make(chan struct{})
	end := sync.OnceFunc(func() { close(closed) })
	return &limitedListener{Listener: l, free: make(chan struct{}, n), closed: closed, end: end, full: full}
}

type limitedListener struct {
	net.Listener
	free   chan struct{} // one element per open connection
	closed chan struct{}
	end    func() // closes closed
	// makeRoom may close a connection. It is called repeatedly while one waits; nil leaves that to full.
	makeRoom func()

	mu   sync.Mutex // protects told, and is held while full is called
	told bool
	full func(bool)
}

func (l *limitedListener) tell(full bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if full != l.told && (full || len(l.free) <= cap(l.free)*9/10) {
		l.told = full
		l.full(full)
	}
}

// Accept waits for the next connection, and then until there are fewer than n others.
func (l *limitedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	select {
	case l.free <- struct{}{}:
	default:
		l.tell(true)
		if !l.awaitPlace() {
			_ = conn.Close()
			return nil, net.ErrClosed
		}
	}
	return &limitedConn{conn, sync.OnceFunc(func() {
		<-l.free
		l.tell(false)
	})}, nil
}

// roomInterval is the pause between two calls of makeRoom.
const roomInterval = 10 * time.Millisecond

// awaitPlace takes the next free place. It reports false if the listener is closed first.
func (l *limitedListener) awaitPlace() bool {
	for {
		var again <-chan time.Time
		if l.makeRoom != nil {
			l.makeRoom()
			again = time.After(roomInterval)
		}
		select {
		case l.free <- struct{}{}:
			return true
		case <-l.closed:
			return false
		case <-again:
		}
	}
}

// Close also wakes an Accept that waits for a free place.
func (l *limitedListener) Close() error {
	l.end()
	return l.Listener.Close()
}

type limitedConn struct {
	net.Conn
	release func() // has an effect once
}

// Close gives the place back.
func (c *limitedConn) Close() error {
	err := c.Conn.Close()
	c.release()
	return err
}
