//go:build !linux

package mux

import (
	"errors"
	"net"
	"syscall"
	"time"
)

// tune does nothing on systems without TCP_USER_TIMEOUT.
func tune(syscall.RawConn, time.Duration) error { return nil }

// listenOnBothFamilies fails: not every system has sockets for both IPv4 and IPv6.
func listenOnBothFamilies(net.ListenConfig, string) (net.Listener, error) {
	return nil, errors.ErrUnsupported
}

// stalledFor returns 0 on systems that do not report retransmissions.
func stalledFor(net.Conn) time.Duration { return 0 }

// losesPackets returns false on systems that do not report retransmissions.
func losesPackets(net.Conn) bool { return false }

// receivedNothing returns false on systems that do not report the bytes received on a connection.
func receivedNothing(net.Conn) bool { return false }
