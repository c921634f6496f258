package base

import "time"

// The types below are Admin's reports about a whole cluster. All have JSON tags. Nodes also send each other a NodeReport as JSON, so
// fields may be added but must never change their meaning.

// NodeReport is one node's report on its own state.
type NodeReport struct {
	Node  string    `json:"node"`
	Addr  string    `json:"addr,omitempty"`
	Error string    `json:"error,omitempty"` // set if the node did not respond
	Build BuildInfo `json:"build"`
	// NoReplicas is set if the node stores nothing. Such a node is listed only if it responds.
	NoReplicas bool `json:"no_replicas,omitempty"`

	Health Health  `json:"health"`
	Alerts []Alert `json:"alerts"`
	Stats  Stats   `json:"stats"`
	// HotKeys and SlowOps hold up to the requested number of entries. HotTotal is
	// the sum of the counts of all tracked keys.
	HotKeys  []HotKey `json:"hotkeys,omitempty"`
	HotTotal uint64   `json:"hot_total"`
	SlowOps  []SlowOp `json:"slow,omitempty"`
	// Applied maps each shard number to the applied position of the node's replica.
	Applied map[int]uint64 `json:"applied,omitempty"`
	Repairs []RepairStep   `json:"repairs,omitempty"` // steps taken by this node, newest first
	// RegroupWaits is Repairs.Waits if this node is the cluster leader.
	// RegroupWaitsFor is how long it has been waiting.
	RegroupWaits    string         `json:"regroup_waits,omitempty"`
	RegroupWaitsFor time.Duration  `json:"regroup_waits_ns,omitempty"`
	Events          []ClusterEvent `json:"events,omitempty"` // up to the requested number, newest first
	// CertificateEnds is when the node's cluster certificate expires, or nil if it
	// has none.
	CertificateEnds *time.Time `json:"certificate_ends,omitempty"`
	// SlowSync is a lower bound of the p99 fsync latency if that is above the node's AlertOptions.SlowSyncs, and otherwise 0.
	SlowSync time.Duration `json:"slow_sync_ns,omitempty"`
}

// ClusterEvent is something that happened to the cluster.
type ClusterEvent struct {
	At      time.Time `json:"at"`
	Node    string    `json:"node"`         // the node that recorded the event
	Kind    string    `json:"kind"`         // "node", "alert", "leader", "call", "change" or "delete_range"
	By      string    `json:"by,omitempty"` // the caller, for kind "call"
	Message string    `json:"message"`
	// RestoreTo is, for kind "delete_range", the version at which an archive still has
	// the deleted keys. It is 0 without an archive, or if the version is unknown.
	RestoreTo Version `json:"restore_to,omitempty"`
}

// WrongNodeMessage is part of NodeReport.Error if a node with a different ID runs at the address.
const WrongNodeMessage = "another node answers at this address"

// WrongClusterMessage is part of NodeReport.Error if the node at the address has the data directory of another cluster.
const WrongClusterMessage = "the node at this address has the directory of another cluster"

// Problem is a condition that an operator has to act on.
type Problem struct {
	Node    string `json:"node"` // empty if not specific to one node
	Name    string `json:"name"` // name of the related alert, if any
	Message string `json:"message"`
	Do      string `json:"do"` // recommended action
}

// Diagnosis says what is wrong with a cluster, worst first.
type Diagnosis struct {
	OK       bool      `json:"ok"` // all nodes serve reads and writes
	Problems []Problem `json:"problems"`
	// Reached lists the nodes whose reports the diagnosis rests on.
	Reached []string `json:"reached,omitempty"`
}

// StopCheck says whether a node can be stopped without an outage.
type StopCheck struct {
	Node   string `json:"node"`
	OK     bool   `json:"ok"`
	Reason string `json:"reason,omitempty"` // why the node cannot be stopped
	// Shards lists the shards that would lose their quorum. The worst affected
	// would have Left healthy replicas out of Voters.
	Shards []int `json:"shards"`
	Left   int   `json:"left"`
	Voters int   `json:"voters"`
	// CannotRestart is set if the only objection is that the node would not start
	// again. It may still be stopped to replace its disk or to retire it.
	CannotRestart bool `json:"cannot_restart,omitempty"`
	// RestartUnknown is set with CannotRestart if the node's check of its start has
	// not finished. A later call gets the result.
	RestartUnknown bool `json:"restart_unknown,omitempty"`
}

// Obstacle is something that would keep a node from starting.
type Obstacle struct {
	Option string // the field of Options that it concerns, such as "Security.TLS"; may be empty
	Err    error
	// Certain is set if every start with these options would fail. It is not set if
	// this machine does not have the node's data, this user may not read a file, or
	// a service does not respond.
	Certain bool
}

// DrainPlan says what would happen if a node were drained.
type DrainPlan struct {
	Node   string `json:"node"`
	Moves  []Move `json:"moves"`
	Bytes  int64  `json:"bytes"`  // the node's disk usage, an estimate of the data to move
	Copies int    `json:"copies"` // fewest replicas that any shard would have afterward
	Wanted int    `json:"wanted"` // replication factor; a drain below it must be forced
}

// RepairStep is one step that the cluster took to bring its replicas to their target placement.
type RepairStep struct {
	At    time.Time `json:"at"`
	Node  string    `json:"node"` // the node that took the step
	Step  string    `json:"step"`
	Error string    `json:"error,omitempty"` // set if the step failed; it is retried if still needed
}

// Repairs lists the pending replica moves, and the latest steps that were taken.
type Repairs struct {
	Moves []Move       `json:"moves"`
	Steps []RepairStep `json:"steps"`
	// Waits explains what is blocking a pending regrouping of shards. It is empty
	// if nothing is.
	Waits string `json:"waits,omitempty"`
	// Unknown is why the pending moves could not be determined, as without a
	// quorum. Moves is empty then.
	Unknown string `json:"unknown,omitempty"`
}

// BackupInfo describes a backup without reading it.
type BackupInfo struct {
	Name     string     `json:"name"` // slash-separated path relative to the listed directory
	Created  time.Time  `json:"created"`
	Bytes    int64      `json:"bytes"`
	Verified *time.Time `json:"verified"` // last successful Admin.VerifyBackup; nil if none
	Node     string     `json:"node"`     // the node that took the backup
	Cluster  string     `json:"cluster"`  // empty for a standalone node
	// Corrupt is when Admin.VerifyBackup found damage. It is nil if it has not, or has succeeded since.
	Corrupt *time.Time `json:"corrupt,omitempty"`
}

// BackupStats describes the latest backup that this node has taken, or that it found in its
// backup directory when it was opened.
type BackupStats struct {
	LastUnix int64         `json:"last_unix"` // Unix time in seconds; 0 if no backup is known
	Duration time.Duration `json:"duration_ns"`
	Bytes    int64         `json:"bytes"`
}
