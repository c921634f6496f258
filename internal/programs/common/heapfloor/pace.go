package heapfloor

import (
	"io/fs"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// largeHeapPercent is the garbage that a large heap may have, as a percentage of what is live.
	largeHeapPercent = 25
	// smallHeapBytes is the size up to which a heap may double, as it does by default.
	smallHeapBytes = 64 << 20
	// runtimeMinHeap is the heap that the runtime allows at 100 percent, however little is live.
	runtimeMinHeap = 4 << 20
)

// Start paces the garbage collector for the rest of the process, unless the operator has tuned it. root is the root of the file system.
func Start(getenv func(string) string, root fs.FS) {
	if !tuned(getenv) {
		pace(uint64(Bytes(getenv, root)), 100)
	}
}

// percent returns the value of GOGC for a heap.
func percent(live, floor uint64) int {
	live = max(live, runtimeMinHeap)
	return max(largeHeapPercent, int((floor+min(live, smallHeapBytes))*100/live))
}

// pace adjusts the percentage now, and again after each collection.
func pace(floor uint64, current int) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	// A change stops the world briefly, so small ones are skipped.
	if wanted := percent(live[0].Value.Uint64(), floor); max(wanted-current, current-wanted) > current/8 {
		current = wanted
		debug.SetGCPercent(current)
	}
	type garbage struct{ _ *int } // with a pointer, so that it shares its allocation with no other object
	runtime.AddCleanup(new(garbage), func(current int) { pace(floor, current) }, current)
}
