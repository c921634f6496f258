package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/common/keycommand"
	"github.com/distributedcache/cache/internal/programs/server/admintoken"
	"github.com/distributedcache/cache/internal/programs/server/backuproot"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
	"github.com/distributedcache/cache/internal/programs/server/mount"
	"github.com/distributedcache/cache/internal/programs/server/seeds"
)

// errNotRestored is an error also of a server that was told to stop: its next start, without --restore, would serve nothing.
var errNotRestored = errors.New("not restored")

// open opens the cache, which, in a cluster, may have to wait for others.
func (s *server) open(ctx context.Context, cfg config) (*cache.Cache, error) {
	if err := cfg.createKey(s.log); err != nil {
		return nil, err
	}
	opts, err := cacheOptions(cfg, s.instruments, s.log), error(nil)
	if opts.Security.Audit, err = cfg.audit.Options(s.log); err != nil {
		return nil, err
	}
	if s.alerting != nil {
		opts.Observe.OnAlert = s.alerting.Alert
	}
	opts.Observe.CheckRestart = cfg.checkRestart
	opts.Archive = cfg.archive.options(s.archiveStore)
	opts.Standby = cfg.standby.options(s.standbyStore)
	if cfg.restore != "" {
		if err := s.restoreData(ctx, cfg, opts); err != nil {
			advice := ""
			if _, noData := os.Stat(filepath.Join(cfg.dataDir, "IDENTITY")); noData == nil {
				advice = "; to use the existing data, omit --restore"
			}
			return nil, fmt.Errorf("%s was %w into %s: %w%s", cfg.restore, errNotRestored, cfg.dataDir, err, advice)
		}
	}
	var find *seeds.Finder
	if s.clusterAddr != "" {
		if find, err = s.findPeers(ctx, &opts); err != nil {
			return nil, err
		}
	}
	store, err := cache.OpenContext(ctx, opts)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", cmp.Or(cfg.storeDir(), "the gateway"), err)
	}
	if find != nil {
		find.Save()
	}
	cfg.recordAuthentication(s.log)
	s.stored = readDirIdentity(cfg.storeDir())
	if cfg.auth && cfg.tokenFile() != "" {
		s.token = admintoken.New(store, cfg.tokenFile(), s.log)
		s.token.First(ctx)
	}
	if s.clusterAddr != "" {
		stats, err := store.Admin().Stats(ctx)
		if err != nil {
			return nil, errors.Join(err, store.Close())
		}
		s.places = &places{node: stats.Node, shards: stats.Shards, nodes: store.Nodes}
		s.stored = identityOf(&stats)
	}
	if cfg.cluster.noReplicas {
		s.gateway = newGateway(store)
	}
	s.shareAlerts(store)
	s.store, s.admin, s.as, s.observe, s.done, s.cause = store, store.Admin(), store.AsFrom, store.AsObserver, store.Done(), store.Err
	s.role = store.SiteRole
	s.writable = store.AcceptsWrites
	s.setAlert = store.SetAlert
	s.asIdentity = store.AsIdentity
	return store, nil
}

// openBackups opens the backup root. Without one no backups can be made, unless they were asked for.
func (c *config) openBackups(log *slog.Logger) (*backuproot.Root, error) {
	b, err := backuproot.Open(c.backupRoot)
	if errors.Is(err, mount.ErrHangs) { // all servers may share it, and none needs it to serve
		log.Warn("the backup directory is not responding; backups will fail until it does", "error", err)
		return b, nil
	}
	if err != nil && !c.given.backupRoot && c.backupEvery == 0 {
		log.Warn("backups are disabled because the backup directory is unusable; check --backup-root", "error", err)
		return backuproot.Unusable(err), nil
	}
	return b, err
}

// cacheOptions returns the options of the cache that cfg asks for.
func cacheOptions(cfg config, in *instruments.Instruments, log *slog.Logger) cache.Options {
	var security cache.SecurityOptions
	security.Encryption.Keys = keycommand.Provider(cfg.keyCommand, flagvalue.List(cfg.keyFile))
	return cache.Options{
		Backup:   cache.BackupOptions{Dir: cfg.backupRoot, Every: cfg.backupEvery, Keep: cfg.backupKeep, Roles: cfg.backupRoles},
		Security: security,
		Dir:      cfg.cacheDir(),
		NodeID:   cfg.nodeID,
		Shards:   cfg.shards,
		Eviction: cfg.evictionRules(),
		Labels:   cfg.redis.labels(),
		Requests: cfg.tuning.requests,
		Limits:   cfg.limits(),
		Storage: cache.StorageOptions{
			MemTableBytes: int64(cfg.memtableMB) << 20, BlockCacheBytes: int64(cfg.blockCacheMB) << 20,
			ReadCacheBytes:   cmp.Or(int64(cfg.readCacheMB)<<20, -1), // below 0 is none
			Compression:      cfg.compression,
			DiskReserveBytes: int64(cfg.tuning.diskReserveMB) << 20,
		},
		History: cache.HistoryOptions{Retention: cfg.historyKept, MaxBytes: cmp.Or(int64(cfg.historyMB)<<20, -1)}, // below 0 is none
		Observe: cache.ObserveOptions{Logger: log, Registerer: in.Registry, SlowOp: cfg.slowOp, Alerts: cfg.alerts},

		HoldFormat: cfg.holdFormat,
	}
}
