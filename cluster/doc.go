// Package cluster implements cluster membership. It tracks nodes, replica placement
// and leaders, and carries the requests of package replication between nodes.
//
// This package is not a stable API. Applications use package cache.
//
// Membership and placement are stored in the catalog, an extra shard with its own
// Raft group of one, three or five replicas. Each node caches the catalog, and starts
// and removes its replicas to match it. Gossip reports which nodes are alive, but makes no
// decisions. The catalog leader runs the reconciler, which observes the cluster,
// plans with package shard, and executes the next steps.
//
// Code and comments use these terms:
//
//   - A founder is a node that took part in bootstrapping the cluster.
//   - The directory ID is a random ID of a data directory. A wiped disk gets a new one.
//   - A boot number is an increasing number that a directory registers in the catalog,
//     so that an outdated copy of the directory can be detected.
//   - A node withdraws when its disk hangs: it stays in gossip, but counts as down.
//   - A tick is the polling interval of 500 ms.
//
// # Invariants
//
//   - A replica is added to the catalog before it exists anywhere else, and leaves
//     its Raft group before it is removed from the catalog.
//   - No decision depends on a single node's view of which nodes are down, except
//     replacing their replicas after DeadNodeGrace, and forgetting transient nodes.
//   - A data directory belongs to one cluster permanently. Its MEMBERSHIP file
//     records this before the node acts as a member.
//
// # Lock order
//
// membershipMu is held while writing the MEMBERSHIP file. routesMu is held while
// passing routes to the Host, which acquires a lock in package replication. All
// other locks are leaves.
package cluster
