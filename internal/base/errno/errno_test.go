package errno

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"runtime"
	"syscall"
	"testing"
)

func TestIs(t *testing.T) {
	full := fmt.Errorf("flush: %w", &fs.PathError{Op: "write", Path: "f", Err: syscall.ENOSPC})
	if !Is(full, syscall.EDQUOT, syscall.ENOSPC) || Is(full, syscall.EIO) || Is(full) || Is(nil, syscall.ENOSPC) {
		t.Errorf("%v is not just ENOSPC", full)
	}
	// The code of Windows for a full disk says on Linux that a host is down.
	code := errors.Join(syscall.EIO, syscall.Errno(112))
	if !isOnWindows(code, syscall.ENOSPC) || Is(code, syscall.ENOSPC) != (runtime.GOOS == "windows") {
		t.Errorf("%v on %s", code, runtime.GOOS)
	}
}

func TestErrorsOfThisSystem(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if _, err := net.Listen("tcp", l.Addr().String()); !Is(err, syscall.EADDRINUSE) {
		t.Errorf("a port that is taken: %v", err)
	}
	// The port of a caller is taken, so no other test listens there.
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := net.Dial("tcp", conn.LocalAddr().String()); !Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a port without a server: %v", err)
	}
}
