package harness

import (
	"cmp"
	"errors"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
)

// raftLog is where a node keeps its raft log, and raftEngine the files of it.
const (
	raftLog    = raftFiles + "log"
	raftEngine = raftLog + "/engine"
)

// truncateLog takes synced entries from the raft log of a node that has lost power: all of them,
// those since an older copy, the newest file, or the end of that. The cluster goes on, and the
// node has everything in the end, if need be after its disk was emptied.
func (d *directories) truncateLog() {
	victim := d.rng.IntN(3)
	older := d.copyOf(victim)
	eachAdvances(d.t, "writes that the log will lack", d.counters)
	d.Crash(d.rng, 50*d.rng.IntN(3), victim)
	disk := d.members[victim].disk
	ways := map[string]func(){
		"log lost":               func() { d.must(disk.RemoveAll(raftLog)) },
		"log put back":           func() { d.putLogBack(disk, older) },
		"newest log file lost":   func() { d.must(disk.Remove(d.newestLog(disk))) },
		"newest log file is cut": func() { d.shorten(disk, d.newestLog(disk)) },
	}
	names := []string{"log lost", "log put back", "newest log file lost", "newest log file is cut"}
	name := names[d.rng.IntN(len(names))]
	ways[name]()
	// Entries that only this node and one other had are on both others now.
	eachAdvances(d.t, "writes without the node", d.counters)
	err := d.open(d.ctx, victim)
	d.t.Logf("%s on node %d, which starts: %v", name, victim, err)
	if err != nil {
		if !errors.Is(err, base.ErrCorrupt) {
			d.t.Errorf("%s: the node does not start: %v", name, err)
		}
		d.empty(victim)
	}
}

func (d *directories) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// putLogBack replaces the raft log by that of an older copy of the disk.
func (d *directories) putLogBack(disk, older testdisk.CrashFS) {
	d.t.Helper()
	d.must(disk.RemoveAll(raftLog))
	if ok, err := vfs.Clone(older, disk, raftLog, raftLog, vfs.CloneSync); err != nil || !ok {
		d.t.Fatalf("copy of the raft log: %v, %v", ok, err)
	}
}

// newestLog returns the write-ahead log of the raft log that was written last.
func (d *directories) newestLog(disk testdisk.CrashFS) string {
	d.t.Helper()
	names, err := disk.List(raftEngine)
	d.must(err)
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".log") })
	if len(names) == 0 {
		d.t.Fatal("a raft log without a log file")
	}
	return path.Join(raftEngine, slices.MaxFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) }))
}

// shorten cuts a file at a random place.
func (d *directories) shorten(disk testdisk.CrashFS, name string) {
	d.t.Helper()
	f, err := disk.Open(name)
	d.must(err)
	content, err := io.ReadAll(f)
	d.must(errors.Join(err, f.Close()))
	f, err = disk.Create(name, vfs.WriteCategoryUnspecified)
	d.must(err)
	_, err = f.Write(content[:d.rng.IntN(len(content)+1)])
	d.must(errors.Join(err, f.Sync(), f.Close()))
}
