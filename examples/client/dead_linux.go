package client

import (
	"crypto/tls"
	"net"
	"syscall"
	"time"
)

// tcpUserTimeout is TCP_USER_TIMEOUT, which package syscall does not have.
const tcpUserTimeout = 0x12

// limitUnacknowledged sets how long the data of a connection may stay unacknowledged. If that fails, the deadline of the call remains.
func limitUnacknowledged(conn net.Conn, timeout time.Duration) {
	if raw := socketOf(conn); raw != nil {
		_ = raw.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(timeout.Milliseconds()))
		})
	}
}

// socketOf returns the socket below a connection; nil if there is none.
func socketOf(conn net.Conn) syscall.RawConn {
	switch c := conn.(type) {
	case *tls.Conn:
		return socketOf(c.NetConn())
	case *net.TCPConn:
		raw, _ := c.SyscallConn()
		return raw
	}
	return nil
}
