package diskio

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// MarkerPrefix starts the names of the engine's markers: empty files whose names identify its current manifest and format.
const MarkerPrefix = "marker."

// OrderMarkers returns a file system on which a marker never names a manifest that was lost in a crash. The engine creates a
// manifest, creates the marker that names it, removes the previous marker, and only then syncs the directory. After a power
// failure, a file system may keep any subset of these changes. So the returned file system syncs the directory before it creates
// or removes a marker.
func OrderMarkers(fsys vfs.FS) vfs.FS { return markerFS{fsys} }

type markerFS struct{ vfs.FS }

// syncNames syncs the directory of name if name is a marker.
func (m markerFS) syncNames(name string) error {
	if !strings.HasPrefix(m.PathBase(name), MarkerPrefix) {
		return nil
	}
	return SyncDir(m.FS, m.PathDir(name))
}

// Create implements vfs.FS.
func (m markerFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := m.syncNames(name); err != nil {
		return nil, err
	}
	return m.FS.Create(name, category)
}

// Remove implements vfs.FS.
func (m markerFS) Remove(name string) error {
	if err := m.syncNames(name); err != nil {
		return err
	}
	return m.FS.Remove(name)
}
