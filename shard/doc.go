// Package shard maps keys to shards, computes the target placement of replicas and
// leaders, and plans the steps to reach it. Its functions are pure and
// deterministic: they use no clock, I/O or state.
//
// This package is not a stable API. Applications use package cache.
//
// A reconciler observes the nodes and Raft groups, and then calls:
//
//	target := shard.Target(nodes, groups)
//	leaders := shard.Leaders(nodes, groups, target)
//	steps, _ := shard.Plan(nodes, groups, target, leaders)
//
// It executes some or all of the steps and observes again. It needs no state
// between rounds.
//
// # Invariants
//
//   - The shard of a primary depends only on its bytes and the shard count. The
//     hash function must never change, because existing data directories depend on
//     it. Golden vectors in testdata enforce this.
//   - A target never places two replicas of a shard on the same node, or any
//     replica on a node that is draining or gone.
//   - No step costs a healthy group its quorum.
//   - Repeated planning and execution converges to an empty plan.
package shard
