//go:build unix

package diskio

import (
	"math"
	"syscall"
)

// OpenFilesLimit returns how many files the process may have open; 0 if that is unknown.
func OpenFilesLimit() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32))
}
