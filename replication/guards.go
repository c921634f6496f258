package replication

import (
	"context"
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/sololog"
	"github.com/distributedcache/cache/storage"
)

// ChangeGuard makes the commit set or remove a table's guard on every shard. A table guard makes a shard refuse writes that
// would bypass the table's indexes. The cluster must use base.Format070.
func (tx *Tx) ChangeGuard(change base.TableGuard) {
	tx.guardChanges = slices.DeleteFunc(tx.guardChanges, func(g base.TableGuard) bool { return g.TableRows == change.TableRows })
	tx.guardChanges = append(tx.guardChanges, change)
}

// HasLocalGuard reports whether this node has replicas, and all of them guard a table.
func (tx *Tx) HasLocalGuard(table base.TableRows) (has bool) {
	for _, s := range tx.h.Shards {
		if r := s.Replica(); r != nil {
			if has = r.Machine.HasGuard(table); !has {
				return false
			}
		}
	}
	return has
}

// MayOperate returns an error unless the transaction's caller has the permission to remove or change indexes.
func (tx *Tx) MayOperate() error {
	if tx.guard == nil {
		return nil
	}
	return tx.guard.MayOperate()
}

// IgnoreUse keeps the transaction's further reads from counting as accesses when eviction picks its victims.
func (tx *Tx) IgnoreUse() { tx.ignoresUse = true }

// LedShards returns the shards that this node leads, unless they are fenced.
func (h *Host) LedShards() (shards []base.ShardID) {
	for _, s := range h.Shards {
		if _, led := (evictionShards{h}).Led(s.ID); led {
			shards = append(shards, s.ID)
		}
	}
	return shards
}

// LocalGuards returns the guards of one of this node's replicas, which must not be changed. It does not wait.
func (h *Host) LocalGuards() []base.TableGuard {
	for _, s := range h.Shards {
		if r := s.Replica(); r != nil {
			return r.Machine.Guards()
		}
	}
	return nil
}

// TakeRemovedRows yields how many rows of guarded tables were removed since the last call, on the shards that this node leads.
// A table can appear once for each shard.
func (h *Host) TakeRemovedRows() iter.Seq2[base.TableRows, base.RemovedRows] {
	return func(yield func(base.TableRows, base.RemovedRows) bool) {
		for _, s := range h.Shards {
			r := s.Replica()
			if r == nil {
				continue
			}
			for table, removed := range r.Machine.TakeRemovedRows() {
				if _, led := (evictionShards{h}).Led(s.ID); led && !yield(table, removed) {
					return
				}
			}
		}
	}
}

// ScanShards yields the items that the given shards have in a range, in order and from one snapshot. ro.Limit is only a hint.
func (h *Host) ScanShards(ctx context.Context, shards []base.ShardID, r base.Range, ro base.ReadOptions) iter.Seq2[base.Item, error] {
	return func(yield func(base.Item, error) bool) {
		v, err := h.ViewRange(ctx, shards, r, ro)
		if err != nil {
			yield(base.Item{}, err)
			return
		}
		defer v.Close()
		v.Scan(ctx, shards, r, ro)(yield)
	}
}

// ReplaceGuards replaces the table guards of all shards, in a store that no Host is using.
func ReplaceGuards(store *storage.Store, guards []base.TableGuard) error {
	return kvfsm.ReplaceGuards(store, guards)
}

// WriteOffline applies changes to the store of a standalone node that is not running. All changes get the store's next version.
func WriteOffline(ctx context.Context, store *storage.Store, changes []storage.Change) error {
	head, err := sololog.LoadHead(store)
	if err != nil {
		return err
	}
	version := head.Clock() + 1
	for i := range changes {
		changes[i].Version = version
		changes[i].Record.Version = version
	}
	return RollForward(ctx, store, func(yield func([]storage.Change, error) bool) { yield(changes, nil) }, version)
}
