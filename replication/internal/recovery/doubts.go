package recovery

import (
	"context"
	"errors"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// doubts is what a recovery knows of the copies that comparisons have found to differ.
type doubts struct {
	shards []int // whose data are of such a copy
	// acrossGroups allows a substitute with other shards: its node has got more or less far with a regrouping.
	acrossGroups bool
	passedOver   bool // there is such a substitute, and it was not allowed
}

// leastDoubted returns the replica whose data are copied in the place of those of chosen, against which a comparison may have
// found something. The substitute reaches as far, with its own log or with that of best.
func (d *doubts) leastDoubted(replicas []*replica, best, chosen *replica) *replica {
	for _, r := range replicas {
		switch {
		case r.findings.Doubt(r.shards) >= chosen.findings.Doubt(chosen.shards) || !r.reaches(best):
		case !r.source.hasAll(chosen.shards): // its log could take older data from another source
		case d.acrossGroups || slices.Equal(r.shards, chosen.shards):
			chosen = r
		default:
			d.passedOver = true
		}
	}
	return chosen
}

// copied notes that the shards of a replica have its data now.
func (d *doubts) copied(r *replica) {
	replaced := func(id int) bool { return slices.Contains(r.shards, base.ShardID(id)) }
	d.shards = append(slices.DeleteFunc(d.shards, replaced), r.differing()...)
}

// avoidDoubted follows an attempt that has succeeded. It tries the substitutes that were passed over: their shards have to come through
// the logs of former groups, which may be gone. If that costs a write, the first attempt is repeated.
func (r *recovery) avoidDoubted(ctx context.Context, store *storage.Store) error {
	if len(r.doubts.shards) == 0 || !r.doubts.passedOver {
		return nil
	}
	first, doubted, reopened := r.report, len(r.doubts.shards), r.reopened
	r.doubts.acrossGroups = true
	switch err := r.attempt(ctx, store); {
	case err == nil && len(r.doubts.shards) < doubted && r.reopened == reopened && sameWrites(&first, &r.report):
		return nil
	case err != nil && !errors.Is(err, errContradiction) && !errors.Is(err, errLostShards):
		return err
	}
	r.doubts.acrossGroups = false
	return r.attempt(ctx, store)
}

// sameWrites reports whether two attempts have brought each shard equally far.
func sameWrites(a, b *base.RecoverReport) bool {
	sameEnd := func(x, y base.RecoveredShard) bool { return x.Entry == y.Entry && x.Clock == y.Clock }
	return slices.EqualFunc(a.Shards, b.Shards, sameEnd) && a.Undone == b.Undone && len(a.Torn) == len(b.Torn)
}

// reaches reports whether the data of the replica can be brought up to the last entry of best.
func (r *replica) reaches(best *replica) bool {
	if best.log != nil && continues(best.log, r.appliedIndex) {
		return r.appliedIndex <= best.last
	}
	return r.appliedIndex >= best.last || r.log != nil && r.last >= best.last && r.term >= best.term
}

// differing returns the shards of a replica that a comparison has found to differ.
func (r *replica) differing() []int {
	return numbers(slices.DeleteFunc(slices.Clone(r.shards), func(id base.ShardID) bool { return !r.findings.Differs(id) }))
}
