package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/alerting"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/diagnosis"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// Nodes describes the nodes of the cluster. A standalone node describes only itself.
func (n *Node) Nodes(ctx context.Context) ([]base.NodeInfo, error) {
	return inspect(ctx, n, "nodes", func() ([]base.NodeInfo, error) { return n.nodes(ctx) })
}

func (n *Node) nodes(ctx context.Context) ([]base.NodeInfo, error) {
	if n.member != nil {
		return n.member.cluster.Nodes(ctx)
	}
	state := "active"
	if n.life.Down() {
		state = "failed"
	}
	return []base.NodeInfo{{
		ID: n.id, State: state, Self: true,
		Shards: n.host.NumShards(), Leaders: n.host.NumShards(),
		UsedDisk: n.host.DiskBytes(), Version: base.ReadBuildInfo().Version,
	}}, nil
}

// Shards describes the shards.
func (n *Node) Shards(ctx context.Context) ([]base.ShardInfo, error) {
	return inspect(ctx, n, "shards", func() ([]base.ShardInfo, error) { return n.shards(ctx) })
}

func (n *Node) shards(ctx context.Context) ([]base.ShardInfo, error) {
	if n.member != nil {
		return n.member.cluster.ShardInfos(ctx)
	}
	state := "serving"
	if n.life.Down() {
		state = "unavailable"
	}
	infos := make([]base.ShardInfo, n.host.NumShards())
	for i := range infos {
		s := n.host.Status(base.ShardID(i))
		infos[i] = base.ShardInfo{
			Shard: i, Leader: n.id, Replicas: []string{n.id},
			Applied: s.Applied, Clock: s.Clock, Requests: s.Requests, State: state,
		}
	}
	return infos, nil
}

// NodesOf returns the IDs of the nodes that store key, starting with the leader of its shard.
func (n *Node) NodesOf(key base.Key) []string {
	if n.member == nil {
		return []string{n.id}
	}
	return n.member.cluster.NodesOf(n.host.ShardOf(key))
}

// GroupOf returns the Raft group that stores a key at the moment.
func (n *Node) GroupOf(key base.Key) int {
	if n.member == nil {
		return 0
	}
	return int(n.host.GroupOf(n.host.ShardOf(key)))
}

// Replicas returns the current status of this node's replicas, as far as the node knows it.
func (n *Node) Replicas(ctx context.Context) []replication.ReplicaStatus {
	return n.host.NodeStatus(ctx)
}

// Applied returns the index of the newest entry that each shard of this node has applied.
func (n *Node) Applied() map[int]uint64 { return n.host.Applied() }

// Current reports whether all replicas on this node can serve reads. While a replica catches up, after a restart or a lost
// connection, other nodes serve the reads of its shards.
func (n *Node) Current() bool { return n.host.Current() }

// Stats returns the counters and sizes of this node.
func (n *Node) Stats(ctx context.Context) (base.Stats, error) {
	return inspect(ctx, n, "stats", func() (base.Stats, error) { return n.stats(), nil })
}

func (n *Node) stats() base.Stats {
	var p metrics.Parts
	n.measure(&p)
	stats := n.statsWith(&p)
	stats.Ops = n.metrics.Ops()
	return stats
}

// statsWith returns the node's statistics without the per-operation counters. measure must have filled in p.
func (n *Node) statsWith(p *metrics.Parts) base.Stats {
	waiting, refused := n.host.InFlight()
	stats := base.Stats{
		Node: n.id, Uptime: n.cfg.Clock().Sub(n.opened), Shards: n.host.NumShards(),
		Storage: n.store.Stats(), InFlight: waiting, Refused: refused, Backup: n.backups.Stats(), Reruns: n.host.Reruns(),
	}
	if n.member != nil {
		stats.ClusterID = n.member.cluster.ID()
	}
	all := n.host.DiskBytes()
	stats.Storage.RaftLogBytes, stats.Storage.DiskBytes = max(0, all-stats.Storage.DiskBytes), all
	stats.Storage.SyncP99 = p.SyncP99
	for i := range n.host.NumShards() {
		stats.Requests += int64(n.host.Status(base.ShardID(i)).Requests)
	}
	stats.RequestBytes = n.host.RequestBytes(false)
	return stats
}

