package placement

import (
	"cmp"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// firstSnapshotGrace is how long a new replica may wait for its snapshot before it counts as lagging. A node that receives many groups
// one after another always has such a replica, however fast it is.
const firstSnapshotGrace = 5 * time.Minute

// Lags measures how far replicas are behind. The zero value is ready for use.
type Lags struct {
	emptySince map[replicaID]time.Time // for each replica that has applied nothing yet, when it was first seen
}

type replicaID struct {
	group   base.GroupID
	replica uint64
}

// Observe returns the greatest lag of the replicas of each node that answers, in log entries.
func (l *Lags) Observe(o *Observation, now time.Time) map[string]uint64 {
	newest := map[base.GroupID]uint64{}
	for _, answer := range o.Answers {
		for _, s := range answer {
			newest[s.Group] = max(newest[s.Group], s.Applied)
		}
	}
	lags, emptySince := make(map[string]uint64, len(o.Answers)), map[replicaID]time.Time{}
	for node, answer := range o.Answers {
		lags[node] = 0
		for _, s := range answer {
			if id := (replicaID{s.Group, s.Replica}); s.Applied == 0 {
				if emptySince[id] = cmp.Or(l.emptySince[id], now); now.Sub(emptySince[id]) < firstSnapshotGrace {
					continue
				}
			}
			lags[node] = max(lags[node], newest[s.Group]-s.Applied)
		}
	}
	l.emptySince = emptySince
	return lags
}
