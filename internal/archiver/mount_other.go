//go:build !unix

package archiver

// mountPoint returns "". On these systems, a disconnected share leaves no directory behind.
func mountPoint(string) string { return "" }