// shardTimeout is how long Health waits for the shards. It is below the default timeout of a Kubernetes probe, one second.
const shardTimeout = 500 * time.Millisecond

// diskHangThreshold is how long the disk must be unresponsive before Health reports that the node accepts no writes.
const diskHangThreshold = 10 * time.Second

// Health reports whether this node can serve reads and writes. It also works on a fenced node.
func (n *Node) Health(ctx context.Context) (base.Health, error) {
	return inspect(ctx, n, "health", func() (base.Health, error) { return n.health(ctx), nil })
}

func (n *Node) health(ctx context.Context) base.Health {
	h := base.Health{Reads: true, Writes: true, Problems: []string{}}
	if err := n.life.Err(); err != nil {
		h.Reads, h.Writes = false, false
		h.Problems = append(h.Problems, err.Error())
	} else if err := n.host.Writable(); err != nil {
		h.Writes = false
		h.Problems = append(h.Problems, err.Error())
	} else if waits := time.Duration(n.diskWaits.Load()); waits >= diskHangThreshold {
		h.Writes = false
		h.Problems = append(h.Problems, fmt.Sprintf("the disk has not responded for %v", waits.Round(time.Second)))
	} else if hang, hangs := n.store.Watchdog().Check(); hang.Lost() || hangs && n.host.Withdrawn.Load() {
		h.Writes = false // the alert, added below, gives the reason
	}
	if n.audit != nil && n.cfg.Audit.Strict && n.audit.Err() != nil { // the alert, added below, gives the reason
		h.Reads, h.Writes = false, false
	}
	if err := n.site.CheckBound(); err != nil {
		h.Writes = false
		h.Problems = append(h.Problems, err.Error())
	}
	h.OK = h.Reads && h.Writes && !n.outOfDescriptors.Load() // the alert, added below, gives the reason
	if n.member != nil && h.Reads {
		n.askShards(ctx, &h)
	}
	down := n.listDownNodes(&h)
	for _, a := range n.metrics.Alerts() { // including alerts about other nodes
		if down && diagnosis.FollowsFromSilence(a.Name) {
			continue
		}
		if a.Name != alertDisk && a.Name != alertFenced && a.Name != alerting.NoLeader && !slices.Contains(h.Problems, a.Message) {
			h.Problems = append(h.Problems, a.Message)
		}
	}
	return h
}

// listDownNodes reports whether any nodes are down. If so, it lists them first in h.Problems, because they usually cause the other problems.
func (n *Node) listDownNodes(h *base.Health) bool {
	if n.member == nil {
		return false
	}
	down, all := n.member.cluster.Down()
	if len(down) == 0 {
		return false
	}
	h.Problems = slices.Insert(h.Problems, 0, diagnosis.Down(down, all))
	return true
}

// askShards checks whether the shards of the cluster respond and are fully replicated, and records the result in h.
func (n *Node) askShards(caller context.Context, h *base.Health) {
	ctx, cancel := context.WithTimeout(caller, shardTimeout)
	defer cancel()
	if silent, all := n.host.UnavailableShards(ctx), n.host.NumShards(); silent > 0 {
		h.OK = false
		effect := "they serve only stale reads"
		if n.cfg.noReplicas() {
			effect = "this node has no replicas to serve them from"
		}
		why := "have no leader reachable from this node; " + effect
		if cutOff := n.host.PartitionedFor(); cutOff > 0 {
			why = fmt.Sprintf("have not responded to this node for %v; %s", cutOff.Round(time.Second), effect)
		} else if caller.Err() != nil {
			why = "did not respond before the caller's deadline"
		}
		h.Problems = append(h.Problems, fmt.Sprintf("%d of %d shards %s", silent, all, why))
		if silent == all {
			h.Reads, h.Writes = false, false
		}
	}
	if down, _ := n.member.cluster.Down(); len(down) > 0 {
		return // the nodes that are down already explain the missing replicas
	}
	if underReplicated := n.member.cluster.UnderReplicated(); underReplicated != "" {
		h.Problems = append(h.Problems, underReplicated)
	}
}

