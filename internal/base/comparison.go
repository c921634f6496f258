package base

// Comparison reports whether the replicas of each shard have the same items.
type Comparison struct {
	OK bool `json:"ok"` // no replica differs or was skipped
	// Items and Bytes measure the data found to be equal. Each item counts once,
	// including expired items that have not been purged yet.
	Items       int64            `json:"items"`
	Bytes       int64            `json:"bytes"`
	Differences []Difference     `json:"differences"` // up to ten per replica
	Skipped     []SkippedReplica `json:"skipped"`
}

// Difference is an item whose value, version, expiry or presence is not the same in all replicas.
type Difference struct {
	Shard int `json:"shard"` // -1 for the catalog (members, roles and tokens)
	Key   Key `json:"key"`   // zero for the catalog, or if the caller may not read the key
	// Outvoted reports that a majority of replicas agree, in which case Nodes lists
	// the dissenters. Otherwise Nodes lists all compared nodes.
	Outvoted bool     `json:"outvoted"`
	Nodes    []string `json:"nodes"`
}

// SkippedReplica is a replica whose comparison could not be completed.
type SkippedReplica struct {
	Shard  int    `json:"shard"` // as in Difference
	Node   string `json:"node"`
	Reason string `json:"reason"`
}
