package node

import (
	"context"
	"fmt"
	"iter"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/indexes"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// restoredPolicy carries the roles and eviction rules from a backup or an archive into the new directory.
type restoredPolicy struct {
	withRoles bool
	cluster   string                 // the ID of the cluster that the backup was taken from
	former    replication.FormerSite // the site that the data came from; set by take
	savedPolicy
}

// take moves the saved roles and eviction rules from a restored store into r, and detaches the store from its former site, so that a
// standalone node can open it.
func (r *restoredPolicy) take(store *storage.Store) (err error) {
	if r.roles, err = takeNodeEntry(store, rolesEntry); err != nil {
		return err
	}
	if r.withRoles && r.roles == nil {
		return fmt.Errorf("%w: the backup contains no roles; restore without roles, or use a backup that includes them", base.ErrInvalid)
	}
	if r.eviction, err = takeNodeEntry(store, evictionEntry); err != nil {
		return err
	}
	r.former, err = replication.LeaveSite(store, r.cluster) // also waits until the changes above are durable
	return err
}

// takeNodeEntry removes a metadata entry of storage.NodeShard and returns its value, or nil if the entry does not exist.
func takeNodeEntry(store *storage.Store, key string) ([]byte, error) {
	value, found, err := store.Space(storage.NodeShard).Value(storage.KindMeta, []byte(key))
	if err != nil || !found {
		return nil, err
	}
	b := store.NewBatch()
	defer b.Release()
	b.Unset(storage.NodeShard, storage.KindMeta, []byte(key))
	return value, b.Apply()
}

// follow yields the archived changes unmodified, and stores the newest policy among them in r.
func (r *restoredPolicy) follow(changes iter.Seq2[[]storage.Change, error]) iter.Seq2[[]storage.Change, error] {
	return func(yield func([]storage.Change, error) bool) {
		for list, err := range changes {
			for i := 0; i < len(list) && err == nil; i++ {
				err = r.apply(&list[i])
			}
			if !yield(list, err) {
				return
			}
		}
	}
}

func (r *restoredPolicy) apply(c *storage.Change) error {
	buf, ok := replication.RecordedPolicy(c)
	if !ok {
		return nil
	}
	p, err := decodeSavedPolicy(buf)
	if err == nil && p.epoch >= r.epoch { // two nodes may have recorded their policies out of order
		r.savedPolicy = p
	}
	return err
}

// save writes the policy to the files that the node reads at its first start. It must run before the new directory can be opened.
func (r *restoredPolicy) save(store *storage.Store) error {
	if len(r.eviction) > 0 {
		if _, err := cluster.DecodeEviction(r.eviction); err != nil {
			return err
		}
		if err := store.Files().Save(cluster.EvictionFile, r.eviction); err != nil {
			return err
		}
	}
	if !r.withRoles {
		return nil
	}
	if _, err := cluster.DecodePolicy(r.roles); err != nil {
		return err
	}
	return store.Files().Save(cluster.PolicyFile, r.roles)
}

// finish completes a store that has all its data: it rebuilds the write guards of the indexed tables, and saves the policy.
func (r *restoredPolicy) finish(ctx context.Context, store *storage.Store) error {
	if _, err := indexes.AfterRestore(ctx, store, false); err != nil {
		return err
	}
	return r.save(store)
}

// takeAndFinish runs take and finish on the same store, for a restore that keeps the backup's shard count.
func (r *restoredPolicy) takeAndFinish(ctx context.Context, store *storage.Store) error {
	if err := r.take(store); err != nil {
		return err
	}
	return r.finish(ctx, store)
}
