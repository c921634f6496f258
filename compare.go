package cache

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
)

type (
	// Comparison says whether the replicas of all shards have the same items.
	//
	//	type Comparison struct {
	//		OK bool // no replica was skipped, and none differs
	//		// Items and Bytes were found equal. Each item counts once, also an expired item that is still stored.
	//		Items       int64
	//		Bytes       int64
	//		Differences []Difference // up to ten for each replica
	//		Skipped     []SkippedReplica
	//	}
	Comparison = base.Comparison
	// Difference is an item whose value, version, expiry or presence is not the same in all replicas.
	//
	//	type Difference struct {
	//		Shard int // -1 is the catalog, with the members, roles and tokens
	//		Key   Key // zero in the catalog, and if the caller may not read the key
	//		// Outvoted says that a majority of the replicas agree, and Nodes has the others. Else Nodes has all that were compared.
	//		Outvoted bool
	//		Nodes    []string
	//	}
	Difference = base.Difference
	// SkippedReplica is a replica that was not compared to its end.
	//
	//	type SkippedReplica struct {
	//		Shard  int // as in Difference
	//		Node   string
	//		Reason string
	//	}
	SkippedReplica = base.SkippedReplica
)

// CompareReplicas compares all items in all their replicas, as a cluster does by itself once a day. Reads and writes go on.
// Every node reads all its data, so the call may take hours; only ctx bounds it.
//
// A difference, or a node that is down, is no error: look at Comparison.OK. An outvoted node raises an alert, and leaves leading and
// reads to other nodes until a comparison finds no difference. No data are changed.
//
// A shard without a majority gives [ErrUnavailable], a node without a cluster [ErrInvalid]. With an error the result has the
// findings so far.
func (a *Admin) CompareReplicas(ctx context.Context) (Comparison, error) {
	return a.node.CompareReplicas(ctx)
}
