package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/test/testdisk"
)

// usage is what the process holds while no client calls, without what guests have left and data files take.
type usage struct{ goroutines, objects int }

const (
	// objectsOfAGuest is what a node that has left may leave in the process: its record in the catalog, its address, the raft engine's
	// circuit breakers for it, and on the disks, which are in memory, a mark for each replica that moved. 58 guests left 260 each.
	objectsOfAGuest = 300
	// objectsOfAFile is what an open data file takes. The raft log has one for each replica that was removed, until it has 500,
	// which takes longer than most lives.
	objectsOfAFile = 60
	// mostFiles is how many data files a node may have.
	mostFiles = 600
	// comparedChapters is the fewest chapters that can show whether the usage grows.
	comparedChapters = 6
)

// dataFiles returns how many data files the nodes have together.
func (l *life) dataFiles() (all int) {
	for i := range l.in {
		files := 0
		for path := range testdisk.Files(l.c.members[i].disk, "/data") {
			if filepath.Ext(path) == ".sst" {
				files++
			}
		}
		if all += files; files > mostFiles {
			l.t.Errorf("node %d has %d data files", i, files)
		}
	}
	return all
}

// noteUsage waits until idle connections and remembered requests are gone, and notes the usage. A profile of the heap goes to the
// artifacts of the test: "go tool pprof -sample_index inuse_objects -base" with two profiles shows the allocations that have grown.
func (l *life) noteUsage() {
	time.Sleep(15 * time.Minute)
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	guests, files := l.done[guestStep], l.dataFiles()
	now := usage{runtime.NumGoroutine(), int(stats.HeapObjects) - guests*objectsOfAGuest - files*objectsOfAFile}
	l.usage = append(l.usage, now)
	l.t.Logf("%d goroutines, %d objects with %d MiB; %d without %d guests and %d files", now.goroutines, stats.HeapObjects, stats.HeapAlloc>>20, now.objects, guests, files)
	file, err := os.Create(filepath.Join(l.t.ArtifactDir(), fmt.Sprintf("heap-%d.pprof", len(l.usage))))
	if err != nil {
		l.t.Fatal(err)
	}
	defer file.Close()
	if err := pprof.WriteHeapProfile(file); err != nil {
		l.t.Error(err)
	}
}

// mustNotHaveGrown fails if every usage of the second half of the life is a tenth above all of the first. The usage rises and falls
// with memtables and raft groups, but a leak never falls back.
func (l *life) mustNotHaveGrown() {
	var most usage
	half := len(l.usage) / 2
	for _, u := range l.usage[:half] {
		most = usage{max(most.goroutines, u.goroutines), max(most.objects, u.objects)}
	}
	if !slices.ContainsFunc(l.usage[half:], func(u usage) bool { return u.goroutines <= most.goroutines*11/10 && u.objects <= most.objects*11/10 }) {
		l.t.Errorf("the usage grows from chapter to chapter: %+v", l.usage)
	}
}