// HotKeys returns the k keys with the most recent accesses, among the keys that the caller may read.
func (n *Node) HotKeys(ctx context.Context, k int) ([]base.HotKey, error) {
	return inspect(ctx, n, "hotkeys", func() ([]base.HotKey, error) {
		return readable(n, k, n.metrics.Hot, func(h base.HotKey) base.Key { return h.Key }), nil
	})
}

// SlowOps returns the latest k slow operations, omitting operations on keys that the caller may not read.
func (n *Node) SlowOps(ctx context.Context, k int) ([]base.SlowOp, error) {
	return inspect(ctx, n, "slowops", func() ([]base.SlowOp, error) {
		return readable(n, k, n.metrics.SlowOps, func(o base.SlowOp) base.Key { return o.Key }), nil
	})
}

// readable returns the first k entries of a list that the caller may see. An entry about one key requires permission to read that
// key. An entry without a key requires permission to read all keys, because its error may mention any of them. list(n) returns the
// first n entries of the unfiltered list.
func readable[T any](n *Node, k int, list func(int) []T, key func(T) base.Key) []T {
	if n.who == nil {
		return list(k)
	}
	all := slices.DeleteFunc(list(math.MaxInt), func(entry T) bool {
		if key := key(entry); !key.IsZero() {
			return n.who.MayRead(key) != nil
		}
		return n.who.MayScan(base.All()) != nil
	})
	return all[:min(k, len(all))]
}

// Alerts returns the active alerts.
func (n *Node) Alerts(ctx context.Context) ([]base.Alert, error) {
	return inspect(ctx, n, "alerts", func() ([]base.Alert, error) { return n.metrics.Alerts(), nil })
}

// Flush writes the memtables to disk.
func (n *Node) Flush(ctx context.Context) error {
	return n.manage(ctx, call{op: metrics.OpFlush}, -1, n.begin, func() error { return n.store.Flush(ctx) })
}

// Compact compacts the whole store.
func (n *Node) Compact(ctx context.Context, progress func(base.Progress)) error {
	return n.manage(ctx, call{op: metrics.OpCompact}, -1, n.begin, func() error { return n.store.Compact(ctx, progress) })
}

// Rebalance spreads the shards evenly across the nodes. It does nothing on a standalone node.
func (n *Node) Rebalance(ctx context.Context) (base.Plan, error) {
	plan := base.Plan{Moves: []base.Move{}}
	err := n.manage(ctx, call{name: "rebalance"}, -1, n.begin, func() (err error) {
		if n.member != nil {
			plan, err = n.member.cluster.Rebalance(ctx)
		}
		return err
	})
	if err != nil {
		return base.Plan{}, err
	}
	return plan, nil
}

// Regroup sets how many raft groups the shards are divided into.
func (n *Node) Regroup(ctx context.Context, groups int) error {
	return n.manage(ctx, call{name: "regroup", about: fmt.Sprintf("%d groups", groups)}, -1, n.begin, func() error {
		if n.member == nil {
			return nil
		}
		return n.member.cluster.Regroup(ctx, groups)
	})
}

// ChangeSettings changes the options that all nodes share.
func (n *Node) ChangeSettings(ctx context.Context, to base.ClusterSettings) (now base.ClusterSettings, err error) {
	err = n.manageCluster(ctx, call{name: "changesettings", about: aboutSettings(to)}, -1, func(c *cluster.Cluster) error {
		now, err = c.ChangeSettings(ctx, to)
		return err
	})
	return now, err
}

// aboutSettings describes the settings that a change sets, for the audit log and the event log.
func aboutSettings(to base.ClusterSettings) string {
	var set []string
	if to.ReplicationFactor != 0 {
		set = append(set, fmt.Sprintf("replication factor %d", to.ReplicationFactor))
	}
	if to.DeadNodeGrace != 0 {
		set = append(set, fmt.Sprintf("dead node grace %v", to.DeadNodeGrace))
	}
	return strings.Join(set, ", ")
}

// aboutNode describes the target of a drain or a removal, for the audit log and the event log.
func aboutNode(node string, force bool) string {
	if force {
		return node + " by force"
	}
	return node
}

