package diskio

import (
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// orphans tracks the tables that an engine has created while opening, and that no manifest refers to yet. The engine removes
// such files only after a successful start. Without this cleanup, each start that fails on a full disk would use up the space that
// was freed for it.
type orphans struct {
	mu      sync.Mutex // protects names and adopted
	names   []string
	adopted bool // the engine has since opened another kind of file, so its manifest may refer to the tables
}

// note is called for each file that the engine opens for writing on the disk.
func (o *orphans) note(name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.adopted = o.adopted || !isTable(name); o.adopted {
		o.names = nil
	} else {
		o.names = append(o.names, name)
	}
}

// remove removes the tables. The fence must have tripped, so that the engine cannot add them to its manifest later.
func (o *orphans) remove(fsys vfs.FS) {
	o.mu.Lock()
	names := o.names
	o.names = nil
	o.mu.Unlock()
	for _, name := range names {
		_ = fsys.Remove(name) // a leftover file only wastes space
	}
}
