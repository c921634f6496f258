package cache

import "github.com/distributedcache/cache/internal/base"

// Result types of [Admin] methods. All have JSON tags. In JSON, sizes are in bytes
// and durations in nanoseconds.
type (
	// NodeInfo describes a node.
	//
	//	type NodeInfo struct {
	//		ID       string
	//		Addr     string // empty on a standalone node
	//		Zone     string
	//		State    string // "active", "joining", "draining", "removed", "failed"
	//		Self     bool
	//		Shards   int    // replicas on this node
	//		Leaders  int    // replicas on this node that are leaders
	//		UsedDisk int64  // bytes of data and Raft log; 0 if unreachable
	//		Version  string // software version; empty if unreachable
	//		// ClockOffset is how far the node's clock is ahead of the reporting node's.
	//		ClockOffset time.Duration
	//		// Transient is set if the cluster may forget the node, as for Cluster.Transient and Cluster.NoReplicas.
	//		Transient bool
	//		// NoReplicas is set if the node serves calls and stores nothing.
	//		NoReplicas bool
	//	}
	NodeInfo = base.NodeInfo
	// ShardInfo describes a shard and its replicas.
	//
	//	type ShardInfo struct {
	//		Shard    int
	//		Leader   string
	//		Replicas []string
	//		Applied  uint64  // commands applied
	//		Clock    Version // latest version written to the shard
	//		Requests int     // request IDs retained
	//		State    string  // "serving", "unavailable", "moving"
	//		// Missing is how many healthy replicas the shard is short of the replication
	//		// factor. It is 0 on a standalone node.
	//		Missing int
	//		// Group is the Raft group, whose shards have one leader. It is 0 on a standalone node.
	//		Group int
	//	}
	ShardInfo = base.ShardInfo
	// Stats holds a node's current sizes and its counters since it was opened.
	//
	//	type Stats struct {
	//		Node    string
	//		Uptime  time.Duration
	//		Shards  int
	//		Ops     []OpStats
	//		Storage StorageStats
	//		// InFlight is the number of pending writes. Refused counts the writes rejected
	//		// because too many were pending.
	//		InFlight int64
	//		Refused  int64
	//		Requests int64 // request IDs retained
	//		Backup   BackupStats
	//		// RequestBytes estimates the space that the retained request IDs take.
	//		RequestBytes int64
	//		// Reruns counts how often the function of a View or Update was run again.
	//		Reruns int64
	//		// ClusterID identifies the node's cluster. It is empty on a standalone node.
	//		ClusterID string
	//	}
	Stats = base.Stats
	// OpStats holds the count and latencies of one type of operation.
	//
	//	type OpStats struct {
	//		Op     string
	//		Count  int64
	//		Errors int64
	//		P50    time.Duration
	//		P99    time.Duration
	//		Max    time.Duration
	//		// Keys is the number of keys in the operations that did not fail. A batch or scan
	//		// counts each of its keys, View the keys it read, and Update the keys it wrote.
	//		Keys int64
	//	}
	OpStats = base.OpStats
	// StorageStats holds the statistics of the storage engine.
	//
	//	type StorageStats struct {
	//		DiskBytes        int64 // used by data and the Raft log
	//		RaftLogBytes     int64 // the part of DiskBytes used by the Raft log
	//		DiskFreeBytes    int64 // free space on the file system
	//		DiskSizeBytes    int64 // total size of the file system; 0 if unknown
	//		ReserveBytes     int64 // writes fail when free space is below this
	//		MemTableBytes    int64
	//		BlockCacheBytes  int64
	//		BlockCacheHits   int64
	//		BlockCacheMisses int64
	//		ReadCacheBytes   int64
	//		ReadCacheItems   int64
	//		ReadCacheHits    int64
	//		ReadCacheMisses  int64
	//		ScanCacheBytes   int64
	//		ScanCacheHits    int64
	//		ScanCacheMisses  int64
	//		WALBytes         int64
	//		Flushes          int64
	//		Compactions      int64
	//		// CompactionTime and CompactionBytes are the total time spent and bytes written
	//		// by compactions. CompactionDebt estimates the bytes still to be compacted.
	//		CompactionTime  time.Duration
	//		CompactionBytes int64
	//		CompactionDebt  int64
	//		ReadAmp         int
	//		WriteStalls     int64
	//		// SyncP99 is the 99th percentile fsync latency over the last one to two
	//		// minutes.
	//		SyncP99 time.Duration
	//	}
	StorageStats = base.StorageStats
	// BackupStats describes the most recent backup.
	//
	//	type BackupStats struct {
	//		LastUnix int64 // Unix time in seconds; 0 if no backup is known
	//		Duration time.Duration
	//		Bytes    int64
	//	}
	BackupStats = base.BackupStats
	// Health reports whether a node can serve reads and writes. Problems also lists
	// issues that do not prevent the node from serving.
	//
	//	type Health struct {
	//		OK       bool     // serves reads and writes
	//		Reads    bool     // serves reads
	//		Writes   bool     // serves writes
	//		Problems []string // one sentence each; under-replication is listed even if OK
	//	}
	Health = base.Health
	// HotKey is a key that was accessed frequently in the recent past. Count is an
	// estimate that exceeds the true count by at most Error.
	//
	//	type HotKey struct {
	//		Key   Key
	//		Count uint64
	//		Error uint64 // maximum overestimate of Count
	//		// Reads, Writes and Bytes are estimates covering the time since the key became
	//		// hot. Bytes counts the values read and written.
	//		Reads  uint64
	//		Writes uint64
	//		Bytes  uint64
	//	}
	HotKey = base.HotKey
	// SlowOp describes an operation that took longer than [ObserveOptions].SlowOp.
	//
	//	type SlowOp struct {
	//		At       time.Time
	//		Op       string
	//		Key      Key
	//		Keys     int // number of keys involved
	//		Duration time.Duration
	//		Err      string
	//		// Stages is set only for single-key writes.
	//		Stages Stages
	//	}
	SlowOp = base.SlowOp
	// Alert is a condition that needs an operator's attention.
	//
	//	type Alert struct {
	//		// Name identifies the condition. If it concerns one node or shard, that follows
	//		// after a colon.
	//		Name string
	//		// Rule is the name of the equivalent Prometheus alerting rule.
	//		Rule    string
	//		Since   time.Time
	//		Message string
	//		Active  bool
	//	}
	Alert = base.Alert
	// Progress reports the progress of a long-running operation. Totals are 0 until
	// they are known.
	//
	//	type Progress struct {
	//		Stage      string
	//		Done       int64
	//		Total      int64
	//		DoneBytes  int64
	//		TotalBytes int64
	//		// Waits explains why a drain is blocked and how to unblock it. It is empty
	//		// while the drain makes progress.
	//		Waits string
	//	}
	Progress = base.Progress
	// Plan lists the replica moves of a rebalance. It is empty if the cluster is
	// already balanced.
	//
	//	type Plan struct {
	//		Moves []Move
	//	}
	Plan = base.Plan
	// Move is the transfer of one replica from one node to another.
	//
	//	type Move struct {
	//		Shard int
	//		From  string
	//		To    string
	//	}
	Move = base.Move
	// CheckReport is the result of [Check].
	//
	//	type CheckReport struct {
	//		Records  int64
	//		Expiries int64
	//		Requests int64
	//		Bytes    int64
	//		Problems []string // empty if the directory is intact
	//	}
	CheckReport = base.CheckReport
)
