//go:build !unix

package archiver

// mountPoint returns "", which means unknown. On these systems the directory of a disconnected network share disappears, so the
// mount point is not needed to detect that.
func mountPoint(string) string { return "" }
