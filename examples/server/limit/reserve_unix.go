//go:build unix

package limit

import (
	"math"
	"net"
	"syscall"
)

// descriptorOf returns the descriptor of a connection, and the present limit of the process.
func descriptorOf(conn net.Conn) (descriptor, limit int, known bool) {
	socket, ok := conn.(syscall.Conn)
	var allowed syscall.Rlimit
	if !ok || syscall.Getrlimit(syscall.RLIMIT_NOFILE, &allowed) != nil {
		return 0, 0, false
	}
	raw, err := socket.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { descriptor = int(fd) })
	}
	return descriptor, int(min(allowed.Cur, math.MaxInt32)), err == nil
}
