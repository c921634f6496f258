//go:build !unix

package diskio

import "io/fs"

// hasHardLinks reports whether a file is known to have several names.
func hasHardLinks(fs.FileInfo) bool { return false }
