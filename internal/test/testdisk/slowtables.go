package testdisk

import (
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// SlowTables is a disk that writes each data file of an engine at a limited speed, and logs at once.
type SlowTables struct {
	vfs.FS
	BytesPerSec int
	// FastCompactions has only new data written slowly. Otherwise writers are slowed down sooner or later, and raft holds locks
	// meanwhile, for which simulated time would wait.
	FastCompactions bool
}

// flushes is the category of files with new data.
const flushes vfs.DiskWriteCategory = "pebble-memtable-flush"

// Create implements vfs.FS.
func (d SlowTables) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, c)
	if err != nil || !strings.HasSuffix(name, ".sst") || d.FastCompactions && c != flushes {
		return f, err
	}
	return slowTable{f, d.BytesPerSec}, nil
}

type slowTable struct {
	vfs.File
	bytesPerSec int
}

// Write implements vfs.File.
func (f slowTable) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / time.Duration(f.bytesPerSec))
	return f.File.Write(p)
}
