package cache

import (
	"context"
	"iter"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/eviction"
)

// Regroup sets the number of Raft groups that the shards are divided into, and
// waits until the shards have been reassigned. The shards of a group share their
// nodes and their leader, so more groups help when a single leader is saturated.
// The cluster keeps serving meanwhile. On a standalone node, Regroup does nothing.
//
// With 0, the default, Regroup returns immediately and the cluster chooses the
// number: one group while every node holds all data, and otherwise the fewest that
// give each node its share.
//
// Only groups on the same nodes can be merged, so Regroup returns [ErrInvalid] if
// groups is less than the number of distinct node sets. It also returns ErrInvalid
// if a node would run more than 128 groups. If a concurrent call requests a
// different number, Regroup returns [ErrConflict], or ErrInvalid if that number is
// 0.
//
// If ctx is done first, the error says what the shards are waiting for. A requested
// number that later becomes impossible is treated as 0.
func (a *Admin) Regroup(ctx context.Context, groups int) error { return a.node.Regroup(ctx, groups) }

// Settings returns the cluster-wide settings, which take precedence over each
// node's options. A node opened with different values raises an alert.
func (a *Admin) Settings(ctx context.Context) (ClusterSettings, error) { return a.node.Settings(ctx) }

// ChangeSettings updates the cluster-wide settings and returns the result. Zero
// fields are left unchanged.
//
// After a change of ReplicationFactor, replicas are added or removed in the
// background while the cluster keeps serving. [Admin.Health] reports how many
// shards are under-replicated.
//
// ChangeSettings returns [ErrInvalid] for an out-of-range value, for a different
// number of Shards, and for any change on a standalone node.
func (a *Admin) ChangeSettings(ctx context.Context, to ClusterSettings) (ClusterSettings, error) {
	return a.node.ChangeSettings(ctx, to)
}

// Eviction returns the eviction rules in force, sorted by prefix, with their usage.
func (a *Admin) Eviction(ctx context.Context) ([]EvictionStatus, error) { return a.node.Eviction(ctx) }

// SetEviction replaces all eviction rules of the cluster. Without rules it turns eviction
// off. Nodes follow within about a second, but a key that is written after SetEviction
// returns is never evicted under a rule that it removed. A session needs [MayOperate],
// and [MayWrite] on all keys under the rules.
//
// SetEviction returns [ErrInvalid] for invalid or overlapping rules, and on a standalone
// node, whose rules are [Options].Eviction unless they come from a restore. It returns
// [ErrUnavailable] if a node may still run a release without eviction.
func (a *Admin) SetEviction(ctx context.Context, rules []EvictionRule) error {
	return a.node.SetEviction(ctx, rules)
}

// Rebalance plans the replica moves that even out the load across nodes, starts
// them, and returns the plan. On a standalone node the plan is empty.
func (a *Admin) Rebalance(ctx context.Context) (Plan, error) { return a.node.Rebalance(ctx) }

// Drain moves all replicas off a node so that it can be removed. The drain
// continues if the caller leaves the loop; call Drain again to follow its progress.
// On a standalone node, Drain returns [ErrInvalid].
//
// The drained node deletes its replicas. Drain waits only about 10 seconds for a
// node that is down to do so, and does not wait for a node whose disk hangs. Wipe
// such a disk before disposing of it.
//
// If the drain would leave shards with fewer healthy replicas than
// [ClusterOptions].ReplicationFactor, Drain returns [ErrInvalid] and changes
// nothing. Use [Admin.DrainWith] to force it. If another node fails or the
// replication factor is raised during a drain, replicas that have nowhere to go
// stay in place until that node returns, a new node joins, or the drain is forced.
func (a *Admin) Drain(ctx context.Context, nodeID string) iter.Seq2[Progress, error] {
	return a.DrainWith(ctx, nodeID)
}

// DrainWith is like [Admin.Drain], but accepts options such as [Force].
func (a *Admin) DrainWith(ctx context.Context, nodeID string, opts ...AdminOption) iter.Seq2[Progress, error] {
	return work(ctx, "drain", func(ctx context.Context, report func(Progress)) error {
		force, err := resolveAdmin(opts)
		if err != nil {
			return a.node.Refuse(ctx, "drain", err)
		}
		return a.node.Drain(ctx, nodeID, force, report)
	})
}

// DrainLeaders transfers leadership of all shards away from a node, so that reads
// and writes can bypass it, for example while its disk is slow. The node keeps its
// replicas, and avoids leadership until [Admin.Undrain] is called or it restarts.
//
// DrainLeaders returns once other nodes have taken over. After [ErrUnavailable] it
// is safe to retry; if the request reached the node, the node keeps trying in the
// meantime.
func (a *Admin) DrainLeaders(ctx context.Context, nodeID string) error {
	return a.node.DrainLeaders(ctx, nodeID)
}

