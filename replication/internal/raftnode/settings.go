package raftnode

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	_ "unsafe" // for go:linkname

	"github.com/distributedcache/cache/internal/base"
)

// CheckSettingsFiles returns an error that wraps base.ErrInvalid if the working
// directory has a file from which dragonboat takes its internal settings when
// the process starts. Nodes with different settings damage their data.
func CheckSettingsFiles() error {
	dir, err := os.Getwd()
	if err != nil {
		return nil //nolint:nilerr // without a working directory there are no files in it
	}
	for _, name := range []string{"dragonboat-soft-settings.json", "dragonboat-hard-settings.json"} {
		path := filepath.Join(dir, name)
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: %s would override internal replication settings; remove it or start the process in another directory", base.ErrInvalid, path)
		}
	}
	return nil
}

// Whenever a dragonboat replica has applied all its in-memory entries, it allocates a slice for the next 512. A group that handles
// one entry at a time thus clears 40 KB per entry, which is a fifth of the CPU time of a replicated put. The size can only be
// configured by a file in the working directory, so it is set here through go:linkname, before dragonboat runs. The slice still
// grows if there are more entries.
const (
	entrySlice     = 32
	freeEntrySlice = 8 // remaining capacity at which a new slice is allocated; must be less than entrySlice
)

//go:linkname raftEntrySlice github.com/lni/dragonboat/v4/internal/raft.entrySliceSize
var raftEntrySlice uint64

//go:linkname raftFreeEntrySlice github.com/lni/dragonboat/v4/internal/raft.minEntrySliceSize
var raftFreeEntrySlice uint64

// defaultEntrySlice is dragonboat's default slice size. It is 0 if the linked version of dragonboat lacks the variable, which a test reports.
var defaultEntrySlice = setEntrySlice()

func setEntrySlice() (was uint64) {
	was, raftEntrySlice, raftFreeEntrySlice = raftEntrySlice, entrySlice, freeEntrySlice
	return was
}
