//go:build !linux

package loadgen

// bytesWritten returns 0: only Linux reports what was written to a block device.
func bytesWritten(string) int64 { return 0 }
