package heapfloor

import (
	"testing"
	"testing/fstest"
)

func TestBytes(t *testing.T) {
	const groups, top, small = "proc/self/cgroup", "sys/fs/cgroup/", "536870912\n"
	type settings map[string]string // variables and files
	for _, c := range []struct {
		name  string
		given settings
		want  int
	}{
		{"not Linux", nil, floorBytes},
		{"GOGC", settings{"GOGC": "100"}, 0},
		{"GOMEMLIMIT", settings{"GOMEMLIMIT": "6GiB"}, 0},
		{"small machine", settings{"proc/meminfo": "MemTotal:        1000000 kB\nMemFree: 1 kB\n"}, 0},
		{"large machine", settings{"proc/meminfo": "MemTotal:        8000000 kB\nMemFree: 1 kB\n"}, floorBytes},
		{"small container", settings{groups: "0::/\n", top + "memory.max": small}, 0},
		{"large container", settings{groups: "0::/\n", top + "memory.max": "2147483648\n", top + "memory.high": "max\n"}, floorBytes},
		{"limit of a parent", settings{groups: "0::/a/b\n", top + "a/b/memory.max": "max\n", top + "a/memory.high": small}, 0},
		{"version 1", settings{groups: "5:cpu:/\n4:memory:/docker/1\n0::/\n", top + "memory/memory.limit_in_bytes": small}, 0},
		{"version 1, unlimited", settings{groups: "4:memory:/\n", top + "memory/memory.limit_in_bytes": "9223372036854771712\n"}, floorBytes},
	} {
		root := fstest.MapFS{}
		for name, text := range c.given {
			root[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := Bytes(func(name string) string { return c.given[name] }, root); got != c.want {
			t.Errorf("%s: %d bytes, want %d", c.name, got, c.want)
		}
	}
}

func TestPercent(t *testing.T) {
	for _, c := range []struct{ liveMiB, floorMiB, garbageMiB uint64 }{{16, 64, 80}, {256, 64, 128}, {1024, 64, 256}, {16, 0, 16}, {128, 0, 64}} {
		if got := c.liveMiB * uint64(percent(c.liveMiB<<20, c.floorMiB<<20)) / 100; got != c.garbageMiB {
			t.Errorf("%+v: %d MiB of garbage", c, got)
		}
	}
}
