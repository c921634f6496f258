package replication

import (
	"errors"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// A leader whose disk fills twice in one term sends writes on to the next leader both times.
func TestFullLeaderHasAGraceEachTime(t *testing.T) {
	if testkit.Simulate(t, TestFullLeaderHasAGraceEachTime) {
		return
	}
	c := onThree(t, 3)
	var leader *Host
	testkit.Eventually(t, time.Minute, "a leader", func() bool {
		for i := range 3 {
			if _, leads := c.hostOf(i).raft.groupOf(0).LeaderTerm(); leads {
				leader = c.hostOf(i)
			}
		}
		return leader != nil
	})
	g := leader.raft.groupOf(0)
	for round := range 2 {
		if _, redirected := errors.AsType[*NotLeaderError](g.refuseForwarded(base.ErrNoSpace)); !redirected {
			t.Errorf("round %d: the first write is refused", round)
		}
		time.Sleep(fullLeaderGrace)
		if err := g.refuseForwarded(base.ErrNoSpace); !errors.Is(err, base.ErrNoSpace) {
			t.Errorf("round %d, after the grace: %v", round, err)
		}
		leader.SetFullNodes(t.Context(), nil)
	}
}
