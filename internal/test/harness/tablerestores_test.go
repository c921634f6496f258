package harness

import (
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// lostSite is what is left of a cluster whose nodes have all crashed.
type lostSite struct {
	*Cluster
	archive base.ObjectStore
	backup  string
}

// rebirth is a way to make the first data directory of a new cluster.
type rebirth struct {
	name    string
	shards  int // of the new cluster
	groups  int
	mayTear bool // transactions
	create  func(ctx context.Context, lost lostSite, cfg node.Config) error
}

func rebirths() []rebirth {
	fromArchive := func(ctx context.Context, lost lostSite, cfg node.Config) error {
		_, err := node.RestoreArchive(ctx, lost.archive, archiver.Target{}, false, cfg)
		return err
	}
	fromBackup := func(ctx context.Context, lost lostSite, cfg node.Config) error {
		return node.Restore(ctx, lost.backup, false, cfg)
	}
	fromOneDisk := func(ctx context.Context, lost lostSite, cfg node.Config) error {
		if _, err := vfs.Clone(lost.members[1].disk, cfg.Storage.FS, "/data", "/lost"); err != nil {
			return err
		}
		_, err := node.Recover(ctx, []string{"/lost"}, nil, cfg)
		return err
	}
	return []rebirth{
		{name: "a restore from the archive", shards: 4, create: fromArchive},
		{name: "a restore from the archive into more shards", shards: 6, create: fromArchive},
		{name: "a recovery of one group", shards: 6, create: fromOneDisk},
		{name: "a restore of a backup", shards: 6, create: fromBackup},
		{name: "a restore of a backup into fewer shards", shards: 4, groups: 2, create: fromBackup},
		{name: "a recovery of two groups", shards: 4, mayTear: true, create: fromOneDisk},
	}
}

// TestIndexedTablesAcrossRestores loses a cluster under load again and again, and builds the next one from its archive, its
// backup or one of its disks.
func TestIndexedTablesAcrossRestores(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestIndexedTablesAcrossRestores) {
		return
	}
	r := newTableRun(t)
	lost := lostSite{archive: archiver.DirStore(t.TempDir())}
	lost.Cluster = r.start(archivedTables(4, lost.archive))
	for _, way := range rebirths() {
		lost.backup = filepath.Join(t.TempDir(), "backup")
		r.loseUnderLoad(lost)
		lost = r.createNext(lost, way)
		if way.mayTear {
			r.chores.job.Add(keptJobs) // an unfinished job may have lost a part of a step
		}
		r.insist("guards after "+way.name, r.checkGuards)
		r.under(func() { time.Sleep(10 * time.Second) })
	}
}

func archivedTables(shards int, archive base.ObjectStore) tableTopology {
	return tableTopology{nodes: 3, shards: shards, tune: func(cfg *node.Config) {
		cfg.Archive = archiver.Options{Store: archive, Interval: time.Second, BaseEvery: time.Hour, Retention: time.Hour}
	}}
}

// loseUnderLoad backs a cluster up, and later crashes all its nodes. In between, the guard is set or lifted at least once.
func (r *tableRun) loseUnderLoad(site lostSite) {
	r.insist("a base while the indexes are suspended", func(ctx context.Context, rng *rand.Rand, c *cache.Cache) error {
		if err := errors.Join(r.buildAndRepair(ctx, r.programsOn(c)), c.Admin().SuspendIndexes(ctx, "tickets")); err != nil {
			return err
		}
		_, err := c.Admin().ArchiveBase(ctx)
		return err
	})
	r.insist("a build", func(ctx context.Context, _ *rand.Rand, c *cache.Cache) error {
		return r.buildAndRepair(ctx, r.programsOn(c))
	})
	stop := r.startClients()
	time.Sleep(upTo(r.rng, 5*time.Second))
	r.insist("a backup", func(ctx context.Context, _ *rand.Rand, c *cache.Cache) error {
		for _, err := range c.Admin().Backup(ctx, site.backup) {
			if err != nil {
				return err
			}
		}
		return nil
	})
	time.Sleep(2*time.Second + upTo(r.rng, 5*time.Second))
	site.Crash(r.rng, 0, site.running()...)
	stop()
	site.close()
}

// createNext starts a new cluster with the data of a lost one.
func (r *tableRun) createNext(lost lostSite, way rebirth) lostSite {
	next := lostSite{archive: archiver.DirStore(r.t.TempDir())}
	config := r.config(archivedTables(way.shards, next.archive))
	config.Seed = lost.cfg.Seed // which decides whether the disks are encrypted
	next.Cluster = newCluster(r.t, config)
	disk := storage.Config{FS: next.members[0].disk, Keys: next.keys, DiskReserveBytes: -1, MemTableBytes: 2 << 20}
	if err := way.create(r.t.Context(), lost, node.Config{Dir: "/data", NodeID: next.peers[0].Node, Shards: way.shards, Storage: disk}); err != nil {
		r.t.Fatalf("%s: %v", way.name, err)
	}
	for i, m := range next.members {
		m.later = true // so the first one has no peers
		next.Start(i)
	}
	r.cluster.Store(next.Cluster)
	if way.groups > 0 {
		r.insist("several groups", func(ctx context.Context, _ *rand.Rand, _ *cache.Cache) error {
			return next.node(0).Regroup(ctx, way.groups)
		})
	}
	time.Sleep(30 * time.Second) // for the replicas to be copied
	return next
}

// checkGuards requires of an idle table that each shard refuses a raw write if an index is building or ready, and only then.
func (k *tableChecker) checkGuards(ctx context.Context, rng *rand.Rand, c *cache.Cache) error {
	tables, err := c.Admin().Tables(ctx)
	if err != nil {
		return err
	}
	maintained := func(index cache.IndexInfo) bool {
		return index.State == cache.IndexBuilding || index.State == cache.IndexReady
	}
	guarded := len(tables) > 0 && tables[0].Name == "tickets" && slices.ContainsFunc(tables[0].Indexes, maintained)
	for range 50 {
		_, err := c.Put(ctx, someTicketKey(rng), nil, cache.IfVersion(1)) // no row has that version
		refused := errors.Is(err, cache.ErrSchemaMismatch)
		if !refused && !errors.Is(err, cache.ErrVersionMismatch) {
			return err
		}
		if refused != guarded {
			k.violation("the tables are %+v, but a raw write returns %v", tables, err)
		}
	}
	return k.compareSnapshot(ctx, rng, k.programsOn(c))
}
