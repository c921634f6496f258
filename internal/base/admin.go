package base

import "time"

// The structs below are what Admin returns and what the reference server
// sends as JSON. Sizes are bytes, durations are nanoseconds.

// NodeInfo describes one node.
type NodeInfo struct {
	ID       string `json:"id"`
	Addr     string `json:"addr,omitempty"` // "" in solo
	Zone     string `json:"zone,omitempty"`
	State    string `json:"state"` // "active", "joining", "draining", "removed", "failed"
	Self     bool   `json:"self"`
	Shards   int    `json:"shards"`          // replicas on this node
	Leaders  int    `json:"leaders"`         // of those, how many lead
	UsedDisk int64  `json:"used_disk_bytes"` // data and raft log; 0 if the node does not answer
	Version  string `json:"version"`         // of its program; "" if the node does not answer
	// ClockOffset is the time by which its clock is ahead of that of the node that was asked.
	ClockOffset time.Duration `json:"clock_offset_ns"`
}

// ShardInfo describes one shard.
type ShardInfo struct {
	Shard    int      `json:"shard"`
	Leader   string   `json:"leader"`
	Replicas []string `json:"replicas"`
	Applied  uint64   `json:"applied"`  // commands applied
	Clock    Version  `json:"clock"`    // the newest version of the shard
	Requests int      `json:"requests"` // request ids remembered
	State    string   `json:"state"`    // "serving", "unavailable", "moving"
	// Missing is the number of working copies that the shard lacks, by the ReplicationFactor
	// of the cluster; 0 without peers.
	Missing int `json:"missing"`
}

// Stats are the counters of this node since it was opened, and its sizes now.
type Stats struct {
	Node    string        `json:"node"`
	Uptime  time.Duration `json:"uptime_ns"`
	Shards  int           `json:"shards"`
	Ops     []OpStats     `json:"ops"`
	Storage StorageStats  `json:"storage"`
	// InFlight is the number of writes that wait now; Refused counts those that were refused
	// because too many did.
	InFlight int64       `json:"in_flight"`
	Refused  int64       `json:"refused"`
	Requests int64       `json:"requests"` // request ids remembered
	Backup   BackupStats `json:"backup"`
}

// OpStats counts one kind of operation.
type OpStats struct {
	Op     string        `json:"op"`
	Count  int64         `json:"count"`
	Errors int64         `json:"errors"`
	P50    time.Duration `json:"p50_ns"`
	P99    time.Duration `json:"p99_ns"`
	Max    time.Duration `json:"max_ns"`
}

// StorageStats describes the storage engine of this node.
type StorageStats struct {
	DiskBytes        int64 `json:"disk_bytes"`      // used by the data and the raft log
	RaftLogBytes     int64 `json:"raft_log_bytes"`  // of these, by the raft log
	DiskFreeBytes    int64 `json:"disk_free_bytes"` // of the file system
	DiskSizeBytes    int64 `json:"disk_size_bytes"` // of the file system, free or not; 0 if that is unknown
	ReserveBytes     int64 `json:"reserve_bytes"`   // writes stop when free falls below it
	MemTableBytes    int64 `json:"memtable_bytes"`
	BlockCacheBytes  int64 `json:"block_cache_bytes"`
	BlockCacheHits   int64 `json:"block_cache_hits"`
	BlockCacheMisses int64 `json:"block_cache_misses"`
	ReadCacheBytes   int64 `json:"read_cache_bytes"`
	ReadCacheItems   int64 `json:"read_cache_items"`
	ReadCacheHits    int64 `json:"read_cache_hits"`
	ReadCacheMisses  int64 `json:"read_cache_misses"`
	WALBytes         int64 `json:"wal_bytes"`
	Flushes          int64 `json:"flushes"`
	Compactions      int64 `json:"compactions"`
	// CompactionTime is how long compactions have worked, CompactionBytes what they have written,
	// and CompactionDebt about what they would have to write now to have nothing left to do.
	CompactionTime  time.Duration `json:"compaction_time_ns"`
	CompactionBytes int64         `json:"compaction_bytes"`
	CompactionDebt  int64         `json:"compaction_debt_bytes"`
	ReadAmp         int           `json:"read_amp"`
	WriteStalls     int64         `json:"write_stalls"`
	// SyncP99 is the longest time of 99 in 100 syncs of files, in the last minute or two.
	SyncP99 time.Duration `json:"sync_p99_ns"`
}

// Health says whether this node can serve, and if not, why.
type Health struct {
	OK       bool     `json:"ok"`       // serves reads and writes
	Reads    bool     `json:"reads"`    // serves reads
	Writes   bool     `json:"writes"`   // serves writes
	Problems []string `json:"problems"` // one sentence each; missing copies are one, also if OK
}

