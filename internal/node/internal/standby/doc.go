// Package standby keeps a second site current by replaying the primary's archive, and changes the roles of sites.
//
// Terms:
//
//   - The pair is the primary site and its standby. Each may have its own archive, which the code also calls a store.
//   - A claim is a marker in an archive with which a promotion announces that a new lineage succeeds an old one. A lineage is
//     open until another claims it. A rival is a competing lineage or claim.
//   - A survey (archiver.Survey) lists the lineages and claims in both archives.
//   - A newcomer is a new or restored site that has no role in its pair yet.
//   - A fenced shard refuses all writes except replay.
//   - The leader of a site is the node that archives or replays for it; see Config.Leads.
//
// Invariants:
//
//   - The state of a site is one record on shard 0. Every change to it is conditional on the previous state, so any node can
//     continue any step, and two nodes may try at once.
//   - Shards refuse writes themselves. A node's knowledge of the role only decides whether it serves reads, and lets it fail
//     writes early.
//   - A site accepts writes only in a lineage that has claimed every other open lineage of its pair, unless it was promoted by force
//     and cannot reach their archives.
//   - A restored site writes and deletes only in its own archive, until an operator's command makes it a member of the pair.
//   - A marker is written only after the state that calls for it is durable.
//
// Site.mu is a leaf lock. DESIGN.md explains the protocol.
package standby
