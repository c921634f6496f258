package harness

import (
	"fmt"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestPeerWithASlowClockReadsOneState deletes a job once its lease has expired. The lease never exists without the job, also not
// for a peer by whose clock it still runs. The rounds meet the sweeper at different moments.
func TestPeerWithASlowClockReadsOneState(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPeerWithASlowClockReadsOneState) {
		return
	}
	const ttl = 1130 * time.Millisecond
	c := newTableRun(t).start(tableTopology{nodes: 3, shards: 4, peers: 1})
	ctx, member, peer := t.Context(), publicAPI(c.node(0)), publicAPI(c.node(3))
	for round := range 20 {
		lease, job := cache.K(fmt.Sprint("lease", round), ""), cache.K(fmt.Sprint("job", round), "")
		if _, err := member.MultiPut(ctx, []cache.Op{cache.PutOp(lease, nil, cache.TTL(ttl)), cache.PutOp(job, nil)}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(ttl)
		if _, err := member.MultiPut(ctx, []cache.Op{cache.DeleteOp(job)}); err != nil {
			t.Fatal(err)
		}
		c.Jump(3, -time.Second)
		var items []cache.Item
		read := func(tx *cache.Tx) (err error) {
			items, err = tx.MultiGet([]cache.Key{lease, job})
			return err
		}
		var err error
		if round%2 == 0 {
			err = peer.View(ctx, read)
		} else {
			_, err = peer.Update(ctx, read)
		}
		if err != nil || items[0].Exists() || items[1].Exists() {
			t.Errorf("round %d: got %v and the error %v, want neither the lease nor the job", round, items, err)
		}
		c.Jump(3, 0)
	}
}
