package base

import "time"

// The structs below are what Admin returns and what the reference server
// sends as JSON. Sizes are bytes, durations are nanoseconds.

// NodeInfo describes one node.
type NodeInfo struct {
	ID       string `json:"id"`
	Addr     string `json:"addr,omitempty"` // empty on a standalone node
	Zone     string `json:"zone,omitempty"`
	State    string `json:"state"` // "active", "joining", "draining", "removed", "failed"
	Self     bool   `json:"self"`
	Shards   int    `json:"shards"`          // replicas on this node
	Leaders  int    `json:"leaders"`         // replicas on this node that are leaders
	UsedDisk int64  `json:"used_disk_bytes"` // bytes of data and Raft log; 0 if unreachable
	Version  string `json:"version"`         // software version; empty if unreachable
	// ClockOffset is how far the node's clock is ahead of the reporting node's.
	ClockOffset time.Duration `json:"clock_offset_ns"`
	// Transient is set if the cluster may forget the node, as for Cluster.Transient and Cluster.NoReplicas.
	Transient bool `json:"transient,omitempty"`
	// NoReplicas is set if the node serves calls and stores nothing.
	NoReplicas bool `json:"no_replicas,omitempty"`
}

// ShardInfo describes one shard.
type ShardInfo struct {
	Shard    int      `json:"shard"`
	Leader   string   `json:"leader"`
	Replicas []string `json:"replicas"`
	Applied  uint64   `json:"applied"`  // commands applied
	Clock    Version  `json:"clock"`    // latest version written to the shard
	Requests int      `json:"requests"` // request IDs retained
	State    string   `json:"state"`    // "serving", "unavailable", "moving"
	// Missing is how many healthy replicas the shard is short of the replication
	// factor. It is 0 on a standalone node.
	Missing int `json:"missing"`
	// Group is the Raft group, whose shards have one leader. It is 0 on a standalone node.
	Group int `json:"group,omitempty"`
}

// Stats are the counters of this node since it was opened, and its sizes now.
type Stats struct {
	Node    string        `json:"node"`
	Uptime  time.Duration `json:"uptime_ns"`
	Shards  int           `json:"shards"`
	Ops     []OpStats     `json:"ops"`
	Storage StorageStats  `json:"storage"`
	// InFlight is the number of pending writes. Refused counts the writes rejected
	// because too many were pending.
	InFlight int64       `json:"in_flight"`
	Refused  int64       `json:"refused"`
	Requests int64       `json:"requests"` // request IDs retained
	Backup   BackupStats `json:"backup"`
	// RequestBytes estimates the space that the retained request IDs take.
	RequestBytes int64 `json:"request_bytes"`
	// Reruns counts how often the function of a View or Update was run again.
	Reruns int64 `json:"reruns"`
	// ClusterID identifies the node's cluster. It is empty on a standalone node.
	ClusterID string `json:"cluster_id,omitempty"`
}

// OpStats counts one kind of operation.
type OpStats struct {
	Op     string        `json:"op"`
	Count  int64         `json:"count"`
	Errors int64         `json:"errors"`
	P50    time.Duration `json:"p50_ns"`
	P99    time.Duration `json:"p99_ns"`
	Max    time.Duration `json:"max_ns"`
	// Keys is the number of keys in the operations that did not fail. A batch or scan
	// counts each of its keys, View the keys it read, and Update the keys it wrote.
	Keys int64 `json:"keys"`
}

// StorageStats describes the storage engine of this node.
type StorageStats struct {
	DiskBytes        int64 `json:"disk_bytes"`      // used by data and the Raft log
	RaftLogBytes     int64 `json:"raft_log_bytes"`  // the part of DiskBytes used by the Raft log
	DiskFreeBytes    int64 `json:"disk_free_bytes"` // free space on the file system
	DiskSizeBytes    int64 `json:"disk_size_bytes"` // total size of the file system; 0 if unknown
	ReserveBytes     int64 `json:"reserve_bytes"`   // writes fail when free space is below this
	MemTableBytes    int64 `json:"memtable_bytes"`
	BlockCacheBytes  int64 `json:"block_cache_bytes"`
	BlockCacheHits   int64 `json:"block_cache_hits"`
	BlockCacheMisses int64 `json:"block_cache_misses"`
	ReadCacheBytes   int64 `json:"read_cache_bytes"`
	ReadCacheItems   int64 `json:"read_cache_items"`
	ReadCacheHits    int64 `json:"read_cache_hits"`
	ReadCacheMisses  int64 `json:"read_cache_misses"`
	ScanCacheBytes   int64 `json:"scan_cache_bytes"`
	ScanCacheHits    int64 `json:"scan_cache_hits"`
	ScanCacheMisses  int64 `json:"scan_cache_misses"`
	WALBytes         int64 `json:"wal_bytes"`
	Flushes          int64 `json:"flushes"`
	Compactions      int64 `json:"compactions"`
	// CompactionTime and CompactionBytes are the total time spent and bytes written
	// by compactions. CompactionDebt estimates the bytes still to be compacted.
	CompactionTime  time.Duration `json:"compaction_time_ns"`
	CompactionBytes int64         `json:"compaction_bytes"`
	CompactionDebt  int64         `json:"compaction_debt_bytes"`
	ReadAmp         int           `json:"read_amp"`
	WriteStalls     int64         `json:"write_stalls"`
	// SyncP99 is the 99th percentile fsync latency over the last one to two
	// minutes.
	SyncP99 time.Duration `json:"sync_p99_ns"`
}

