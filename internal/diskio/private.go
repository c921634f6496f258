package diskio

import (
	"io/fs"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// KeepPrivate closes dir to other users if they can enter root, which the operator or a volume has created. The files of an engine
// are readable by all. A root without access for others shows a deliberate choice, and so does a group that may write, as with the
// fsGroup of a pod.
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
