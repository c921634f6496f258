package replication

import (
	"context"
	"fmt"
	"iter"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/recovery"
	"github.com/distributedcache/cache/replication/internal/sololog"
	"github.com/distributedcache/cache/shard"
	"github.com/distributedcache/cache/storage"
)

// Adopt turns the shards of a standalone store into the first replicas of a cluster. It may be repeated until the store belongs
// to a cluster. Versions continue from where they were.
func Adopt(store *storage.Store) error {
	head, err := sololog.LoadHead(store)
	if err != nil {
		return err
	}
	return kvfsm.Adopt(store, head.Clock())
}

// Split turns the one shard of a standalone node into several, see storage.Store.Split. Versions, expiry times, request IDs and the cursors of
// watches stay valid.
func Split(ctx context.Context, store *storage.Store, shards int, progress func(bytes int64)) error {
	splitter, err := kvfsm.NewSplitter(ctx, store, shards)
	if err != nil {
		return err
	}
	shardOf := func(primary string) base.ShardID { return shard.Of(primary, shards) }
	return store.Split(ctx, storage.SplitPlan{Shards: shards, ShardOf: shardOf, Place: splitter.Place, Progress: progress})
}

// IsFenced reports whether a store that is not running holds the data of a standby, or of a demoted primary.
func IsFenced(store *storage.Store) (bool, error) {
	site, err := kvfsm.LoadSite(store.Space(siteShard))
	return err == nil && site.Fenced, err
}

// Lineage returns the prefix that a cluster's ID must have when the cluster is bootstrapped from this standalone store. With
// that prefix, the cluster inherits the store's lineage, so watch cursors stay valid.
func Lineage(store *storage.Store) (string, error) {
	l, err := sololog.OpenLineage(store, true)
	if err != nil {
		return "", err
	}
	id, err := l.Get()
	return fmt.Sprintf("%08x", id), err
}

// MakeStandalone converts a store that was restored from a Snapshot into the store of a standalone node. It has no effect on a
// store that is already standalone.
func MakeStandalone(store *storage.Store) error {
	_, err := recovery.LeaveSite(store, "")
	return err
}

// FormerSite describes the site from which the data of a restored or recovered store came.
type FormerSite = recovery.FormerSite

// LeaveSite is MakeStandalone, and returns the site that the store has left. cluster is empty for the data of a standalone node.
func LeaveSite(store *storage.Store, cluster string) (FormerSite, error) {
	return recovery.LeaveSite(store, cluster)
}

// RecoverConfig says what to recover, and into which directory.
type RecoverConfig = recovery.Config

// Recover creates the data directory of a standalone node from the surviving directories of a cluster. See internal/recovery.
func Recover(ctx context.Context, cfg RecoverConfig) (base.RecoverReport, error) {
	return recovery.Run(ctx, cfg)
}

// Reshard copies a store into one with a different number of shards. See internal/recovery.
func Reshard(ctx context.Context, from, into *storage.Store) error {
	return recovery.Reshard(ctx, from, into)
}

// UncopiedRequests returns how many of the oldest request IDs Reshard would omit for a store with the given number of shards.
func UncopiedRequests(from *storage.Store, shards int) (int, error) {
	return kvfsm.UncopiedRequests(from, shards)
}

// RollForward applies archived changes to a store that MakeStandalone has prepared: see internal/recovery.
func RollForward(ctx context.Context, store *storage.Store, changes iter.Seq2[[]storage.Change, error], to base.Version) error {
	return recovery.RollForward(ctx, store, changes, to)
}

// Snapshot is a consistent state of all shards of a cluster: see internal/recovery.
type Snapshot = recovery.Snapshot

// Snapshot returns a consistent state of all shards that includes every write acknowledged by any node before the call. nodes
// lists all nodes that may be serving requests. bystanders is the subset of them whose disks must not be used. Writes pause for
// a few milliseconds. The caller must close the snapshot.
func (h *Host) Snapshot(ctx context.Context, nodes []string, bystanders ...string) (*Snapshot, error) {
	if err := h.Barrier(ctx); err != nil { // waits until all groups have leaders
		return nil, err
	}
	return recovery.TakeSnapshot(ctx, h.raft.cfg.Router, nodes, len(h.Shards), bystanders...)
}

// replicas implements recovery.Replicas.
type replicas struct{ *Host }

// Machines implements recovery.Replicas. If this node's data differs from that of the majority (Outvoted), its replicas count
// only while they still serve reads.
func (h replicas) Machines() map[base.ShardID]*kvfsm.Machine {
	all := map[base.ShardID]*kvfsm.Machine{}
	for _, s := range h.Shards {
		if r := s.Replica(); r != nil && (r.Current || !h.Outvoted.Load()) {
			all[s.ID] = r.Machine
		}
	}
	return all
}

// Leader implements recovery.Replicas.
func (h replicas) Leader(group base.GroupID) (node string, term uint64) {
	g := h.raft.group(group)
	leader, term := h.raft.engine.Leader(group)
	if leader == 0 {
		return "", term
	}
	return g.NodeOf(leader), term
}

// Passed implements recovery.Replicas.
func (h replicas) Passed(group base.GroupID) uint64 { return h.raft.engine.LastApplied(group) }

// ToldBeyond implements recovery.Replicas.
func (h replicas) ToldBeyond(group base.GroupID, index uint64) []string {
	return h.raft.engine.NodesSentCommitAbove(group, index)
}
