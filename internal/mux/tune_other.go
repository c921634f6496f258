//go:build !linux

package mux

import (
	"syscall"
	"time"
)

// tune does nothing where there is no TCP_USER_TIMEOUT.
func tune(syscall.RawConn, time.Duration) error { return nil }
