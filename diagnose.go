package cache

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
)

// The reports of Admin about a whole cluster. All have JSON tags; sizes are bytes, durations are
// nanoseconds.
type (
	// NodeReport is what one node says of itself: health, alerts, statistics, hot keys and
	// slow operations; or why it did not answer.
	//
	//	type NodeReport struct {
	//		Node  string
	//		Addr  string
	//		Error string // why there is no more: the node did not answer
	//		Build BuildInfo
	//
	//		Health Health
	//		Alerts []Alert
	//		Stats  Stats
	//		// HotKeys and SlowOps have as many entries as were asked for. HotTotal is the sum of the
	//		// counts of all keys that are tracked.
	//		HotKeys  []HotKey
	//		HotTotal uint64
	//		SlowOps  []SlowOp
	//		// Applied is how far the replicas of the node are, by the number of the shard.
	//		Applied map[int]uint64
	//		Repairs []RepairStep // made by this node, the latest first
	//		// RegroupWaits is Repairs.Waits, if the node leads the cluster, and RegroupWaitsFor for how long that has been so.
	//		RegroupWaits    string
	//		RegroupWaitsFor time.Duration
	//		Events          []ClusterEvent // as many of the latest as were asked for, the newest first
	//		// CertificateEnds is the end of the certificate for the other nodes; nil if the node has none.
	//		CertificateEnds *time.Time
	//	}
	NodeReport = base.NodeReport
	// Diagnosis says what is wrong with a cluster, worst first.
	//
	//	type Diagnosis struct {
	//		OK       bool // reads and writes are served everywhere
	//		Problems []Problem
	//	}
	Diagnosis = base.Diagnosis
	// Problem is a condition that an operator has to act on, with the action.
	//
	//	type Problem struct {
	//		Node    string // "" if it is not about one
	//		Name    string // that of the alert, if there is one
	//		Message string
	//		Do      string // what helps
	//	}
	Problem = base.Problem
	// StopCheck says whether a node can be stopped without an outage.
	//
	//	type StopCheck struct {
	//		Node   string
	//		OK     bool
	//		Reason string // why not
	//		// Shards would have no majority of their replicas. Of that with the fewest Left of Voters
	//		// would work.
	//		Shards []int
	//		Left   int
	//		Voters int
	//	}
	StopCheck = base.StopCheck
	// DrainPlan says what would move if a node were drained.
	//
	//	type DrainPlan struct {
	//		Node   string
	//		Moves  []Move
	//		Bytes  int64 // that the node has on its disk, about what moves
	//		Copies int   // that each shard would have at least
	//		Wanted int   // by the replication factor; with fewer the drain has to be forced
	//	}
	DrainPlan = base.DrainPlan
	// Repairs are the moves that are left to do, and the latest steps.
	//
	//	type Repairs struct {
	//		Moves []Move
	//		Steps []RepairStep
	//		// Waits says what has to happen before the shards can get other raft groups, which they should; "" if nothing has to.
	//		Waits string
	//	}
	Repairs = base.Repairs
	// ClusterEvent is something that happened to the cluster.
	//
	//	type ClusterEvent struct {
	//		At      time.Time
	//		Node    string // that tells of it
	//		Kind    string // "node", "alert", "leader", "call" or "change"
	//		By      string // who has called, for a call
	//		Message string
	//	}
	ClusterEvent = base.ClusterEvent
	// RepairStep is one step of [Repairs].
	//
	//	type RepairStep struct {
	//		At    time.Time
	//		Node  string // that made it
	//		Step  string
	//		Error string // why it was not made; it is tried again if it is still needed
	//	}
	RepairStep = base.RepairStep
	// Stages are where a slow write has spent its time.
	//
	//	type Stages struct {
	//		Queue   time.Duration
	//		Forward time.Duration
	//		Quorum  time.Duration
	//		Apply   time.Duration
	//		// Slowest is the node that the write has waited for in the end, as far as that is known: the one
	//		// that leads the shard, the last one that had the write on disk, or the node itself.
	//		Slowest string
	//	}
	Stages = base.Stages
	// ClusterSettings are the options that all nodes of a cluster share: ReplicationFactor,
	// DeadNodeGrace and Shards.
	//
	//	type ClusterSettings struct {
	//		// ReplicationFactor is the wanted number of copies of each shard.
	//		ReplicationFactor int
	//		// DeadNodeGrace is the time after which the copies of a silent node are made anew elsewhere.
	//		DeadNodeGrace time.Duration
	//		// Shards is the number of shards, which never changes.
	//		Shards int
	//	}
	ClusterSettings = base.ClusterSettings
	// BuildInfo says which program runs: version, commit, Go, format of the data.
	//
	//	type BuildInfo struct {
	//		Version    string // of this module, such as "0.1.0"
	//		Revision   string // the commit, if the program knows it
	//		Go         string
	//		DataFormat int // of the data directory
	//	}
	BuildInfo = base.BuildInfo
)

// ReadBuildInfo says which version of this package the program has.
func ReadBuildInfo() BuildInfo { return node.ReadBuildInfo() }

// Reports has every node report on itself, with up to n hot keys and n slow operations each; 0 is
// none. The call takes some seconds if a node does not answer; the report of that node says so.
func (a *Admin) Reports(ctx context.Context, n int) ([]NodeReport, error) {
	if err := a.checkCount(ctx, "reports", n, 0); err != nil {
		return nil, err
	}
	return a.node.Reports(ctx, n, n)
}

// Diagnose asks all nodes and says what is wrong: nodes that do not answer, shards without a
// majority, and the alerts of all nodes, each with its cause and with what helps.
func (a *Admin) Diagnose(ctx context.Context) (Diagnosis, error) { return a.node.Diagnose(ctx) }

// CanStop reports whether every shard would keep a majority of its replicas if a node were
// stopped now, or after the moves that are due; with one copy of each shard only a drained node can stop.
// Nodes that cannot replicate, such as those with a full disk or an expired certificate, count for no
// majority, and StopCheck.Reason names them. Other replicas have 2 s to reach what their leaders have at the call; while a shard has no
// leader the answer is no. In a rolling restart, ask before each node until it is yes. An unknown node gives [ErrNotFound].
func (a *Admin) CanStop(ctx context.Context, nodeID string) (StopCheck, error) {
	return a.node.CanStop(ctx, nodeID)
}

// PlanDrain returns what [Admin.Drain] would move, and changes nothing.
func (a *Admin) PlanDrain(ctx context.Context, nodeID string) (DrainPlan, error) {
	return a.node.PlanDrain(ctx, nodeID)
}

// Repairs returns the moves that are left until every replica is where it should be, and the latest 100
// steps of repairs. In solo there are none.
func (a *Admin) Repairs(ctx context.Context) (Repairs, error) { return a.node.Repairs(ctx) }

// Events returns the latest n events of all nodes that answer, the newest first: alerts that were raised and have ended, shards that
// got other leaders, nodes that started, joined and left, administrative calls with their callers, and changed options. Each node keeps
// the last 500, also over a restart.
func (a *Admin) Events(ctx context.Context, n int) ([]ClusterEvent, error) {
	if err := a.checkCount(ctx, "events", n, 1); err != nil {
		return nil, err
	}
	return a.node.Events(ctx, n)
}
