package archiver

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// Rewind changes the plan to start at a base from which every version between from and the target can be reached. If from is 0, it
// selects the earliest restorable version. It returns the version at which the period starts, and must be called before anything is
// read.
func (r *Restore) Rewind(ctx context.Context, from base.Version) (base.Version, error) {
	l, to := r.plan.lineage, r.plan.to
	intervals := l.Describe().Intervals
	if from == 0 && len(intervals) > 0 {
		from = intervals[0].From
	}
	start, err := l.plan(from)
	if err != nil {
		return 0, err
	}
	if start.base.Name == r.plan.base.Name {
		return start.to, nil
	}
	extended := &plan{lineage: l, base: start.base, to: to}
	err = extended.chain()
	if errors.Is(err, base.ErrInvalid) {
		return 0, fmt.Errorf("%w: the archive has a gap between %s and %s; select a period on one side of it: %s",
			base.ErrInvalid, formatPoint(from), formatPoint(to), l.describeNearest(extended.reached()+1))
	}
	if err != nil {
		return 0, err
	}
	r.plan = extended
	if r.Manifest, err = r.reader.Manifest(ctx, extended.base); err != nil {
		return 0, r.explain(ctx, err)
	}
	return start.to, r.reader.checkOneHistory(ctx, l, extended.base.From, to)
}

// reached returns the version at which the planned segments end.
func (p *plan) reached() base.Version {
	if len(p.segments) == 0 {
		return p.base.From
	}
	return p.segments[len(p.segments)-1].To
}

// Records calls fn for each record of one shard in the base, as storage.ReadRecords does. It downloads only the parts that hold that
// shard. Prepared transactions are left out, because Changes yields those that committed.
func (r *Restore) Records(ctx context.Context, shard base.ShardID, fn func(base.Key, storage.Record) error) error {
	var offset int64
	for _, s := range r.Manifest.Streams[:shard] {
		offset += s.Bytes
	}
	stream := r.Manifest.Streams[shard]
	section := baseSection{
		streams:   []Stream{stream},
		firstPart: int(offset / objectBytes),
		endPart:   int((offset + stream.Bytes + objectBytes - 1) / objectBytes),
		skip:      offset % objectBytes,
	}
	return r.explain(ctx, r.reader.section(ctx, r.plan.base, section, func(_ base.ShardID, from io.Reader) (storage.StreamInfo, error) {
		return storage.ReadRecords(ctx, from, fn)
	}))
}
