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
	// Identity is what the directory is, if Found.
	Identity Identity
	Found    bool

	cfg Config
}

// Inspect makes the checks of Claim and Open that need only the names of the files and the identity. The result is valid even
// with an error.
func Inspect(cfg Config) (*Inspection, error) {
	in := &Inspection{cfg: cfg.withDefaults()}
	in.cfg.FS = diskio.ReadOnly(in.cfg.FS)
	if in.cfg.inMemory {
		return in, nil
	}
	id, err := readIdentity(in.cfg.FS, cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return in, errors.Join(checkPath(in.cfg.FS, cfg.Dir), checkWhole(in.cfg.FS, cfg.Dir))
	}
	if err != nil {
		in.Found = errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrInvalid) // damaged, or of a later release
		return in, diskio.Typed("read "+identityFile, err)
	}
	in.Identity, in.Found = id, true
	return in, errors.Join(id.Fits(cfg.NodeID, cfg.Shards), checkWhole(in.cfg.FS, cfg.Dir))
}

// CheckAlone returns the error of opening the directory without a cluster.
func (in *Inspection) CheckAlone() error {
	if in.Identity.ClusterID != "" {
		return errNeedsCluster(in.Identity)
	}
	return nil
}

func errNeedsCluster(id Identity) error {
	return fmt.Errorf("%w: the data directory belongs to a node of cluster %s; open it with the cluster options", base.ErrInvalid, id.ClusterID)
}

// Unlock has the master key unwrap the data keys of the directory, or wrap a first one if it is about to be encrypted. It returns
// the small files of the directory, for reading.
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
	return Files{diskio.ReadOnly(cfg.FS), cfg.Dir, new(diskio.Ballast), new(diskio.Kept)}, nil
}
