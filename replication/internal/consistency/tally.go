package consistency

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

const (
	// maxDifferences is the number of differences after which a replica is skipped, because each takes about twenty pieces to find.
	maxDifferences = 10
	// shrinkFactor is the factor by which a piece with a difference shrinks. After a piece without one, the next has twice the size.
	shrinkFactor = 8
)

// tally is the state of the comparison of one shard. It does no I/O.
type tally struct {
	shard    base.ShardID
	replicas int      // the number of all replicas of the shard, for computing majorities
	nodes    []string // the nodes whose replicas still take part
	next     piece
	ended    bool // the last piece was compared
	faults   map[string]int
	verdicts map[string]verdict
	result   *base.Comparison
}

func newTally(shard base.ShardID, holders []string, result *base.Comparison) *tally {
	return &tally{
		shard: shard, replicas: len(holders), nodes: slices.Sorted(slices.Values(holders)), next: piece{items: pieceItems, bytes: pieceBytes},
		faults: map[string]int{}, verdicts: map[string]verdict{}, result: result,
	}
}

// more reports whether another piece has to be compared.
func (t *tally) more() bool { return !t.ended && len(t.nodes) > 1 }

// add processes the digests of the next piece, which are in the order of t.nodes.
func (t *tally) add(digests []storage.Digest) {
	first := digests[0]
	switch {
	case count(digests, first) == len(digests):
		if t.shard != base.CatalogShard {
			t.result.Items, t.result.Bytes = t.result.Items+int64(first.Items), t.result.Bytes+int64(first.Bytes)
		}
		t.ended = first.Items < t.next.items && first.Bytes < t.next.bytes
		t.next.after, t.next.items = first.Last, min(2*t.next.items, pieceItems)
	case t.next.items > 1:
		t.next.items = max(first.Items/shrinkFactor, 1)
	default:
		t.addDifference(slices.Clone(digests))
	}
}

// addDifference processes unequal digests that cover one item each. The difference is at the lowest of their keys; a replica that
// reports a higher key lacks that item.
func (t *tally) addDifference(digests []storage.Digest) {
	least := ""
	for _, d := range digests {
		if d.Items > 0 && (least == "" || d.Last < least) {
			least = d.Last
		}
	}
	for i := range digests {
		if digests[i].Last != least {
			digests[i] = storage.Digest{}
		}
	}
	found, v := base.Difference{Shard: t.number()}, disputed
	if t.shard != base.CatalogShard {
		found.Key = storage.KeyOf(least)
	}
	for i, node := range t.nodes {
		if t.isMajority(count(digests, digests[i])) {
			found.Outvoted, v = true, outvoted
		} else {
			found.Nodes = append(found.Nodes, node)
		}
	}
	t.result.Differences, t.next.after = append(t.result.Differences, found), least
	for _, node := range found.Nodes {
		t.verdicts[node] = max(t.verdicts[node], v)
		if t.faults[node]++; t.faults[node] == maxDifferences {
			t.skip(node, "it has too many differences to list")
		}
	}
}

// skip excludes the replica of a node from the rest of the comparison, and records the reason.
func (t *tally) skip(node, reason string) {
	t.nodes = slices.DeleteFunc(slices.Clone(t.nodes), func(other string) bool { return other == node })
	t.result.Skipped = append(t.result.Skipped, base.SkippedReplica{Shard: t.number(), Node: node, Reason: reason})
}

// finish gives the verdict same to the replicas without a difference, if a majority has taken part until the end.
// REQUIRES: t.more returns false.
func (t *tally) finish() {
	for _, node := range t.nodes {
		if !t.ended {
			t.skip(node, "no other replica is available to compare")
		} else if t.faults[node] == 0 && t.isMajority(len(t.nodes)) {
			t.verdicts[node] = same
		}
	}
}

func (t *tally) isMajority(replicas int) bool { return 2*replicas > t.replicas }

// number returns the shard's number as users see it, which is -1 for the catalog.
func (t *tally) number() int {
	if t.shard == base.CatalogShard {
		return -1
	}
	return int(t.shard)
}

func count(digests []storage.Digest, d storage.Digest) (n int) {
	for _, other := range digests {
		if other == d {
			n++
		}
	}
	return n
}
