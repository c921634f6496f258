package storage

import (
	"fmt"
	"math"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
)

// replacements records which shards Import has replaced. The engine excises the shard's key range from its files, which also
// affects existing snapshots: they would show some or all of the new contents instead of the old. Such a snapshot therefore rejects
// reads of that shard.
type replacements struct {
	count atomic.Uint64
	// last holds, for each shard, the value of count after its latest replacement. The final two elements are for the catalog and
	// for NodeShard.
	last [base.MaxShards + 2]atomic.Uint64
}

// taken returns the current count, which a snapshot stores. It must be called before the snapshot is taken.
func (r *replacements) taken() uint64 { return r.count.Load() }

// begin marks a shard as being replaced. Calling end marks the replacement as finished. A snapshot taken before end is called is
// invalid for the shard.
func (r *replacements) begin(shard base.ShardID) (end func()) {
	last := &r.last[min(int(shard), len(r.last)-1)]
	last.Store(math.MaxUint64)
	return func() { last.Store(r.count.Add(1)) }
}

// check returns an error if a snapshot that stored the count taken is invalid for the shard. It is called after each read of the
// snapshot, so that it also detects a replacement during the read.
func (r *replacements) check(taken uint64, shard base.ShardID) error {
	if r.last[min(int(shard), len(r.last)-1)].Load() > taken {
		return fmt.Errorf("%w: shard %d was replaced after the snapshot was taken; take a new one", base.ErrUnavailable, shard)
	}
	return nil
}
