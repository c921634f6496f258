//go:build unix

package archiver

import (
	"path/filepath"
	"syscall"
)

// mountPoint returns the highest directory on the path to dir that is on the same device.
func mountPoint(dir string) string {
	for {
		parent := filepath.Dir(dir)
		var own, above syscall.Stat_t
		if parent == dir || syscall.Stat(dir, &own) == nil && syscall.Stat(parent, &above) == nil && own.Dev != above.Dev {
			return dir
		}
		dir = parent
	}
}
