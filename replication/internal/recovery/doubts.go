package recovery

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// leastDoubted returns the replica whose data are copied in the place of those of chosen, against which a comparison may have
// found something. The substitute has the same shards, and reaches as far, with its own log or with that of best.
func leastDoubted(replicas []*replica, best, chosen *replica) *replica {
	for _, r := range replicas {
		if r.findings.Doubt(r.shards) < chosen.findings.Doubt(chosen.shards) && slices.Equal(r.shards, chosen.shards) && r.reaches(best) {
			chosen = r
		}
	}
	return chosen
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
