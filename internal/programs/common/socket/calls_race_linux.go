//go:build race

package socket

import "syscall"

const supported = true

// The race detector needs the ordinary calls. They tell it which memory was used, and that a write comes before the peer's read.

func receive(fd uintptr, p []byte) (int, error) { return syscall.Read(int(fd), p) }

func send(fd uintptr, p []byte) (int, error) { return syscall.Write(int(fd), p) }
