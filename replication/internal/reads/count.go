package reads

import (
	"context"
	"iter"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
)

// progressKeys is how many keys are counted between two reports of progress: a few milliseconds of work.
const progressKeys = 1 << 14

// Count returns how many items Scan would yield. Other nodes count the shards that this node cannot read.
func (r *Reader) Count(ctx context.Context, rng base.Range, ro base.ReadOptions) (int64, error) {
	return r.CountWithout(ctx, 0, rng, ro)
}

// CountWithout is like Count, but skips the reserved keys in skipped unless the range explicitly selects them.
func (r *Reader) CountWithout(ctx context.Context, skipped base.Reserved, rng base.Range, ro base.ReadOptions) (total int64, _ error) {
	v, shards, rest, err := r.openScan(ctx, rng, ro)
	if err != nil {
		return 0, err
	}
	defer v.Close()
	for _, part := range skipped.Split(rng) {
		n, err := r.countIn(ctx, v, shards, base.Intersection(rest, part), ro)
		if err != nil {
			return 0, r.staleError(err, shards, ro)
		}
		total += n
		if ro.Limit > 0 && total >= int64(ro.Limit) {
			return int64(ro.Limit), nil
		}
	}
	return total, nil
}

// countIn counts the keys of a range on this node and on other nodes concurrently. Each side stops at ro.Limit.
func (r *Reader) countIn(ctx context.Context, v *View, shards []base.ShardID, rest base.Range, ro base.ReadOptions) (int64, error) {
	var here, elsewhere int64
	both, ctx := errgroup.WithContext(ctx)
	if remote := ro; len(v.Others) > 0 && !rest.Empty() {
		remote.Now = v.now
		both.Go(func() (err error) {
			elsewhere, err = r.Remote.Count(ctx, v.Others, rest, r.scanOptionsWithOwnWrites(ctx, v.Others, rest, remote))
			return err
		})
	}
	both.Go(func() (err error) {
		here, err = v.CountLocal(ctx, shards, rest, ro.Limit, func(int64) error { return nil })
		return err
	})
	err := both.Wait()
	return here + elsewhere, err
}

// CountLocal counts the keys of a range on those of the shards that are local, up to limit if that is positive. It calls
// progress regularly with the count so far, and stops if that fails.
func (v *View) CountLocal(ctx context.Context, shards []base.ShardID, r base.Range, limit int, progress func(int64) error) (n int64, _ error) {
	for i, id := range shards { // one at a time, because counting needs no merge
		if !v.IsLocal(id) {
			continue
		}
		for _, err := range v.Scan(ctx, shards[i:i+1], r, base.ReadOptions{KeysOnly: true, Limit: limit}) {
			if n++; err == nil && n%progressKeys == 0 {
				err = progress(n)
			}
			if err != nil {
				return 0, err
			}
			if n == int64(limit) {
				return n, nil
			}
		}
	}
	return n, nil
}

// withSurvivors completes the result of committedIn for a Distinct scan, which reads only the first stored key of each primary. A
// committed transaction may delete that very key, so for each primary with a deletion it adds the first key that remains.
func (v *View) withSurvivors(ctx context.Context, committed []base.Item, r base.Range, ro base.ReadOptions) ([]base.Item, error) {
	all, previous := slices.Clone(committed), ""
	for _, deleted := range committed {
		if deleted.Exists() || deleted.Key.Primary == previous {
			continue
		}
		previous = deleted.Key.Primary
		part := base.Primary(previous)
		if r.Start.Primary == previous {
			part.Start = r.Start
		}
		if r.End.Primary == previous {
			part.End = r.End
		}
		for it, err := range v.Scan(ctx, v.r.ShardsIn(part), part, base.ReadOptions{KeysOnly: ro.KeysOnly, Reverse: ro.Reverse, Limit: 1}) {
			if err != nil {
				return nil, err
			}
			all = append(all, it)
			break
		}
	}
	Sort(all, ro.Reverse)
	return all, nil
}

// firstOfEachPrimary yields only the first existing item of each primary. The extra items that it drops come from committed
// transactions, and from nodes of older releases that do not support Distinct scans.
func firstOfEachPrimary(items iter.Seq2[base.Item, error]) iter.Seq2[base.Item, error] {
	return func(yield func(base.Item, error) bool) {
		previous := ""
		for it, err := range items {
			if err == nil && (!it.Exists() || it.Key.Primary == previous) {
				continue
			}
			if previous = it.Key.Primary; !yield(it, err) {
				return
			}
		}
	}
}
