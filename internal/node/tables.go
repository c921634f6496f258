package node

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/indexes"
)

// The administrative calls that change tables.
const (
	opSuspendIndexes = "suspendindexes"
	opDropIndex      = "dropindex"
	opDropTable      = "droptable"
)

const (
	// alertIndexes is raised for an index that has been waiting for an operator for unfinishedIndexGrace.
	alertIndexes         = "index_unfinished"
	unfinishedIndexGrace = time.Hour
	// maxNamedIndexes bounds the indexes that the alert or a diagnosis names.
	maxNamedIndexes = 10
	// surveyTimeout bounds one run of surveyTables. diagnosisTimeout bounds how long a diagnosis waits for the list of tables.
	surveyTimeout    = time.Minute
	diagnosisTimeout = 2 * time.Second
)

// tableWork is the state of a node's background jobs for indexed tables. The alert loop starts each job in its own goroutine, because
// a job may take long.
type tableWork struct {
	keeper    *indexes.Keeper
	surveying atomic.Bool
	cleaning  atomic.Bool
}

// Tables lists the indexed tables. The result shows no row, so it needs no permission on keys.
func (n *Node) Tables(ctx context.Context) ([]indexes.TableInfo, error) {
	return inspect(ctx, n, "tables", func() ([]indexes.TableInfo, error) {
		if err := n.beginRead(ctx); err != nil {
			return nil, err
		}
		return n.tables.keeper.List(ctx)
	})
}

// SuspendIndexes stops the maintenance of a table's indexes until its next build, so that its rows can be written directly.
func (n *Node) SuspendIndexes(ctx context.Context, table string) error {
	return n.changeTable(ctx, call{name: opSuspendIndexes, about: table}, func(store indexes.Store) error {
		return indexes.Suspend(ctx, store, table)
	})
}

// DropIndex removes an index of a table.
func (n *Node) DropIndex(ctx context.Context, table, index string) error {
	return n.changeTable(ctx, call{name: opDropIndex, about: table + " " + index}, func(store indexes.Store) error {
		return indexes.DropIndex(ctx, store, table, index)
	})
}

// DropTable removes the indexes and the record of a table, and keeps its rows.
func (n *Node) DropTable(ctx context.Context, table string) error {
	return n.changeTable(ctx, call{name: opDropTable, about: table}, func(store indexes.Store) error {
		return indexes.DropTable(ctx, store, table)
	})
}

func (n *Node) changeTable(ctx context.Context, c call, change func(indexes.Store) error) error {
	return n.manage(ctx, c, -1, n.beginData, func() error { return n.confirmData(ctx, change(n.tables.keeper.Store())) })
}

// guardTables installs the write guards, which reject direct writes of rows, for the tables that were created before the upgrade was
// finalized. It does nothing on a standby, which replays the guards from its primary.
func (n *Node) guardTables(ctx context.Context) error {
	if n.site.Role() != base.SitePrimary {
		return nil
	}
	if err := indexes.GuardTables(ctx, n.tables.keeper.Store()); err != nil {
		return fmt.Errorf("the upgrade is finalized, but some indexed tables are not guarded yet, which the cache keeps trying: %w", err)
	}
	return nil
}

// startTableWork starts the cleanup of index entries if it is due, and surveyTables if survey is set. It never starts a job that is still
// running.
func (n *Node) startTableWork(ctx context.Context, survey bool) {
	t := &n.tables
	if t.keeper.Cleaner.Due() && t.cleaning.CompareAndSwap(false, true) {
		n.workers.Go(func() {
			defer t.cleaning.Store(false)
			if err := t.keeper.Cleaner.Run(ctx); err != nil && ctx.Err() == nil {
				n.cfg.Logger.Warn("failed to remove the index entries of removed rows; retrying later", "error", err)
			}
		})
	}
	if !survey {
		return
	}
	leads := n.member == nil || n.member.cluster.LeadsCatalog()
	if !leads || n.site.Role() != base.SitePrimary {
		n.alert(alertIndexes, "", false)
		return
	}
	if t.surveying.CompareAndSwap(false, true) {
		n.workers.Go(func() {
			defer t.surveying.Store(false)
			n.surveyTables(ctx)
		})
	}
}

// surveyTables finishes interrupted work on tables, and raises or clears alertIndexes. After an error, the next survey tries again.
func (n *Node) surveyTables(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	tables, err := n.tables.keeper.Survey(ctx)
	if err != nil && tables == nil {
		return
	}
	unfinished := describeUnfinished(tables, n.host.Now(), unfinishedIndexGrace)
	n.alert(alertIndexes, unfinished, unfinished != "")
}

// unfinishedIndexes describes the indexes that wait for an operator now. It returns the empty string if it cannot list the tables.
func (n *Node) unfinishedIndexes(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, diagnosisTimeout)
	defer cancel()
	if n.beginRead(ctx) != nil {
		return ""
	}
	tables, _ := n.tables.keeper.List(ctx)
	return describeUnfinished(tables, n.host.Now(), 0)
}

func describeUnfinished(tables []indexes.TableInfo, now time.Time, atLeast time.Duration) string {
	sentences := indexes.Unfinished(tables, now, atLeast)
	if more := len(sentences) - maxNamedIndexes; more > 0 {
		sentences = append(sentences[:maxNamedIndexes], fmt.Sprintf("%d further indexes are unfinished too", more))
	}
	return strings.Join(sentences, "; ")
}

// MayOperate implements replication.Guard. s may be nil.
func (s *session) MayOperate() error {
	if s == nil {
		return nil
	}
	g, err := s.grant()
	if err == nil && !g.AllowsCacheWide(access.MayOperate) {
		err = fmt.Errorf("%w, because this would remove or change an index", missing(access.MayOperate))
	}
	return err
}

// mayWriteDirectly returns an error if w changes a table's record or index entries directly, bypassing the table, and the session
// lacks access.MayOperate.
func (n *Node) mayWriteDirectly(w *base.Write) error {
	if n.who == nil || !w.ChangesTableKey() {
		return nil
	}
	return n.who.MayOperate()
}
