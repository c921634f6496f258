// Package heapfloor makes garbage collection less frequent while the heap is small, and more frequent once it is large.
//
// Go collects whenever the heap has doubled. A busy server with little live data then collects many times a second, and one
// with large caches needs twice their memory. Those caches have few pointers, so collecting more often costs little.
package heapfloor

import (
	"io/fs"

	"github.com/distributedcache/cache/internal/base/memorylimit"
)

const (
	floorBytes = 64 << 20
	// minMemory is what a node with default options should have. With less, memory matters more than speed.
	minMemory = 2 << 30
)

// Bytes returns how much garbage may build up beyond the usual amount. It is 0 if the operator has tuned the garbage collector, or
// if the machine or container is small. root is the root of the file system.
func Bytes(getenv func(string) string, root fs.FS) int {
	if tuned(getenv) || memorylimit.Bytes(root) < minMemory {
		return 0
	}
	return floorBytes
}

func tuned(getenv func(string) string) bool {
	return getenv("GOGC") != "" || getenv("GOMEMLIMIT") != ""
}
