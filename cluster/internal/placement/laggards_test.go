package placement

import (
	"testing"

	"github.com/distributedcache/cache/replication"
)

// A leader does not hand over to a replica that is being copied, or that its node does not run. A silent node may be asked.
func TestWithoutLaggards(t *testing.T) {
	leader := replication.ReplicaStatus{Group: 7, Replica: 1, Leader: 1, LeaderNode: "self", Term: 2, Applied: 10 * catchUpEntries}
	for i, node := range []string{"self", "current", "behind", "stopped", "silent"} {
		leader.Voters = append(leader.Voters, replication.Member{Replica: uint64(i + 1), Node: node})
	}
	follower := func(replica, applied uint64) []replication.ReplicaStatus {
		return []replication.ReplicaStatus{{Group: 7, Replica: replica, Leader: 1, Term: 2, Applied: applied}}
	}
	answers := map[string][]replication.ReplicaStatus{"current": follower(2, leader.Applied-1), "behind": follower(3, 1), "stopped": nil}
	answers["self"] = follower(1, leader.Applied)
	leader.Applied *= 2 // while it waited for the silent one
	left := WithoutLaggards(leader, answers).Voters
	if len(left) != 3 || left[1].Node != "current" || left[2].Node != "silent" || len(WithoutLaggards(leader, nil).Voters) != 5 {
		t.Errorf("%+v", left)
	}
}
