//go:build !race

package socket

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

const supported = true

// receive reads into p, which is not empty.
func receive(fd uintptr, p []byte) (int, error) { return call(unix.SYS_RECVFROM, fd, p, 0) }

// send writes from p, which is not empty.
func send(fd uintptr, p []byte) (int, error) { return call(unix.SYS_SENDTO, fd, p, unix.MSG_NOSIGNAL) }

// call never blocks, even if another user of the socket has made it blocking.
func call(number, fd uintptr, p []byte, flags uintptr) (int, error) {
	n, _, errno := unix.RawSyscall6(number, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)), flags|unix.MSG_DONTWAIT, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