// HotKey is a key that many operations touched lately. Count is an estimate.
type HotKey struct {
	Key   Key    `json:"key"`
	Count uint64 `json:"count"`
	Error uint64 `json:"error"` // Count is at most this much too high
	// Reads, Writes and Bytes are about those that were counted since the key is among the hottest.
	// Bytes are those of values that were read or written.
	Reads  uint64 `json:"reads,omitempty"`
	Writes uint64 `json:"writes,omitempty"`
	Bytes  uint64 `json:"bytes,omitempty"`
}

// Stages are where a write has spent its time: until a log entry took it; then until another node,
// which leads the shard, had decided it, or until a majority had it on disk, and until readers saw it.
type Stages struct {
	Queue   time.Duration `json:"queue_ns"`
	Forward time.Duration `json:"forward_ns"`
	Quorum  time.Duration `json:"quorum_ns"`
	Apply   time.Duration `json:"apply_ns"`
	// Slowest is the node that the write has waited for in the end, as far as that is known: the one
	// that leads the shard, the last one that had the write on disk, or the node itself.
	Slowest string `json:"slowest,omitempty"`
}

// SlowOp is one operation that took longer than ObserveOptions.SlowOp.
type SlowOp struct {
	At       time.Time     `json:"at"`
	Op       string        `json:"op"`
	Key      Key           `json:"key"`
	Keys     int           `json:"keys"` // how many keys it touched
	Duration time.Duration `json:"duration_ns"`
	Err      string        `json:"error,omitempty"`
	// Stages are known of writes of one key.
	Stages Stages `json:"stages"`
}

// Alert is a condition that somebody should look at.
type Alert struct {
	// Name is the name of the condition, followed by a colon and the node or shard if it concerns one.
	Name string `json:"name"`
	// Rule is the name of the Prometheus rule for the same condition.
	Rule    string    `json:"rule"`
	Since   time.Time `json:"since"`
	Message string    `json:"message"`
	Active  bool      `json:"active"`
}

// Progress reports on long work. Total is 0 while it is not known.
type Progress struct {
	Stage      string `json:"stage"`
	Done       int64  `json:"done"`
	Total      int64  `json:"total"`
	DoneBytes  int64  `json:"done_bytes"`
	TotalBytes int64  `json:"total_bytes"`
	// Waits says why a drain stands still, and what ends that; "" while the work goes on.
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
	Problems []string `json:"problems"` // empty: the directory is sound
}

// RecoverReport says what a recovery made of the directories that were left of a cluster, and
// what may be missing.
type RecoverReport struct {
	Node string `json:"node"` // id of the node that the new directory is of
	// Complete says that a majority of the replicas of every shard was there. Then every write that was
	// acknowledged is there too, if each directory is as its node has left it: an older copy need not show
	// its age. It is false if the data of a shard had to be taken from a copy that a comparison had found to differ.
	Complete bool              `json:"complete"`
	Sources  []RecoverSource   `json:"sources"`
	Shards   []RecoveredShard  `json:"shards"`
	Undone   int               `json:"undone"` // transactions that were taken back whole, as a shard has lost its part of them, or of one that they rest on
	Torn     []TornTransaction `json:"torn"`   // transactions that are there in part and could not be taken back
	Notes    []string          `json:"notes"`  // what may be missing, or there without having been acknowledged; one sentence each
}

// RecoverSource is one directory that a recovery was given.
type RecoverSource struct {
	Dir     string `json:"dir"`
	Node    string `json:"node"`
	Shards  int    `json:"shards"`  // how many shards were taken from it
	Problem string `json:"problem"` // why it was not used, or not all of it; "" if it is sound
}

// RecoveredShard is one shard of a recovered directory.
type RecoveredShard struct {
	Shard    int     `json:"shard"`
	Source   string  `json:"source"`   // the directory it was taken from; "" if it was lost
	Entry    uint64  `json:"entry"`    // the newest entry of its log that is there
	Clock    Version `json:"clock"`    // the newest version that is there
	Replicas int     `json:"replicas"` // voting replicas that the sources have, of Voters
	Voters   int     `json:"voters"`
	// Unconfirmed counts the last entries, which may never have been acknowledged: no
	// source knows them to be committed.
	Unconfirmed uint64 `json:"unconfirmed"`
	// Missing counts entries that are known to have been committed and that no source has.
	Missing uint64 `json:"missing"`
}

// TornTransaction is a transaction over several shards of which some have lost their part.
type TornTransaction struct {
	At      Version `json:"at"`      // its version
	Applied []int   `json:"applied"` // shards that have their part
	Lost    []int   `json:"lost"`    // shards that have not
}
