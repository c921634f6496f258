package cluster

import (
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/testkit"
)

// The versions of one node are an hour ahead, and nothing is written. All nodes go by its time, which still comes closer to that of the clocks.
func TestVersionsAheadReachAllNodes(t *testing.T) {
	if testkit.Simulate(t, TestVersionsAheadReachAllNodes) {
		return
	}
	h := newHarness(t)
	h.grow(5, 3)
	h.nodes[2].host.ReachVersion(base.VersionAt(time.Now().Add(time.Hour)))
	time.Sleep(100 * time.Second)
	for i, n := range h.nodes {
		if off := n.host.ClockAhead() - (time.Hour - time.Second); off.Abs() > 100*time.Millisecond {
			t.Errorf("node %d is %v ahead", i, n.host.ClockAhead())
		}
	}
}
