package indexes

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// AfterRestore derives the guards of a restored or recovered store from the records of its tables, because archives and changes of
// the shard count preserve only keys. The store must belong to a standalone node that is not running, and its cluster format must
// already be set.
//
// torn says that transactions may have survived only in part, so that rows may lack their entries. AfterRestore then suspends all
// indexes, and returns the names of their tables.
func AfterRestore(ctx context.Context, store *storage.Store, torn bool) (suspendedTables []string, _ error) {
	tables, err := readTablesOffline(ctx, store)
	if err != nil {
		return nil, err
	}
	canGuard := store.ClusterFormat() >= base.Format070
	var changes []storage.Change
	var guards []base.TableGuard
	for _, table := range tables {
		next := table.record.edited(canGuard && torn)
		if torn && next.hasMaintainedIndex() {
			next.suspend()
			next.indexes = slices.DeleteFunc(next.indexes, func(index listedIndex) bool { return index.state == dropping })
			entries := table.entries()
			changes = append(changes, storage.Change{Kind: base.EventDeleteRange, Key: entries.Start, End: entries.End})
			suspendedTables = append(suspendedTables, next.name)
		}
		if !canGuard {
			next.unguard()
		}
		if encoded := next.encode(); !slices.Equal(encoded, table.record.encode()) {
			changes = append(changes, storage.Change{Kind: base.EventPut, Key: table.recordKey(), Record: storage.Record{Value: encoded}})
		}
		if next.guarded() {
			guards = append(guards, table.guard(next))
		}
	}
	if len(changes) > 0 {
		if err := replication.WriteOffline(ctx, store, changes); err != nil {
			return nil, err
		}
	}
	return suspendedTables, replication.ReplaceGuards(store, guards)
}

// readTablesOffline returns the tables of a store whose records can be read.
func readTablesOffline(ctx context.Context, store *storage.Store) (tables []storedTable, _ error) {
	snap, err := store.NewSnapshot()
	if err != nil {
		return nil, err
	}
	defer snap.Close()
	scanner := snap.Scan()
	defer scanner.Close()
	for shard := range base.ShardID(store.Identity().Shards) {
		items, _, err := scanner.Page(ctx, nil, storage.PageRequest{Shard: shard, Range: base.PrimaryPrefix(recordPrefix)})
		if err != nil {
			return nil, err
		}
		for _, item := range items {
			if table, _ := storedTableOf(item); table.record != nil {
				tables = append(tables, table)
			}
		}
	}
	return tables, nil
}
