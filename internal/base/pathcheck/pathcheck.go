// Package pathcheck has the checks of file paths that the preflights of the library and the server share. A preflight tests whether a
// node could start. The checks block if the disk hangs.
package pathcheck

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/distributedcache/cache/internal/base/errno"
)

// IsPipe reports whether path is a named pipe, which may deliver its contents only once. A preflight must not read it, because the real
// start needs the contents.
func IsPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&fs.ModeNamedPipe != 0
}

// Directory returns an error if a file is in the way of a directory, which need not exist.
func Directory(path string) error {
	info, err := os.Stat(path)
	isFile := err == nil && !info.IsDir()
	if isFile || errno.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("%s is not a directory", path)
	}
	return nil
}
