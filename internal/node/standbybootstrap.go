package node

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/node/internal/credentials"
	"github.com/distributedcache/cache/internal/node/internal/standby"
	"github.com/distributedcache/cache/storage"
)

// bootstrapStandby restores the primary's archive into the directory of a new standby. It does nothing for a node that has data
// or peers.
func (n *Node) bootstrapStandby(ctx context.Context) error {
	cfg := n.cfg
	if !cfg.Standby.Bootstrap || cfg.Cluster != nil && len(cfg.Cluster.Peers) > 0 || hasIdentity(cfg) {
		return nil
	}
	limit := base.PendingVersion
	if cfg.Standby.Delay > 0 {
		limit = base.VersionAt(cfg.Clock().Add(-cfg.Standby.Delay))
	}
	r, err := cfg.pair().PlanStandby(ctx, cfg.Standby.Lineage, limit)
	if err != nil {
		return fmt.Errorf("cannot create the standby: %w", err)
	}
	if cfg.Shards != 0 && cfg.Shards != r.Manifest.Shards {
		return fmt.Errorf("%w: a standby needs the primary's shard count, %d, not %d", base.ErrInvalid, r.Manifest.Shards, cfg.Shards)
	}
	if cfg.Cluster != nil {
		if _, err := credentials.NewPeers(cfg.Cluster.credentialConfig(), n.credentials, &cfg.NodeID); err != nil { // may set cfg.NodeID from the certificate
			return err
		}
	}
	cfg.Logger.Info("creating a standby from the archive", "lineage", r.Result.Lineage, "to", r.Result.Time)
	engine := cfg.engine()
	engine.Durability = storage.Relaxed // as in buildFromArchive
	engine.BuildSplittable = r.Manifest.Splittable
	err = storage.Build(engine, "", r.Manifest.Shards, func(s *storage.Store) error {
		policy := restoredPolicy{withRoles: true}
		if err := fillFromArchive(ctx, r, &policy, s); err != nil {
			return err
		}
		_, newest, err := r.Tail().Policy(ctx, "")
		if newest != nil {
			policy.savedPolicy, err = decodeSavedPolicy(newest)
		}
		if err == nil {
			err = policy.save(s)
		}
		if err != nil {
			return err
		}
		return standby.NewStandby(r, cfg.Standby.Delay).Install(s)
	})
	if err != nil {
		return fmt.Errorf("cannot create the standby: %w", err)
	}
	noteOrigin(ctx, cfg, nil, "restored from archive lineage %s as a standby", r.Result.Lineage)
	return nil
}

// placeRestoredSite moves the origin of a restored or recovered directory (the site and lineage that its data came from) from the
// events file into the site's state.
func (n *Node) placeRestoredSite(origin standby.Origin) error {
	id := n.store.Identity()
	if origin == nil || id.ClusterID != "" || !id.Finalized() {
		return nil
	}
	if n.cfg.Standby.Paired() {
		n.restoredSite = origin
	}
	return origin.InstallRestored(n.store, n.cfg.Standby.Paired())
}

// hasIdentity reports whether the data directory has an IDENTITY file, which a new directory lacks. It only lists the directory,
// because storage.Claim would create files in it.
func hasIdentity(cfg Config) bool {
	disk := cfg.Storage.FS
	if disk == nil {
		disk = diskio.OS()
	}
	names, _ := disk.List(cfg.Dir) // if the directory is unreadable, the restore reports it
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "IDENTITY") })
}
