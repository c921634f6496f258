package recovery

import (
	"context"
	"errors"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// doubts tracks the use of doubted data in a recovery. The data of a replica is doubted if an online comparison has found that it
// differs from other replicas. The recovery prefers a substitute: another replica that can be brought equally far.
type doubts struct {
	shards []int // the shards that were copied from doubted data
	// acrossGroups allows a substitute with a different set of shards, because its node is at another stage of a regrouping.
	acrossGroups bool
	passedOver   bool // such a substitute exists, but acrossGroups was false
}

// leastDoubted returns the replica whose data should be copied: chosen, or a less doubted substitute. A substitute must reach the
// last entry of best, with its own log or with the log of best.
func (d *doubts) leastDoubted(replicas []*replica, best, chosen *replica) *replica {
	for _, r := range replicas {
		switch {
		case r.findings.Doubt(r.shards) >= chosen.findings.Doubt(chosen.shards) || !r.reaches(best):
		case !r.source.hasAll(chosen.shards): // replaying its log could take older data from another source
		case d.acrossGroups || slices.Equal(r.shards, chosen.shards):
			chosen = r
		default:
			d.passedOver = true
		}
	}
	return chosen
}

// noteCopied records that the shards of r were copied from r, and whether their data is doubted.
func (d *doubts) noteCopied(r *replica) {
	replaced := func(id int) bool { return slices.Contains(r.shards, base.ShardID(id)) }
	d.shards = append(slices.DeleteFunc(d.shards, replaced), r.differing()...)
}

// avoidDoubted runs after a successful attempt that used doubted data. It makes another attempt with the substitutes that were
// passed over. Their shards must be brought forward through the logs of former groups, which may be gone. If the new attempt
// loses a write, or does not reduce the doubted shards, the first attempt is repeated.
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

// differing returns the shards of a replica that a comparison has found to differ from other replicas.
func (r *replica) differing() []int {
	return shardNumbers(slices.DeleteFunc(slices.Clone(r.shards), func(id base.ShardID) bool { return !r.findings.Differs(id) }))
}
