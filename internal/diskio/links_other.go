//go:build !unix

package diskio

import "io/fs"

// HasHardLinks reports whether a file is known to have several names.
func HasHardLinks(fs.FileInfo) bool { return false }