// Health reports whether this node can serve, and if not, why.
type Health struct {
	OK       bool     `json:"ok"`       // serves reads and writes
	Reads    bool     `json:"reads"`    // serves reads
	Writes   bool     `json:"writes"`   // serves writes
	Problems []string `json:"problems"` // one sentence each; under-replication is listed even if OK
}

// HotKey is a key that many recent operations accessed. Count is an estimate.
type HotKey struct {
	Key   Key    `json:"key"`
	Count uint64 `json:"count"`
	Error uint64 `json:"error"` // maximum overestimate of Count
	// Reads, Writes and Bytes are estimates covering the time since the key became
	// hot. Bytes counts the values read and written.
	Reads  uint64 `json:"reads,omitempty"`
	Writes uint64 `json:"writes,omitempty"`
	Bytes  uint64 `json:"bytes,omitempty"`
}

// Stages breaks down the latency of a write. A write first waits to be added to a log entry. If another node leads its shard, it then
// waits for that leader's response. Otherwise it waits for a quorum to sync the entry, and then for the entry to be applied.
type Stages struct {
	Queue   time.Duration `json:"queue_ns"`   // waiting to be added to a log entry
	Forward time.Duration `json:"forward_ns"` // waiting for the leader, if that is another node
	Quorum  time.Duration `json:"quorum_ns"`  // waiting for a quorum to sync the entry
	Apply   time.Duration `json:"apply_ns"`   // waiting to become visible to readers
	// Slowest is the node that the write waited for last, if known: the leader, the
	// last node to sync it, or the local node.
	Slowest string `json:"slowest,omitempty"`
}

// SlowOp is one operation that took longer than ObserveOptions.SlowOp.
type SlowOp struct {
	At       time.Time     `json:"at"`
	Op       string        `json:"op"`
	Key      Key           `json:"key"`
	Keys     int           `json:"keys"` // number of keys involved
	Duration time.Duration `json:"duration_ns"`
	Err      string        `json:"error,omitempty"`
	// Stages is set only for single-key writes.
	Stages Stages `json:"stages"`
}

// Alert is a condition that needs an operator's attention.
type Alert struct {
	// Name identifies the condition. If it concerns one node or shard, that follows
	// after a colon.
	Name string `json:"name"`
	// Rule is the name of the equivalent Prometheus alerting rule.
	Rule    string    `json:"rule"`
	Since   time.Time `json:"since"`
	Message string    `json:"message"`
	Active  bool      `json:"active"`
}

// Progress reports the progress of a long operation. Total is 0 while it is not known.
type Progress struct {
	Stage      string `json:"stage"`
	Done       int64  `json:"done"`
	Total      int64  `json:"total"`
	DoneBytes  int64  `json:"done_bytes"`
	TotalBytes int64  `json:"total_bytes"`
	// Waits explains why a drain is blocked and how to unblock it. It is empty
	// while the drain makes progress.
	Waits string `json:"waits,omitempty"`
}

// Plan lists the steps of a rebalance; it is empty when nothing needs to move.
type Plan struct {
	Moves []Move `json:"moves"`
}

// Move is one step of a Plan.
type Move struct {
	Shard int    `json:"shard"`
	From  string `json:"from"`
	To    string `json:"to"`
}

// CheckReport is what an offline check of a data directory found.
type CheckReport struct {
	Records  int64    `json:"records"`
	Expiries int64    `json:"expiries"`
	Requests int64    `json:"requests"`
	Bytes    int64    `json:"bytes"`
	Problems []string `json:"problems"` // empty if the directory is intact
}

// RecoverReport describes what a recovery salvaged from the surviving data directories of a cluster, and what may be missing.
type RecoverReport struct {
	Node string `json:"node"` // node ID of the new directory
	// Complete reports that a quorum of every shard's replicas was available. All
	// acknowledged writes were then recovered, provided that no source is an
	// outdated copy of its node's directory, which cannot always be detected. It is
	// false if a shard had to be taken from a replica known to have diverged.
	Complete bool              `json:"complete"`
	Sources  []RecoverSource   `json:"sources"`
	Shards   []RecoveredShard  `json:"shards"`
	Undone   int               `json:"undone"` // transactions rolled back because a shard lost part of them or of one they depend on
	Torn     []TornTransaction `json:"torn"`   // partially recovered transactions that could not be rolled back
	Notes    []string          `json:"notes"`  // what may be missing, or present without having been acknowledged
}

// RecoverSource is one directory that a recovery was given.
type RecoverSource struct {
	Dir     string `json:"dir"`
	Node    string `json:"node"`
	Shards  int    `json:"shards"`  // number of shards taken from this source
	Problem string `json:"problem"` // why some or all of it was unusable; empty if intact
}

// RecoveredShard is one shard of a recovered directory.
type RecoveredShard struct {
	Shard    int     `json:"shard"`
	Source   string  `json:"source"`   // source directory; empty if the shard was lost
	Entry    uint64  `json:"entry"`    // last recovered log entry
	Clock    Version `json:"clock"`    // latest recovered version
	Replicas int     `json:"replicas"` // voting replicas found in the sources, out of Voters
	Voters   int     `json:"voters"`
	// Unconfirmed counts trailing entries that no source knows to be committed.
	// They may never have been acknowledged.
	Unconfirmed uint64 `json:"unconfirmed"`
	// Missing counts entries known to be committed that no source has.
	Missing uint64 `json:"missing"`
}

// TornTransaction is a transaction across several shards that was recovered on only some of them.
type TornTransaction struct {
	At      Version `json:"at"`      // the transaction's version
	Applied []int   `json:"applied"` // shards that have its writes
	Lost    []int   `json:"lost"`    // shards that lost them
}
