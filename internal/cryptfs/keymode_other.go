//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd)

package cryptfs

import "io/fs"

// exposed accepts every key file on this platform, where file modes do not show who can read a file.
func exposed(string, fs.FileInfo) string { return "" }
