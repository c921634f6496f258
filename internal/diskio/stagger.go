package diskio

import "github.com/cespare/xxhash/v2"

const (
	// minStaggered is the smallest memtable size whose flush noticeably delays requests.
	minStaggered = 16 << 20
	// staggerShare limits the reduction: a memtable shrinks by at most 1/staggerShare of its size.
	staggerShare = 4
)

// Stagger returns a memtable size between 75% and 100% of size, chosen by a hash of the node's name. Replicas receive the same
// writes, so with equal memtables they would all flush at the same time, and every quorum would be slow.
func Stagger(size int64, node string) int64 {
	if size < minStaggered || node == "" {
		return size
	}
	const page = 4 << 10
	return size - int64(xxhash.Sum64String(node)%uint64(size/staggerShare/page))*page
}
