package testdisk

import (
	"iter"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Files yields the files below a directory with their sizes. Those that are removed meanwhile are left out.
func Files(fs vfs.FS, dir string) iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		names, _ := fs.List(dir)
		for _, name := range names {
			path := fs.PathJoin(dir, name)
			info, err := fs.Stat(path)
			switch {
			case err != nil:
			case info.IsDir():
				for path, bytes := range Files(fs, path) {
					if !yield(path, bytes) {
						return
					}
				}
			case !yield(path, info.Size()):
				return
			}
		}
	}
}

// TreeBytes returns the size of all files below a directory.
func TreeBytes(fs vfs.FS, dir string) (sum int64) {
	for _, bytes := range Files(fs, dir) {
		sum += bytes
	}
	return sum
}
