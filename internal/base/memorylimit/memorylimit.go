// Package memorylimit finds out how much memory the process may use.
package memorylimit

import (
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Bytes returns how many bytes the machine and its control groups allow the process, or the largest value if that is unknown. root is the
// root of the file system.
func Bytes(root fs.FS) uint64 { return min(machineMemory(root), cgroupLimit(root)) }

// The range of BlockCacheBytes.
const (
	MinBlockCacheBytes = 128 << 20
	maxBlockCacheBytes = 512 << 20
)

// BlockCacheBytes returns the default size of the block cache under a limit: a sixteenth of it, within a range.
func BlockCacheBytes(limit uint64) int64 {
	if limit == math.MaxUint64 {
		return MinBlockCacheBytes
	}
	return int64(min(max(limit/16, MinBlockCacheBytes), maxBlockCacheBytes))
}

// machineMemory returns the size of the RAM, or the largest value if it is unknown.
func machineMemory(root fs.FS) uint64 {
	var kib uint64
	if _, err := fmt.Sscanf(read(root, "proc/meminfo"), "MemTotal: %d kB", &kib); err != nil {
		return math.MaxUint64
	}
	return kib << 10
}

// cgroupLimit returns the lowest memory limit of the process's control groups, of version 1 or 2.
func cgroupLimit(root fs.FS) uint64 {
	limit := uint64(math.MaxUint64)
	for line := range strings.SplitSeq(read(root, "proc/self/cgroup"), "\n") {
		fields := strings.SplitN(line, ":", 3) // ID, controllers, group
		switch {
		case len(fields) < 3:
		case fields[1] == "":
			limit = min(limit, lowest(root, "sys/fs/cgroup", fields[2], "memory.max"), lowest(root, "sys/fs/cgroup", fields[2], "memory.high"))
		case slices.Contains(strings.Split(fields[1], ","), "memory"):
			limit = min(limit, lowest(root, "sys/fs/cgroup/memory", fields[2], "memory.limit_in_bytes"))
		}
	}
	return limit
}

// lowest returns the lowest number in a file of a group and its ancestors. A container may have its own group mounted as the top.
func lowest(root fs.FS, mount, group, file string) uint64 {
	limit := uint64(math.MaxUint64)
	for group = path.Join("/", group); ; group = path.Dir(group) {
		if n, err := strconv.ParseUint(read(root, path.Join(mount, group, file)), 10, 64); err == nil {
			limit = min(limit, n)
		}
		if group == "/" {
			return limit
		}
	}
}

func read(root fs.FS, name string) string {
	text, _ := fs.ReadFile(root, name) // a missing file sets no limit
	return strings.TrimSpace(string(text))
}
