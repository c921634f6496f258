package indexes

import (
	"context"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// Keeper holds a node's in-memory state about tables, and does their background work. Programs may create a Table for each request,
// so any state that must outlast a call is kept here. Its methods may be called concurrently.
type Keeper struct {
	host  *replication.Host
	store Store
	// Cleaner removes the entries of rows that are gone.
	Cleaner Cleaner

	mu     sync.Mutex // protects tables
	tables map[Rows]*tableState
}

// tableState is what a Keeper knows about one table.
type tableState struct {
	// gate is a lock that is held while the table's index functions are checked (see sample.go). It is a channel so that a waiting
	// call can be canceled.
	gate   chan struct{}
	claims reservations

	mu              sync.Mutex           // protects the fields below
	version         base.Version         // the version of the record for which verdicts is valid
	verdicts        map[functionID]error // the results of checking the index functions; nil if one passed
	nextDeclaration map[string]time.Time // when the declaration of each unbuilt index is due next, by index name
}

// NewKeeper returns the keeper of a node. It starts nothing.
func NewKeeper(h *replication.Host) *Keeper {
	k := &Keeper{host: h, store: HostStore(h)}
	k.Cleaner.init(h, k.store)
	return k
}

// keeperOf returns the keeper of the node that runs an application's transaction, or nil for any other transaction.
func keeperOf(tx *Tx) *Keeper {
	k, _ := tx.Attachment.(*Keeper)
	return k
}

// Store returns a Store for this node that acts with the permissions of the process.
func (k *Keeper) Store() Store { return k.store }

func (k *Keeper) table(rows Rows) *tableState {
	k.mu.Lock()
	defer k.mu.Unlock()
	state := k.tables[rows]
	if state != nil {
		return state
	}
	if k.tables == nil || len(k.tables) >= base.MaxTables { // start afresh, because the state of dropped tables is never removed otherwise
		k.tables = map[Rows]*tableState{}
	}
	state = &tableState{gate: make(chan struct{}, 1), nextDeclaration: map[string]time.Time{}}
	k.tables[rows] = state
	return state
}

// abandonedAfter is how long an index can be in the state dropping before Survey assumes that the drop was interrupted.
const abandonedAfter = 5 * time.Minute

// Survey finishes interrupted work: it adds the guards that tables still lack after an upgrade was finalized, and deletes the
// entries of dropped indexes. It returns the tables as they were before these changes. One node of a cluster calls it periodically.
func (k *Keeper) Survey(ctx context.Context) (infos []TableInfo, _ error) {
	tables, err := k.store.tables(ctx)
	if err != nil || len(tables) == 0 {
		return nil, err
	}
	if infos, err = k.List(ctx); err != nil || !k.host.UsesFormat(base.Format070) {
		return infos, err
	}
	for _, table := range tables {
		abandoned := table.record != nil && k.host.Now().Sub(table.version.Time()) >= abandonedAfter
		if !abandoned {
			continue
		}
		if err := table.removeDropped(ctx, k.store, table.record.ids(dropping)); err != nil {
			return infos, err
		}
	}
	return infos, GuardTables(ctx, k.store)
}

// List returns all tables, in the order of their prefixes.
func (k *Keeper) List(ctx context.Context) (tables []TableInfo, _ error) {
	err := k.store.View(ctx, func(tx *Tx) (err error) {
		tables, err = list(tx)
		return err
	})
	return tables, err
}
