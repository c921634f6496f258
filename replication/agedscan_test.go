package replication

import (
	"fmt"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// On every replica, a scan past finished jobs and a busy counter costs about as much as its live keys.
func TestScanOfAnAgedPrimaryOnReplicas(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestScanOfAnAgedPrimaryOnReplicas) {
		return
	}
	c, ctx := newCluster(t, 3), short(t)
	c.startAll()
	for round := range 100 {
		for _, kind := range []base.WriteKind{base.WritePut, base.WriteDelete} {
			writes := []base.Write{{Key: base.K("queue", "count")}, {Key: base.K("queue", "total")}}
			for i := range 20 {
				writes = append(writes, base.Write{Kind: kind, Key: base.K("queue", fmt.Sprint("job/", round, "/", i))})
			}
			if _, err := c.hostOf(0).MultiWrite(ctx, writes, base.RequestID{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	for i, n := range c.nodes {
		var steps int64
		for range 2 { // the first scan finds the deleted keys
			before, items := n.store.ScanSteps(), 0
			for _, err := range n.host.Scan(ctx, base.Primary("queue"), base.ReadOptions{}) {
				if items++; err != nil {
					t.Fatal(err)
				}
			}
			if steps = n.store.ScanSteps() - before; items != 2 {
				t.Fatalf("node %d: %d items, want 2", i, items)
			}
		}
		if steps > 5*2 {
			t.Errorf("node %d: a scan of 2 keys took %d steps", i, steps)
		}
	}
}
