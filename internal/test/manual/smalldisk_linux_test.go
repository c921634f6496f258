package manual

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// smallDisk gives node2 a file system of its own, which a disaster can fill. Without the right to mount one the
// disk does not get full.
func smallDisk(dir string) (unmount func(), err error) {
	path := filepath.Join(dir, "node2")
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	err = syscall.Mount("tmpfs", path, "tmpfs", 0, "size=768m,mode=0700")
	if errors.Is(err, syscall.EPERM) {
		fmt.Println("LEFT OUT: the full disk, as only root can mount a small one")
		return func() {}, nil
	}
	return func() { _ = syscall.Unmount(path, syscall.MNT_DETACH) }, err
}
