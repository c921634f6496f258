package diskio

import (
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// orphans are the data files that an engine has made while it opens, and that no manifest can name yet. The engine removes such files only
// after a start that succeeds. So each start that fails on a full disk would keep the space that was freed for it.
type orphans struct {
	mu      sync.Mutex // protects names and adopted
	names   []string
	adopted bool // the engine has gone on to other files, such as its manifest
}

// note hears of each file that the engine opens on the disk to write it.
func (o *orphans) note(name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.adopted = o.adopted || !isTable(name); o.adopted {
		o.names = nil
	} else {
		o.names = append(o.names, name)
	}
}

// remove removes the files. The fence must be down, so that the engine cannot name them later.
func (o *orphans) remove(fsys vfs.FS) {
	o.mu.Lock()
	names := o.names
	o.names = nil
	o.mu.Unlock()
	for _, name := range names {
		_ = fsys.Remove(name) // a file that stays costs only space
	}
}