// Undrain cancels a drain and makes the node active again. The node keeps its
// remaining replicas and gets back its share of the shards.
//
// Undrain also reverses [Admin.DrainLeaders]. If a draining node is unreachable,
// that part takes effect only when the node restarts or Undrain is called again. A
// node with the slow_node alert may lead again until it is next detected as slow.
func (a *Admin) Undrain(ctx context.Context, nodeID string) error { return a.node.Undrain(ctx, nodeID) }

// Remove permanently removes a node from the cluster. The node must be drained, or
// be dead while its shards still have a quorum.
//
// Remove returns [ErrInvalid] if a dead node's replicas cannot be rebuilt elsewhere
// to satisfy the replication factor. Use [Admin.RemoveWith] to force the removal.
// On a standalone node, Remove returns ErrInvalid.
func (a *Admin) Remove(ctx context.Context, nodeID string) error { return a.RemoveWith(ctx, nodeID) }

// RemoveWith is like [Admin.Remove], but accepts options such as [Force].
func (a *Admin) RemoveWith(ctx context.Context, nodeID string, opts ...AdminOption) error {
	if err := a.node.Admit(ctx, "remove"); err != nil {
		return err
	}
	force, err := resolveAdmin(opts)
	if err != nil {
		return a.node.Refuse(ctx, "remove", err)
	}
	return a.node.Remove(ctx, nodeID, force)
}

// TransferLeader makes the given node the leader of a shard. The node must hold a
// replica of the shard, so a standalone node accepts only its own ID.
// TransferLeader waits while the target is down or lagging.
func (a *Admin) TransferLeader(ctx context.Context, shard int, nodeID string) error {
	return a.node.TransferLeader(ctx, shard, nodeID)
}

type (
	// Comparison is the result of [Admin.CompareReplicas].
	//
	//	type Comparison struct {
	//		OK bool // no replica differs or was skipped
	//		// Items and Bytes measure the data found to be equal. Each item counts once,
	//		// including expired items that have not been purged yet.
	//		Items       int64
	//		Bytes       int64
	//		Differences []Difference // up to ten per replica
	//		Skipped     []SkippedReplica
	//	}
	Comparison = base.Comparison
	// Difference is an item whose value, version, expiry or existence differs
	// between replicas.
	//
	//	type Difference struct {
	//		Shard int // -1 for the catalog (members, roles and tokens)
	//		Key   Key // zero for the catalog, or if the caller may not read the key
	//		// Outvoted reports that a majority of replicas agree, in which case Nodes lists
	//		// the dissenters. Otherwise Nodes lists all compared nodes.
	//		Outvoted bool
	//		Nodes    []string
	//	}
	Difference = base.Difference
	// SkippedReplica is a replica that could not be compared completely.
	//
	//	type SkippedReplica struct {
	//		Shard  int // as in Difference
	//		Node   string
	//		Reason string
	//	}
	SkippedReplica = base.SkippedReplica
)

// CompareReplicas checks that all replicas hold the same items. The cluster also
// does this automatically once a day. It changes no data and does not interrupt
// reads or writes. Every node reads all of its data, so the call can take hours;
// only ctx limits it.
//
// Differences and unreachable nodes are not errors, so check Comparison.OK. A node
// that disagrees with the majority raises an alert, and leaves leadership and reads
// to other nodes until a later comparison finds no difference.
//
// CompareReplicas returns [ErrUnavailable] if a shard has no quorum, and
// [ErrInvalid] on a standalone node. On error, the result holds the findings so
// far.
func (a *Admin) CompareReplicas(ctx context.Context) (Comparison, error) {
	return a.node.CompareReplicas(ctx)
}

// LeaderZones returns the zones that should lead, most preferred first. It is empty if
// there is no preference, and on a standalone node. The caller owns the result.
func (a *Admin) LeaderZones(ctx context.Context) ([]string, error) { return a.node.LeaderZones(ctx) }

// SetLeaderZones keeps leaders close to the application. Every shard is then led from
// the first listed zone that has a healthy, current replica of it, and otherwise from any
// zone. Where replicas cannot be spread evenly over the zones, earlier zones get the
// extra ones. An empty list removes the preference. It requires [MayOperate].
//
// SetLeaderZones returns once the list is stored, and leaders follow within seconds. It
// returns [ErrInvalid] for an empty or repeated name, for a zone without a member, and
// on a standalone node.
func (a *Admin) SetLeaderZones(ctx context.Context, zones []string) error {
	return a.node.SetLeaderZones(ctx, zones)
}

// EvictWholeLabel is the node label "cache.evict-whole". While any member has it with the value
// "true", an [EvictionRule] removes only whole primaries, whatever their size. Put it in
// Options.Labels of every node, so that it applies from the start and while other nodes are down.
const EvictWholeLabel = eviction.WholeLabel // "cache.evict-whole"

