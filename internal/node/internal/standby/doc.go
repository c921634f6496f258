// Package standby keeps a second site current by replaying the primary's archive, and changes the roles of sites.
//
// Invariants:
//
//   - The state of a site is one record on shard 0. Every change of it is conditional on the previous one, so any node can
//     continue any step, and two nodes may try at once.
//   - Shards refuse writes themselves. What a node knows about the role only decides whether it serves reads, and fails early.
//   - A site accepts writes only in a lineage that has claimed every other open one of its pair, unless it was promoted by force
//     and cannot reach their stores.
//   - A restored site writes and deletes only in its own archive, until a command makes it a member of the pair.
//   - A marker is written only after the state that asks for it is durable.
//
// Site.mu is a leaf. DESIGN.md explains the protocol.
package standby
