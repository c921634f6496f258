package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/indexes"
	"github.com/distributedcache/cache/internal/node/internal/standby"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// Restore creates a data directory from a backup. If roles is set, it also restores the backup's roles.
func Restore(ctx context.Context, backup string, roles bool, cfg Config) error {
	cfg = cfg.withDefaults()
	return Offline(ctx, "restore", func() error {
		if err := checkDisjoint(cfg.Dir, backup); err != nil {
			return err
		}
		restored := restoredPolicy{withRoles: roles}
		has, err := backups.Shards(backup)
		if err != nil {
			return err
		}
		restored.cluster, _ = storage.BackupCluster(ctx, cfg.Storage.Keys, backup) // if the backup is unreadable, the restore below reports it
		if has > 0 && cfg.Shards > 0 && has != cfg.Shards {
			if err := restoreResharded(ctx, backup, cfg, &restored); err != nil {
				return err
			}
			restored.former.Exact = false
		} else if err := storage.RestoreBackup(ctx, backup, cfg.engine(), func(s *storage.Store) error { return restored.takeAndFinish(ctx, s) }, nil); err != nil {
			return err
		}
		noteOrigin(ctx, cfg, standby.CopyOrigin(restored.former), "restored from the backup %s", backup)
		return nil
	})
}

// restoreResharded restores a backup into a directory with a different shard count.
func restoreResharded(ctx context.Context, backup string, cfg Config, policy *restoredPolicy) error {
	return storage.ConvertBackup(ctx, backup, cfg.engine(), func(from, into *storage.Store) error {
		if err := policy.take(from); err != nil {
			return err
		}
		warning, err := reshard(ctx, from, into, cfg.Requests.DropOnReshard)
		if err != nil {
			return err
		}
		if warning != "" {
			cfg.Logger.Warn(warning)
		}
		return policy.finish(ctx, into)
	})
}

// reshard copies a store into one with a different shard count. If that would drop request IDs, it fails unless mayDrop is set, in
// which case it returns a warning.
func reshard(ctx context.Context, from, into *storage.Store, mayDrop bool) (warning string, _ error) {
	dropped, err := replication.UncopiedRequests(from, into.Identity().Shards)
	if err != nil {
		return "", err
	}
	if dropped > 0 && !mayDrop {
		return "", fmt.Errorf("%w: with %d shards, the oldest %d request IDs would be dropped, and a retry of those writes applied again; keep the "+
			"%d shards, or set Requests.DropOnReshard (--restore-drop-request-ids)", base.ErrInvalid, into.Identity().Shards, dropped, from.Identity().Shards)
	}
	if dropped > 0 {
		warning = fmt.Sprintf("changing the shard count dropped the oldest %d request IDs; a retry of those writes would be applied again", dropped)
	}
	if err := into.MarkFormat(from.ClusterFormat()); err != nil {
		return "", err
	}
	return warning, replication.Reshard(ctx, from, into)
}

// RestoreArchive creates a data directory with the state that an archive had at target.
func RestoreArchive(ctx context.Context, store base.ObjectStore, target archiver.Target, roles bool, cfg Config) (result archiver.Restored, err error) {
	cfg = cfg.withDefaults()
	err = Offline(ctx, "restore", func() error {
		target.Follow, target.Others = true, cfg.pair().Stores()
		r, err := archiver.NewRestore(ctx, store, target, cfg.Storage.Keys)
		if err != nil {
			return err
		}
		if err := buildFromArchive(ctx, r, &restoredPolicy{withRoles: roles}, cfg); err != nil {
			return err
		}
		result = r.Result
		if result.Warning != "" {
			cfg.Logger.Warn(result.Warning, "base", result.BaseTime)
		}
		sameShards := cfg.Shards == 0 || cfg.Shards == r.Manifest.Shards
		site := standby.ArchiveOrigin(r, target.To == 0 && sameShards)
		noteOrigin(ctx, cfg, site, "restored from archive lineage %s to %s (version %d)", result.Lineage, result.Time.Format(time.RFC3339Nano), result.Version)
		return nil
	})
	return result, err
}

