// Package eviction keeps the keys under each eviction rule within the rule's size limit, its bound, by removing the least recently
// used ones.
//
// # Measuring
//
// The leader of a shard scans the rule's range. That gives the exact size, and a sample of the bytes by last use. Between
// scans it counts the bytes written, which overestimates growth because an overwrite counts in full. It scans again when that
// estimate exceeds the bound. No record carries extra data, and memory does not depend on the number of keys.
//
// # Recency
//
// The last use of an item is its version or its last read, whichever is later. A read stores the hash of its key in a small
// lossy set. The set is drained into a fixed-size table of read times, and also sent to the other nodes for their tables.
//
// # Choosing victims
//
// Nodes also send each other the sizes and samples of the shards that they lead. When the total exceeds the bound, each leader
// computes the same cutoff: the time after which targetPercent of the bound was last used. It scans again and removes what is
// older. The cutoff is counted from the newest end, so it does not depend on what other leaders have already removed, and a
// missing report only makes a leader remove less. A large primary that does not fit next to the newer ones is removed in
// place of the older ones (plan.go).
//
// # Safety
//
// Victims come from a snapshot of the rule's range, and are removed only at the version that was seen. The rule is confirmed with
// the cluster after the snapshot is taken, so a key that is written after its rule was removed is never evicted.
//
// With Config.Whole, a range deletion removes a primary that has too many keys for one command, or that changes so often that it
// would keep its rule over the bound. A range deletion checks no versions. Instead, it is proposed within RuleLease of confirming the
// rule, and a change of the rules waits for RuleLease before it returns.
//
// rule.mu and Evictor.mu are leaves.
package eviction
