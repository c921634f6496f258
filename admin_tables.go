package cache

import (
	"context"

	"github.com/distributedcache/cache/internal/indexes"
)

// TableInfo describes an [IndexedTable], as its record stores it.
//
//	type TableInfo struct {
//		Name            string
//		PrimaryPrefix   string
//		SecondaryPrefix string
//		Indexes         []IndexInfo
//		Error           string // why the table's record cannot be read; then only the prefixes are set
//	}
type TableInfo = indexes.TableInfo

// IndexInfo describes an index of a table.
//
//	type IndexInfo struct {
//		Name      string
//		Unique    bool
//		State     IndexState
//		BuiltRows int64 // during a build: the rows up to the last checkpoint
//		// Unverified means that the index is older than the guard of its table, so earlier writes may have bypassed it.
//		Unverified bool
//		// Since is when the index was declared, when its build last made progress, or else when the table last changed.
//		Since time.Time
//	}
type IndexInfo = indexes.IndexInfo

// IndexState is [IndexDeclared], [IndexBuilding], [IndexReady], [IndexSuspended] or [IndexDropping].
//
//	type IndexState string
type IndexState = indexes.IndexState

// The states of an index.
const (
	// IndexDeclared means that a program which declares the index has written in the last hour,
	// but no build has begun. The index is neither maintained nor enforced.
	IndexDeclared = indexes.IndexDeclared
	// IndexBuilding means that writers maintain the index, but its build has not finished.
	IndexBuilding = indexes.IndexBuilding
	// IndexReady means that lookups can use the index.
	IndexReady = indexes.IndexReady
	// IndexSuspended means that the index has no entries until the next build. See
	// [Admin.SuspendIndexes].
	IndexSuspended = indexes.IndexSuspended
	// IndexDropping means that the index was dropped, but its entries may remain.
	IndexDropping = indexes.IndexDropping
)

// Tables lists the indexed tables with their indexes, in the order of their prefixes. A table
// appears with its first write or build. It requires [MayMonitor].
func (a *Admin) Tables(ctx context.Context) ([]TableInfo, error) { return a.node.Tables(ctx) }

// SuspendIndexes lets any write store the rows of an indexed table, for a bulk import. It deletes
// the entries of all its indexes. Until [IndexedTable.Build] has finished, lookups return
// [ErrIndexNotReady], and so does a write of the table that would add a unique value.
//
// table is the name. If several tables have that name, pass the prefixes instead, as
// K(primaryPrefix, secondaryPrefix).String(). It returns [ErrNotFound] if there is no such table.
// It requires [MayOperate], and a finalized upgrade from 0.6.0. After an error, call it again.
func (a *Admin) SuspendIndexes(ctx context.Context, table string) error {
	return a.node.SuspendIndexes(ctx, table)
}

// DropIndex is [IndexedTable.Drop] without a schema. See [Admin.SuspendIndexes] for table. It
// requires [MayOperate].
func (a *Admin) DropIndex(ctx context.Context, table, index string) error {
	return a.node.DropIndex(ctx, table, index)
}

// DropTable is [IndexedTable.DropAll] without a schema, so it keeps the rows. See
// [Admin.SuspendIndexes] for table. It requires [MayOperate].
func (a *Admin) DropTable(ctx context.Context, table string) error {
	return a.node.DropTable(ctx, table)
}
