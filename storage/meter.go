package storage

import (
	"cmp"
	"context"

	"github.com/distributedcache/cache/internal/base"
)

// putMeter is a callback that receives the combined size of a written record's key and value.
type putMeter = func(shard base.ShardID, primary string, bytes int)

// MeterPuts registers fn to be called for each record that is put into a batch from now on. The call happens after the batch was
// applied, so new snapshots include the record. fn must not block. A nil fn removes the callback.
func (s *Store) MeterPuts(fn func(shard base.ShardID, primary string, bytes int)) {
	if fn == nil {
		s.meter.Store(nil)
	} else {
		s.meter.Store(&fn)
	}
}

// meteredPut is a record that is reported to the putMeter when its batch is applied.
type meteredPut struct {
	shard   base.ShardID
	primary string
	bytes   int
}

func (b *Batch) reportPuts() {
	if meter := b.s.meter.Load(); meter != nil {
		for _, put := range b.metered {
			(*meter)(put.shard, put.primary, put.bytes)
		}
	}
}

// PageSizes is Scanner.Page that also appends the length of each item's value to sizes, even with KeysOnly.
func (sn *Snapshot) PageSizes(ctx context.Context, dst []base.Item, sizes []int, req PageRequest) (_ []base.Item, _ []int, more bool, err error) {
	sc := Scanner{sn: sn, sizes: &sizes}
	dst, more, err = sc.Page(ctx, dst, req)
	return dst, sizes, more, cmp.Or(err, sc.Close())
}