// Undrain returns a draining node to the active state.
func (n *Node) Undrain(ctx context.Context, node string) error {
	return n.manageCluster(ctx, call{name: "undrain", about: node}, -1, func(c *cluster.Cluster) error { return c.Undrain(ctx, node) })
}

// Drain moves all replicas off a node. With force, it does so even if that leaves too few replicas.
func (n *Node) Drain(ctx context.Context, node string, force bool, progress func(base.Progress)) error {
	begun := false
	c := call{name: "drain", about: aboutNode(node, force), begun: &begun}
	return n.manageCluster(ctx, c, -1, func(members *cluster.Cluster) error {
		return members.Drain(ctx, node, force, func(p base.Progress) {
			if !begun && n.audit != nil {
				r := n.record(&c, nil)
				r.Outcome = "begun"
				_ = n.audit.Append(r) // a failing audit log is reported when the call's final record is written
			}
			begun = true
			progress(p)
		})
	})
}

// DrainLeaders moves all leaderships off a node, and keeps them off until Undrain is called or the node restarts.
func (n *Node) DrainLeaders(ctx context.Context, node string) error {
	return n.manageCluster(ctx, call{name: "drainleaders", about: node}, -1, func(c *cluster.Cluster) error { return c.DrainLeaders(ctx, node) })
}

// Remove removes a node from the cluster. With force, it does so even if that leaves too few replicas.
func (n *Node) Remove(ctx context.Context, node string, force bool) error {
	return n.manageCluster(ctx, call{name: "remove", about: aboutNode(node, force)}, -1, func(c *cluster.Cluster) error { return c.Remove(ctx, node, force) })
}

// Leave drains and removes this node, and then closes it.
func (n *Node) Leave(ctx context.Context) error {
	if err := n.manageCluster(ctx, call{name: "leave", about: n.id}, -1, func(c *cluster.Cluster) error { return c.Leave(ctx) }); err != nil {
		return err
	}
	return n.Close()
}

// SnapshotsInUse returns the number of reads that Leave would wait for.
func (n *Node) SnapshotsInUse() int { return n.host.SnapshotsInUse() }

// TransferLeader makes node the leader of a shard. On a standalone node, which leads every shard, a transfer to itself succeeds.
func (n *Node) TransferLeader(ctx context.Context, shard int, node string) error {
	c := call{name: "transferleader", about: node}
	if n.member == nil && shard >= 0 && shard < n.host.NumShards() && node == n.id {
		return n.manage(ctx, c, shard, n.begin, func() error { return nil })
	}
	return n.manageCluster(ctx, c, shard, func(c *cluster.Cluster) error { return c.TransferLeader(ctx, shard, node) })
}

// manageCluster is manage for an administrative call that needs a cluster. It fails on a standalone node.
func (n *Node) manageCluster(ctx context.Context, c call, shard int, fn func(*cluster.Cluster) error) error {
	return n.manage(ctx, c, shard, n.begin, func() error {
		if n.member == nil {
			return errStandalone()
		}
		return fn(n.member.cluster)
	})
}

// VerifyBackup checks every byte of a backup, like the package-level VerifyBackup, but checks permissions and uses this node's master
// keys. It records the result, so that the backup schedule counts an intact backup and ignores a corrupt one.
func (n *Node) VerifyBackup(ctx context.Context, dir string) error {
	return n.manageBackup(ctx, call{name: "verifybackup", about: dir}, checkContext, func() error {
		err := storage.VerifyBackup(ctx, n.cfg.Storage.Keys, dir)
		n.noteVerified(dir, err)
		if err == nil {
			n.backups.Set(dir, n.backups.UnverifiedIn(dir))
		} else if errors.Is(err, base.ErrCorrupt) {
			n.forgetBackup(ctx, dir)
		}
		return err
	})
}

// VerifyBackup checks every byte of a backup.
func VerifyBackup(ctx context.Context, dir string) error {
	return Offline(ctx, "verifybackup", func() error { return storage.VerifyBackup(ctx, nil, dir) })
}

// Offline runs fn, an operation that needs no open node, and converts its error to a *base.Error for op.
func Offline(ctx context.Context, op string, fn func() error) error {
	err := checkContext(ctx)
	if err == nil {
		err = fn()
	}
	if err != nil {
		return failOutside(op, err)
	}
	return nil
}
