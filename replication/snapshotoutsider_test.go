package replication

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// A node that leaders reach and that does not pause goes on showing writes, on which writes to other groups may rest. Without
// that node the same snapshot succeeds.
func TestSnapshotBesideANodeThatDoesNotPause(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSnapshotBesideANodeThatDoesNotPause) {
		return
	}
	c := newCluster(t, 3)
	c.found(func(id base.ShardID) []int {
		if id == 0 {
			return onAll(id)
		}
		return []int{0}
	})
	ctx, h := testkit.Context(t), c.hostOf(0)
	write := base.Write{Key: keyOn(h, 0, 0)}
	mustWrite(t, ctx, h, write)
	outsider := 2
	if leader, _ := (replicas{h}).Leader(0); leader == c.peers[outsider].Node {
		outsider = 1
	}
	var writers sync.WaitGroup
	defer writers.Wait()
	duringThePause := func(q *transport.Request) {
		if q.Kind == transport.SnapshotResume {
			writers.Go(func() { _, _ = h.Write(ctx, new(write), base.RequestID{}) })
			time.Sleep(150 * time.Millisecond)
		}
	}
	c.nodes[0].remote.asking.Store(&duringThePause)
	nodes := []string{c.peers[0].Node, c.peers[3-outsider].Node}
	made, err := h.Snapshot(ctx, nodes)
	if err == nil {
		made.Close()
	}
	if !errors.Is(err, base.ErrUnavailable) || !strings.Contains(err.Error(), c.peers[outsider].Node) {
		t.Errorf("beside the node: %v", err)
	}
	c.net.Isolate(c.peers[outsider].Address)
	time.Sleep(5 * time.Second) // gossip needs as long to give a node up
	if made, err = h.Snapshot(ctx, nodes); err != nil {
		t.Fatalf("without the node: %v", err)
	}
	made.Close()
}

// The last entry that a node has heard of before it died is one of raft's own, which no state machine sees: that of an election.
func TestSnapshotOfQuietGroupsBesideADeadNode(t *testing.T) {
	if testkit.Simulate(t, TestSnapshotOfQuietGroupsBesideADeadNode) {
		return
	}
	c := newCluster(t, 3)
	c.startAll()
	c.stop(2)
	time.Sleep(5 * time.Second)
	made, err := c.hostOf(0).Snapshot(testkit.Context(t), []string{c.peers[0].Node, c.peers[1].Node})
	if err != nil {
		t.Fatal(err)
	}
	made.Close()
}
