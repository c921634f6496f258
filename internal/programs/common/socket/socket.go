// Package socket makes the reads and writes of a busy TCP connection cheaper on Linux.
//
// Go's sockets never block, yet package net announces each system call to the scheduler as if it could. The scheduler then wakes its
// monitor thread and hands processors to other threads, which costs as much as a small request itself. A Conn makes these calls
// without the announcement. It waits with the poller of package net, so deadlines and Close work as usual.
package socket

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// maxCallBytes bounds one system call, because the garbage collector cannot stop its thread meanwhile.
const maxCallBytes = 128 << 10

// Stream is a TCP connection whose Read and Write do nothing but use its socket.
type Stream interface {
	net.Conn
	syscall.Conn
	CloseWrite() error
}

// Conn is a Stream with cheaper reads and writes. It is safe for concurrent use.
type Conn struct {
	Stream
	raw       syscall.RawConn
	onBlocked func()
	reading   transfer
	writing   transfer
}

// transfer is the state of a Read or a Write. It is kept here so that they need no allocation.
type transfer struct {
	attempt func(fd uintptr) (done bool)

	mu    sync.Mutex // is held during the call, and protects the fields below
	buf   []byte
	moved int
	err   error
}

// Wrap returns a *Conn for s, or s itself on other systems than Linux.
func Wrap(s Stream) net.Conn {
	raw, err := s.SyscallConn()
	if !supported || err != nil {
		return s
	}
	c := &Conn{Stream: s, raw: raw, onBlocked: func() {}}
	c.reading.attempt = c.tryRead
	c.writing.attempt = c.tryWrite
	return c
}

// OnBlocked sets a function that Write calls whenever it has to wait for the peer. Set it before the first Write.
func (c *Conn) OnBlocked(notify func()) { c.onBlocked = notify }

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	t := &c.reading
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf, t.moved, t.err = p[:min(len(p), maxCallBytes)], 0, nil
	err := c.result("read", t, c.raw.Read(t.attempt))
	if err == nil && t.moved == 0 {
		return 0, io.EOF
	}
	return t.moved, err
}

func (c *Conn) tryRead(fd uintptr) (done bool) {
	t := &c.reading
	for {
		n, err := receive(fd, t.buf)
		switch err {
		case nil:
			t.moved = n
			return true
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		default:
			t.err = err
			return true
		}
	}
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (int, error) {
	t := &c.writing
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf, t.moved, t.err = p, 0, nil
	err := c.result("write", t, c.raw.Write(t.attempt))
	return t.moved, err
}

func (c *Conn) tryWrite(fd uintptr) (done bool) {
	t := &c.writing
	for t.moved < len(t.buf) {
		rest := t.buf[t.moved:]
		n, err := send(fd, rest[:min(len(rest), maxCallBytes)])
		switch err {
		case nil:
			t.moved += n
		case syscall.EINTR:
		case syscall.EAGAIN:
			c.onBlocked()
			return false
		default:
			t.err = err
			return true
		}
	}
	return true
}

// result ends a transfer, and returns the error of the poller or of the system call, in the form that package net uses.
func (c *Conn) result(op string, t *transfer, pollErr error) error {
	t.buf = nil
	if t.err == nil {
		return pollErr
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, t.err)}
}

// Listener returns a listener that wraps the connections of l. Those that are a Stream must meet its description.
func Listener(l net.Listener) net.Listener { return listener{l} }

type listener struct{ net.Listener }

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if stream, ok := conn.(Stream); ok && err == nil {
		return Wrap(stream), nil
	}
	return conn, err
}
