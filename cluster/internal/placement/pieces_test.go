package placement

import (
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalogtest"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/shard"
)

// TestDivideFirst: shards are divided before a copy of much data begins, and only if that is possible now.
func TestDivideFirst(t *testing.T) {
	t.Parallel()
	const shards = 12
	group := func(change func(*shard.GroupPlacement)) shard.GroupPlacement {
		g := shard.GroupPlacement{ID: base.FirstGroup, Factor: 3, Shards: shards, Leader: "n0", Replicas: []shard.Replica{
			{ID: 1, Node: "n0", Member: true, Voter: true}, {ID: 2, Node: "n1", Member: true, Voter: true},
		}}
		change(&g)
		return g
	}
	state, _ := catalogtest.FoundedOn(t, 3, shards, 3, func(nodes []string) map[base.GroupID][]string {
		return map[base.GroupID][]string{base.FirstGroup: nodes, base.CatalogGroup: nodes}
	})
	for _, test := range []struct {
		name   string
		bytes  int64 // of a shard
		node   shard.NodeState
		change func(*shard.GroupPlacement)
		pieces int
		copies bool // one begins now
	}{
		{"little data", 40 << 20, shard.NodeActive, func(*shard.GroupPlacement) {}, 0, true},
		{"much data", 80 << 20, shard.NodeActive, func(*shard.GroupPlacement) {}, 4, false},
		{"pieces grow rather than multiply", 600 << 20, shard.NodeActive, func(*shard.GroupPlacement) {}, 8, false},
		{"pieces stay below 1 GiB", 700 << 20, shard.NodeActive, func(*shard.GroupPlacement) {}, shards, false},
		{"more than the shards can be divided for", 10 << 30, shard.NodeActive, func(*shard.GroupPlacement) {}, shards, false},
		{"another copy is being made", 80 << 20, shard.NodeActive, func(g *shard.GroupPlacement) { g.Replicas[1].Behind = true }, 0, true},
		{"a node is silent", 80 << 20, shard.NodeSuspect, func(*shard.GroupPlacement) {}, 0, true},
		{"a single shard", 10 << 30, shard.NodeActive, func(g *shard.GroupPlacement) { g.Shards = 1 }, 0, true},
	} {
		o := &Observation{State: state, Answers: map[string][]replication.ReplicaStatus{}, ShardBytes: test.bytes}
		p := Plan{Groups: []shard.GroupPlacement{group(test.change)}, Nodes: []shard.Node{{ID: "n0"}, {ID: "n1"}, {ID: "n2"}, {ID: "n3", State: test.node}}}
		p.Steps = []shard.Step{{Kind: shard.AllocateReplica, Group: base.FirstGroup, Node: "n2"}}
		p.Target = [][]string{{"n0", "n1", "n2"}}
		o.markLarge(&p)
		o.divideFirst(&p)
		if p.Pieces != test.pieces || (len(p.Steps) == 1) != test.copies {
			t.Errorf("%s: %d pieces, %d steps", test.name, p.Pieces, len(p.Steps))
		}
	}
}

// TestMergeAfterCopies: groups that were divided for copies are merged soon after these are made, others after an hour.
func TestMergeAfterCopies(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		after     time.Duration
		forCopies bool
		short     bool
		want      bool
	}{
		{MergeDelay, false, false, true}, {MergeDelay - 1, false, false, false},
		{pieceMergeDelay, true, false, true}, {pieceMergeDelay - 1, true, false, false}, {pieceMergeDelay, true, true, false},
	} {
		if got := (&Plan{Short: test.short}).MayMerge(test.after, test.forCopies); got != test.want {
			t.Errorf("%+v: %v", test, got)
		}
	}
}
