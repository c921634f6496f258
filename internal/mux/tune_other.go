//go:build !linux

package mux

import (
	"errors"
	"net"
	"syscall"
	"time"
)

// tune does nothing where there is no TCP_USER_TIMEOUT.
func tune(syscall.RawConn, time.Duration) error { return nil }

// listenOnBothFamilies fails: not every system has sockets for both IPv4 and IPv6.
func listenOnBothFamilies(net.ListenConfig, string) (net.Listener, error) {
	return nil, errors.ErrUnsupported
}

// stalledFor returns 0 where the system does not tell of retransmissions.
func stalledFor(net.Conn) time.Duration { return 0 }

// losesPackets returns false where the system does not tell of retransmissions.
func losesPackets(net.Conn) bool { return false }

// receivedNothing returns false where the system does not count the bytes of a connection.
func receivedNothing(net.Conn) bool { return false }