// buildFromArchive creates the data directory. The replay runs inside storage.Build or storage.Convert, so the directory cannot be
// opened before it has reached the target.
func buildFromArchive(ctx context.Context, r *archiver.Restore, policy *restoredPolicy, cfg Config) error {
	engine, m := cfg.engine(), &r.Manifest
	engine.Durability = storage.Relaxed // closing the store syncs it; a Volatile one would wait forever on a full disk
	if cfg.Shards == 0 || cfg.Shards == m.Shards {
		engine.BuildSplittable = m.Splittable && cfg.Shards == 0
		return storage.Build(engine, m.Node, m.Shards, func(s *storage.Store) error {
			if err := fillFromArchive(ctx, r, policy, s); err != nil {
				return err
			}
			return policy.finish(ctx, s)
		})
	}
	return storage.Convert(engine, m.Node, m.Shards, func(from, into *storage.Store) error {
		if err := fillFromArchive(ctx, r, policy, from); err != nil {
			return err
		}
		warning, err := reshard(ctx, from, into, cfg.Requests.DropOnReshard)
		if err != nil {
			return err
		}
		r.Result.Warning = archiver.JoinWarnings(r.Result.Warning, warning)
		return policy.finish(ctx, into)
	})
}

// fillFromArchive imports the base backup into s and replays the changes up to the target. s must be empty and have the archive's
// shard count.
func fillFromArchive(ctx context.Context, r *archiver.Restore, policy *restoredPolicy, s *storage.Store) error {
	if err := r.Import(ctx, s); err != nil {
		return err
	}
	if err := policy.take(s); err != nil { // also discards prepared transactions: the archived changes include those that committed later
		return err
	}
	if err := replication.RollForward(ctx, s, policy.follow(r.Changes(ctx)), r.Result.Version); err != nil {
		return err
	}
	return s.MarkFormat(r.ClusterFormat())
}

// VerifyArchive reads and checks all objects of a lineage, or of all lineages if lineage is empty.
func VerifyArchive(ctx context.Context, store base.ObjectStore, lineage string, keys cryptfs.Provider) (report archiver.Report, err error) {
	err = Offline(ctx, "verifyarchive", func() (err error) {
		report, err = archiver.Verify(ctx, store, lineage, keys)
		return err
	})
	return report, err
}

// Recover creates a data directory from the surviving data directories of a cluster.
func Recover(ctx context.Context, from []string, acceptLost []int, cfg Config) (report base.RecoverReport, err error) {
	cfg = cfg.withDefaults()
	engine := cfg.engine()
	engine.Keys = cryptfs.Bind(ctx, engine.Keys)
	err = Offline(ctx, "recover", func() (err error) {
		var former replication.FormerSite
		report, err = replication.Recover(ctx, replication.RecoverConfig{
			Store: engine, From: from, RaftDir: raftDir, AcceptLost: acceptLost, CheckAge: cluster.CheckAge[storage.Files], Finish: recoverPolicy,
			Reconcile: recoverTables, Former: &former,
		})
		if err == nil {
			former.Exact = former.Exact || report.Complete
			noteOrigin(ctx, cfg, standby.CopyOrigin(former), "recovered from %s", strings.Join(from, ", "))
		}
		return err
	})
	return report, err
}

// recoverTables rebuilds the write guards of the indexed tables in a recovered store. If torn is set, transactions may have been
// recovered only in part, so it also suspends the indexes.
func recoverTables(ctx context.Context, store *storage.Store, torn bool) (note string, _ error) {
	suspended, err := indexes.AfterRestore(ctx, store, torn)
	if len(suspended) > 0 {
		note = fmt.Sprintf("rows may lack their index entries, so the indexes of %d tables, such as %q, were suspended: call Build on each", len(suspended), suspended[0])
	}
	return note, err
}

// recoverPolicy copies the roles and tokens of a cluster into the recovered directory, which is that of a standalone node.
func recoverPolicy(from []storage.Files, into storage.Files) (note string, err error) {
	sources := make([]cluster.Files, len(from))
	for i := range from {
		sources[i] = from[i]
	}
	count, at, err := cluster.RecoverPolicy(sources, into)
	switch {
	case errors.Is(err, base.ErrCorrupt):
		return fmt.Sprintf("roles and tokens could not be recovered and must be recreated: %v", err), nil
	case err != nil || count == 0:
		return "", err
	}
	return fmt.Sprintf("the %d roles and tokens are as of %s; repeat any later revocations", count, at.UTC().Format(time.RFC3339)), nil
}
