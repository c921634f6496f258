package diskio

import (
	"io/fs"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// KeepPrivate removes other users' access to dir if they can enter root, the parent directory that the operator or a volume
// created. This is needed because the engine creates world-readable files. Two cases count as deliberate and are preserved: if
// others cannot enter root, nothing changes, and a group with write access to dir keeps its access, as for the fsGroup of a pod.
func KeepPrivate(fsys vfs.FS, root, dir string) error {
	if !OnDisk(fsys) {
		return nil
	}
	const othersEnter, groupWrites, others, group fs.FileMode = 0o001, 0o020, 0o007, 0o070
	outer, err := os.Stat(root)
	if err != nil || outer.Mode()&othersEnter == 0 {
		return err
	}
	inner, err := os.Stat(dir)
	if err != nil {
		return err
	}
	private := inner.Mode() &^ others
	if private&groupWrites == 0 {
		private &^= group
	}
	if private == inner.Mode() {
		return nil
	}
	return os.Chmod(dir, private)
}
