package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/diskio"
)

// Inspection is a view of a data directory that a node may have open. It takes no lock and changes nothing.
type Inspection struct {
	// Identity is the identity of the directory. It is valid only if Found is true.
	Identity Identity
	Found    bool

	cfg Config
}

// Inspect performs those checks of Claim and Open that need only the file names and the identity. It returns a usable Inspection
// even with an error.
func Inspect(cfg Config) (*Inspection, error) {
	in := &Inspection{cfg: cfg.withDefaults()}
	in.cfg.FS = diskio.ReadOnly(in.cfg.FS)
	if in.cfg.inMemory {
		return in, nil
	}
	id, err := readIdentity(in.cfg.FS, cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return in, errors.Join(checkPath(in.cfg.FS, cfg.Dir), checkComplete(in.cfg.FS, cfg.Dir))
	}
	if err != nil {
		in.Found = errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrInvalid) // the identity exists, but is corrupt or from a later release
		return in, diskio.Typed("read "+identityFile, err)
	}
	in.Identity, in.Found = id, true
	return in, errors.Join(id.Fits(cfg.NodeID, cfg.Shards), checkComplete(in.cfg.FS, cfg.Dir))
}

// CheckStandalone returns the error that opening the directory as a standalone node would cause, or nil.
func (in *Inspection) CheckStandalone() error {
	if in.Identity.ClusterID != "" {
		return errNeedsCluster(in.Identity)
	}
	return nil
}

func errNeedsCluster(id Identity) error {
	return fmt.Errorf("%w: the data directory belongs to a node of cluster %s; open it with the cluster options", base.ErrInvalid, id.ClusterID)
}

// Unlock tests the master key. It unwraps the directory's data keys, or wraps a trial key if the directory is about to be
// encrypted. It returns read-only access to the directory's small files.
func (in *Inspection) Unlock(ctx context.Context) (Files, error) {
	cfg := in.cfg
	cfg.Keys = cryptfs.Bind(ctx, cfg.Keys)
	if err := cfg.openKeys(); err != nil {
		return Files{}, err
	}
	if cfg.keys == nil && cfg.Keys != nil && !cfg.inMemory {
		if _, _, err := cryptfs.NewKeyFor(ctx, cfg.Keys, cfg.Dir); err != nil {
			return Files{}, err
		}
	}
	return Files{diskio.ReadOnly(cfg.FS), cfg.Dir, new(diskio.Ballast), new(diskio.SmallFileCache)}, nil
}
