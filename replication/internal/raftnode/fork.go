package raftnode

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/storage"
)

// forkedNote is the directory, in Config.NotesDir, that records forks. A replica has forked if the leader of its group
// contradicts entries that the replica has committed. Its node may then hold the only copy of acknowledged writes. So the node
// refuses to start again, whereas a merely corrupt replica would be deleted and replaced.
const forkedNote = "forked"

var errForked = fmt.Errorf("%w: this node has writes that the other nodes lack, for example because they were started from older disk snapshots. "+
	"Keep this directory so that cache.Recover can extract those writes, and start the node with an empty one", base.ErrCorrupt)

// onFork records a fork, and fences the node.
func (n *Node) onFork(group, replica, index uint64) {
	if n.forked.Swap(true) {
		return
	}
	n.calls.Go(func() {
		cause := fmt.Errorf("%w (group %d, entry %d)", errForked, GroupOf(group), index)
		n.writeNote(forkedNote, ReplicaID{Group: GroupOf(group), Replica: replica}, cause.Error())
		n.fence.Trip(cause)
	})
}

// CheckNotForked returns ErrCorrupt if a fork is recorded in the NotesDir of a Config.
func CheckNotForked(fsys storage.FS, notesDir string) error {
	names, err := fsys.List(fsys.PathJoin(notesDir, forkedNote))
	if len(slices.DeleteFunc(names, diskio.IsForeign)) > 0 {
		return errForked
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return diskio.Typed("read the records of the replicas", err)
}
