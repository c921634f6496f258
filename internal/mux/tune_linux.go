package mux

import (
	"cmp"
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// tcpUserTimeout is TCP_USER_TIMEOUT, which package syscall does not have.
const tcpUserTimeout = 0x12

// tune sets how long data sent on a socket may stay unacknowledged; 0 selects the system's default. Accepted sockets inherit the
// setting of the listener.
func tune(raw syscall.RawConn, deadAfter time.Duration) error {
	var failed error
	err := raw.Control(func(fd uintptr) {
		failed = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(deadAfter.Milliseconds()))
	})
	if err != nil {
		return err
	}
	return failed
}

// listenOnBothFamilies listens on all IPv4 and IPv6 addresses. It fails unless address is a wildcard address. It is needed
// because, on a machine without 127.0.0.1, package net would listen only on IPv4, even for "::".
func listenOnBothFamilies(lc net.ListenConfig, address string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host != "" && !net.ParseIP(host).IsUnspecified() {
		return nil, errors.ErrUnsupported
	}
	control := lc.Control
	lc.Control = func(network, address string, raw syscall.RawConn) error {
		var failed error
		err := raw.Control(func(fd uintptr) {
			failed = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IPV6, syscall.IPV6_V6ONLY, 0)
		})
		return cmp.Or(err, failed, control(network, address, raw))
	}
	return lc.Listen(context.Background(), "tcp6", net.JoinHostPort("::", port))
}

// tcpInfo returns the state of a connection, or nil if it is closed.
func tcpInfo(conn net.Conn) (info *unix.TCPInfo) {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return nil
	}
	_ = raw.Control(func(fd uintptr) { // fails if the connection is closed
		if read, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info = read
		}
	})
	return info
}

// stalledFor returns the time since the last acknowledgement if a connection is retransmitting after a timeout, and 0 otherwise.
func stalledFor(conn net.Conn) time.Duration {
	if info := tcpInfo(conn); info != nil && info.Retransmits > 0 {
		return time.Duration(info.Last_ack_recv) * time.Millisecond
	}
	return 0
}

// losesPackets reports whether a connection is retransmitting a packet, or has received packets out of order.
func losesPackets(conn net.Conn) bool {
	info := tcpInfo(conn)
	return info != nil && (info.Retransmits > 0 || info.Rcv_ooopack > 0)
}

// receivedNothing reports whether the first byte of an open connection has yet to arrive.
func receivedNothing(conn net.Conn) bool {
	info := tcpInfo(conn)
	return info != nil && info.Bytes_received == 0
}