// Member describes one node of a cluster, as seen by the node that called [Cache.Members].
type Member struct {
	// ID is the node's Options.NodeID.
	ID string
	// Labels are the node's last known labels. See Options.Labels and [Cache.SetLabel].
	Labels map[string]string
	// Started is when the node was opened, by its own clock. All nodes report the same value.
	// It is zero until the node has responded, and for a node whose release predates Members.
	Started time.Time
	// Serving reports whether the node responds, is not closing or fenced, and has reached a
	// majority of its cluster within the last 3 s.
	Serving bool
	// Self marks the node that was asked.
	Self bool
	// Zone is the node's Options.Cluster.Zone. It is empty on a standalone node.
	Zone string
	// ZoneRank is the index of Zone in [Admin.LeaderZones], or the length of that list if Zone is
	// not in it. Leaders are on the healthy nodes with the lowest rank, so clients should prefer those.
	ZoneRank int
	// NoReplicas is the node's Options.Cluster.NoReplicas: it serves all calls, but stores nothing.
	NoReplicas bool
}

// Members returns the nodes of the cluster, ordered by ID. A standalone node returns only
// itself. The caller owns the result.
//
// Members answers from local knowledge, so it is cheap and works without a quorum. In clusters of
// up to 25 nodes, a crashed node stops being Serving within 1 s and an unreachable one within 3 s.
// Nodes can briefly disagree: use Members to route clients, never for mutual exclusion.
//
// The first call in a cluster starts the liveness probes between the nodes and waits for one round,
// at most 2.5 s. Later calls do not block.
func (c *Cache) Members() []Member {
	var members []Member
	for _, m := range c.node.Members() {
		members = append(members, Member(m))
	}
	return members
}

// SetLabel sets one of this node's labels, or removes it if value is empty. Other nodes see the
// change in [Cache.Members] with their next probe, normally within 250 ms. The change is not
// stored. A label outside the limits of Options.Labels returns [ErrInvalid].
func (c *Cache) SetLabel(name, value string) error { return c.node.SetLabel(name, value) }

// UpgradeStatus reports whether an upgrade has been finalized or can still be rolled
// back.
//
//	type UpgradeStatus struct {
//		// Format is the format that the cluster or standalone node uses.
//		Format int
//		// Finalized reports whether Format is at least 5, which the features of 0.3.0
//		// need. It stays true during later upgrades.
//		Finalized bool
//		// Pending reports that Format is not the newest format of this release, so the
//		// upgrade to this release still needs to be finalized.
//		Pending bool
//		// Finalizing reports that finalization has begun. It completes by itself once
//		// all nodes are running this release.
//		Finalizing bool
//		// RollbackTo is the release that the nodes can return to until finalization.
//		// It is empty once finalization has begun, and if quorum loss leaves that unknown.
//		RollbackTo string
//		// Nodes lists all members, sorted by ID.
//		Nodes []NodeFormat
//		// Warning names a standby that may be unable to follow this site after finalization.
//		Warning string
//	}
type UpgradeStatus = base.UpgradeStatus

// NodeFormat describes the formats of one node in an [UpgradeStatus].
//
//	type NodeFormat struct {
//		Node string
//		// NewestFormat is the newest format that the node's release supports, or 0 if
//		// the node did not respond.
//		NewestFormat int
//		// Format is the format that the node's data directory is marked with, or 0 if
//		// that is unknown.
//		Format int
//		// HoldFormat reports whether the node runs with Options.HoldFormat.
//		HoldFormat bool
//		// Error is set if the node did not respond, is still starting or has failed.
//		Error string
//	}
type NodeFormat = base.NodeFormat

// UpgradeStatus returns the format in use and the formats of each node. It waits up
// to 3 seconds for nodes that do not respond, and lists them with an error.
func (a *Admin) UpgradeStatus(ctx context.Context) (UpgradeStatus, error) {
	return a.node.UpgradeStatus(ctx)
}

// FinalizeUpgrade switches the cluster or standalone node to the newest format, which
// enables the features that need it. This cannot be undone: the previous release can
// no longer join, open the data directories or read new backups. It requires
// [MayOperate], and is safe to repeat.
//
// If a node runs an older release, does not respond or has [Options.HoldFormat] set,
// FinalizeUpgrade changes nothing and returns [ErrUnavailable], naming each such
// node. If it is interrupted after all nodes have agreed, the error reports an unknown
// outcome, and the cluster completes the switch once all nodes are running.
func (a *Admin) FinalizeUpgrade(ctx context.Context) error { return a.node.FinalizeUpgrade(ctx) }

// UsesFormat reports whether [UpgradeStatus].Format is at least format. Use it to check
// for a feature that waits for finalization: those of 0.3.0 need format 5, those of 0.4.0
// format 6, those of 0.5.0 format 7, those of 0.6.0 format 8, and those of 0.7.0 format 9.
// It does not block and needs no permission. A node that is cut off from its cluster may
// still report false after finalization.
func (c *Cache) UsesFormat(format int) bool { return c.node.UsesFormat(format) }

// UpgradeFinalized is UsesFormat(5): it reports whether the features of 0.3.0 are
// available, and stays true during later upgrades. To find out whether an upgrade still
// needs to be finalized, check [UpgradeStatus].Pending.
func (c *Cache) UpgradeFinalized() bool { return c.node.Finalized() }
