//go:build !unix

package diskio

// OpenFilesLimit returns how many files the process may have open; 0 if that is unknown.
func OpenFilesLimit() int { return 0 }
