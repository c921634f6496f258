//go:build unix

package server

import (
	"math"
	"net"
	"syscall"
)

// descriptorLimit returns how many file descriptors the process may have at present; 0 if that is unknown.
func descriptorLimit() int {
	var allowed syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &allowed) != nil {
		return 0
	}
	return int(min(allowed.Cur, math.MaxInt32))
}

// descriptorOf returns the descriptor of a connection, and the present limit of the process.
func descriptorOf(conn net.Conn) (descriptor, limit int, known bool) {
	socket, ok := conn.(syscall.Conn)
	limit = descriptorLimit()
	if !ok || limit == 0 {
		return 0, 0, false
	}
	raw, err := socket.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { descriptor = int(fd) })
	}
	return descriptor, limit, err == nil
}
