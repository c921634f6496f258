package testdisk

import "github.com/cockroachdb/pebble/v2/vfs"

// Sized is a disk that reports a capacity. It accepts all writes, also beyond that.
type Sized struct {
	vfs.FS
	Total uint64
	// Free returns the free space. If it is nil, the free space is what the files leave of Total.
	Free func() uint64
}

// Fixed returns a Sized.Free that never changes.
func Fixed(free uint64) func() uint64 { return func() uint64 { return free } }

// GetDiskUsage implements vfs.FS.
func (d Sized) GetDiskUsage(string) (vfs.DiskUsage, error) {
	var free uint64
	if d.Free != nil {
		free = d.Free()
	} else {
		free = d.Total - min(uint64(TreeBytes(d.FS, "/")), d.Total)
	}
	return vfs.DiskUsage{TotalBytes: d.Total, AvailBytes: free, UsedBytes: d.Total - min(free, d.Total)}, nil
}
