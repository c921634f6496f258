package placement

import (
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// A node that gets one copy after the other does not lag. It does if a copy is stuck, or a replica with data stays behind.
func TestLagOfANewNode(t *testing.T) {
	t.Parallel()
	const newest = 50_000
	var lags Lags
	now := time.Now()
	for i, step := range []struct {
		group         base.GroupID
		applied, want uint64
	}{{1, 0, 0}, {2, 0, 0}, {3, 0, 0}, {3, 0, 0}, {3, 0, newest}, {3, newest, 0}, {4, 1000, newest - 1000}} {
		now = now.Add(firstSnapshotGrace / 2)
		got := lags.Observe(&Observation{Answers: map[string][]replication.ReplicaStatus{
			"old": {{Group: step.group, Replica: 1, Applied: newest}},
			"new": {{Group: step.group, Replica: 2, Applied: step.applied}},
		}}, now)
		if len(got) != 2 || got["old"] != 0 || got["new"] != step.want {
			t.Errorf("step %d: %v, want %d on the new node", i, got, step.want)
		}
	}
}
