package diskio

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
)

// CopySuffix is appended to the name of an essential small file, such as IDENTITY, to name its second copy.
const CopySuffix = ".copy"

// FileWithCopy is the result of reading a small file that is stored twice: under its own name, and as a copy with CopySuffix.
type FileWithCopy struct {
	Data  []byte // the contents of the file, or of the copy if the file is corrupt or missing
	Copy  []byte // the contents of the copy; nil if it is corrupt or missing
	Fault error  // why Data had to be taken from the copy; nil if it comes from the file
}

// Same reports whether the file and its copy are both intact and have the same contents.
func (t FileWithCopy) Same() bool {
	return t.Fault == nil && t.Copy != nil && bytes.Equal(t.Data, t.Copy)
}

// ReadWithCopy reads at most limit bytes each of a file and of its copy. check must return an error for corrupt contents. The copy
// is used if the file is missing or corrupt, or if the file is empty and the copy is not. It is never used if check returns
// base.ErrInvalid for the file, as for one written by a newer version.
//
// If neither can be used, the error is normally that of the file, and wraps fs.ErrNotExist if the file is missing. A lack of file
// descriptors or memory is returned unchanged, because it says nothing about either file.
func ReadWithCopy(fsys vfs.FS, path string, limit int64, check func([]byte) error) (FileWithCopy, error) {
	read := func(path string) ([]byte, error) {
		data, err := ReadFile(fsys, path, limit)
		if err == nil {
			err = check(data)
		}
		return data, err
	}
	data, fault := read(path)
	copyData, err := read(path + CopySuffix)
	if err != nil {
		copyData = nil
	} else if copyData == nil {
		copyData = []byte{}
	}
	if fault == nil && len(data) == 0 && len(copyData) > 0 { // ReplaceWithCopy cannot cause this state
		fault = fmt.Errorf("%w: %s is empty", base.ErrCorrupt, fsys.PathBase(path))
	}
	switch {
	case fault == nil:
		return FileWithCopy{Data: data, Copy: copyData}, nil
	case IsExhausted(fault):
		return FileWithCopy{}, fault
	case IsExhausted(err), IsUnreadable(err) && !IsUnreadable(fault) && !errors.Is(fault, base.ErrInvalid): // the copy may be intact
		return FileWithCopy{}, err
	case errors.Is(fault, base.ErrCorrupt) && errors.Is(err, base.ErrCorrupt):
		return FileWithCopy{}, fmt.Errorf("%w; its copy is also corrupt: restore a backup or, in a cluster, restart the node with an empty directory", fault)
	case copyData == nil || errors.Is(fault, base.ErrInvalid):
		return FileWithCopy{}, fault
	}
	return FileWithCopy{Data: copyData, Copy: copyData, Fault: fault}, nil
}

// ReplaceWithCopy replaces a file and its copy. It writes the copy first, so if a crash or a full disk interrupts it between the
// two, the file still has its old contents.
func ReplaceWithCopy(fsys vfs.FS, path string, data []byte) error {
	if err := ReplaceFile(fsys, path+CopySuffix, data); err != nil {
		return err
	}
	return ReplaceFile(fsys, path, data)
}
