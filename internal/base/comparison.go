package base

// Comparison says whether the replicas of all shards have the same items.
type Comparison struct {
	OK bool `json:"ok"` // no replica was skipped, and none differs
	// Items and Bytes were found equal. Each item counts once, also an expired item that is still stored.
	Items       int64            `json:"items"`
	Bytes       int64            `json:"bytes"`
	Differences []Difference     `json:"differences"` // up to ten for each replica
	Skipped     []SkippedReplica `json:"skipped"`
}

// Difference is an item whose value, version, expiry or presence is not the same in all replicas.
type Difference struct {
	Shard int `json:"shard"` // -1 is the catalog, with the members, roles and tokens
	Key   Key `json:"key"`   // zero in the catalog, and if the caller may not read the key
	// Outvoted says that a majority of the replicas agree, and Nodes has the others. Else Nodes has all that were compared.
	Outvoted bool     `json:"outvoted"`
	Nodes    []string `json:"nodes"`
}

// SkippedReplica is a replica that was not compared to its end.
type SkippedReplica struct {
	Shard  int    `json:"shard"` // as in Difference
	Node   string `json:"node"`
	Reason string `json:"reason"`
}
