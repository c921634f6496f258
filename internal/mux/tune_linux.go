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

// tune sets how long the data of a socket may stay unacknowledged; 0 leaves that to
// the system. Accepted sockets inherit the setting of the listener.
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

// listenOnBothFamilies listens on all addresses of IPv4 and IPv6, and fails unless address stands for all. On a machine without
// 127.0.0.1, package net would listen on IPv4 alone, also for "::".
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

// stalledFor returns the age of the last acknowledgement on a connection whose retransmission timer has run out; 0 for any other.
func stalledFor(conn net.Conn) (age time.Duration) {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) { // fails if the connection is closed
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil && info.Retransmits > 0 {
			age = time.Duration(info.Last_ack_recv) * time.Millisecond
		}
	})
	return age
}
