package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// replaceIdentity is writeIdentity for an open store. It also updates the contents from which the scrubber repairs the file.
func (cfg *Config) replaceIdentity(fsys vfs.FS, id Identity) error {
	return cfg.kept.Replace(fsys, fsys.PathJoin(cfg.Dir, identityFile), id.Encode())
}

// repairIdentity rewrites the identity file and its copy, unless both are intact and equal. Directories of early releases have no
// copy. A failure is only logged, because the store can open with one of the two.
func repairIdentity(cfg Config, ballast *diskio.Ballast) {
	id, file, err := loadIdentity(cfg.FS, cfg.Dir)
	if err != nil {
		return
	}
	if cfg.kept.Keep(cfg.FS, cfg.FS.PathJoin(cfg.Dir, identityFile), file.Data); file.Same() {
		return
	}
	err = ballast.Relieve(func() error { return cfg.replaceIdentity(cfg.FS, id) })
	if file.Fault != nil || err != nil {
		cfg.Logger.Warn("a copy of "+identityFile+" was corrupt or missing", "fault", file.Fault, "mended", err == nil, "error", err)
	}
}

// identify reads the identity of the directory and checks it against the config. If there is none, it returns a new identity and
// sets fresh, and the caller must write it.
func identify(fsys vfs.FS, cfg Config) (id Identity, fresh bool, err error) {
	id, err = readIdentity(fsys, cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		if other := nestedNode(fsys, cfg.Dir); other != "" { // only a warning: that directory may have been moved there on purpose
			cfg.Logger.Warn("starting without data in a parent of another node's data directory; is the path correct?", "dir", cfg.Dir, "other", other)
		}
		return newIdentity(cfg), true, nil
	}
	if err != nil {
		return Identity{}, false, diskio.Typed("read "+identityFile, err)
	}
	if err := id.Fits(cfg.NodeID, cfg.Shards); err != nil {
		return Identity{}, false, err
	}
	switch {
	case id.ClusterID == cfg.ClusterID || id.ClusterID == "":
		return id, false, nil
	case cfg.ClusterID == "":
		return Identity{}, false, errNeedsCluster(id)
	default:
		return Identity{}, false, fmt.Errorf("%w: the data directory belongs to cluster %s, not %s", base.ErrInvalid, id.ClusterID, cfg.ClusterID)
	}
}

// SetCluster permanently assigns the directory to a cluster. The caller must already have converted any standalone data into the
// form that a cluster needs.
func (s *Store) SetCluster(id string) error {
	next := s.Identity()
	next.ClusterID, next.Splittable = id, false
	if err := cmp.Or(s.cfg.replaceIdentity(s.fs, next), s.fence.Err()); err != nil {
		return diskio.Typed("write "+identityFile, err)
	}
	s.id = next
	return nil
}

// RaiseFormat durably marks the directory as possibly containing request results with sums, and commands of version 2. Releases
// that support only formats up to 2 would mistake these for corruption, and reject the directory once it is marked.
func (s *Store) RaiseFormat() error { return s.raise(formatSums) }

// MarkFormat durably marks the directory with at least the given cluster format, so that releases that do not know this format
// reject the directory. Within Build, it sets the format of the new directory.
func (s *Store) MarkFormat(clusterFormat int) error {
	if clusterFormat > base.NewestFormat {
		return fmt.Errorf("%w: format %d is not supported by this release", base.ErrInvalid, clusterFormat)
	}
	return s.raise(featuresOf(max(clusterFormat, clusterFormatOf(0))))
}

// ClusterFormat returns the newest cluster format that the directory is marked with. Other members may not be marked yet.
func (s *Store) ClusterFormat() int { return clusterFormatOf(s.features()) }

// Finalized reports whether the directory is marked with base.Format030 or a newer format. Other members may not be marked yet.
func (s *Store) Finalized() bool { return s.features()&formatFinal != 0 }

// checkHold returns an error if Config.HoldFormat forbids adding these features to the format.
func (s *Store) checkHold(features int) error {
	switch {
	case !s.cfg.HoldFormat || s.id.ClusterID != "":
		return nil
	case s.cfg.building && clusterFormatOf(features) <= base.PreviousFormat:
		return nil
	case s.cfg.building:
		return fmt.Errorf("%w: the data was written after an upgrade was finalized, so release %s cannot read it; "+
			"retry without HoldFormat (--hold-format), or use an earlier backup", base.ErrInvalid, base.PreviousRelease)
	}
	return fmt.Errorf("%w: this needs a newer data format, but node %s holds the format; restart it without HoldFormat (--hold-format)",
		base.ErrUnavailable, s.id.NodeID)
}

// raise adds feature bits to the format in the identity file.
func (s *Store) raise(features int) error {
	if s.features()&features == features {
		return nil
	}
	if err := s.checkHold(features); err != nil {
		return err
	}
	if s.cfg.building {
		s.raised.Or(int32(features))
		return nil
	}
	s.raising.Lock()
	defer s.raising.Unlock()
	if s.features()&features == features {
		return nil
	}
	return s.rewriteIdentity(features)
}

// ProbeSpace tests for a full disk by rewriting a small file, which fails with ErrNoSpace. A synced batch would wait for space.
func (s *Store) ProbeSpace() error {
	s.raising.Lock()
	defer s.raising.Unlock()
	return s.rewriteIdentity(0)
}

// rewriteIdentity writes the identity with additional features. REQUIRES: s.raising is held.
func (s *Store) rewriteIdentity(features int) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	next := s.id
	next.Format = FormatVersion + (s.features() | features)
	if err := s.writeIdentityNow(next); err != nil {
		return err
	}
	s.raised.Or(int32(features))
	return nil
}

// features returns the feature bits of the format in the identity file.
func (s *Store) features() int { return (s.id.Format - FormatVersion) | int(s.raised.Load()) }

// writeIdentityNow writes the identity, and fails at once on a full disk. It bypasses s.fs, which would wait for space.
func (s *Store) writeIdentityNow(id Identity) error {
	err := s.ballast.Relieve(func() error { return s.cfg.replaceIdentity(s.cfg.FS, id) })
	if err != nil && !diskio.IsTransient(err) {
		s.fence.Trip(diskio.Typed("write "+identityFile, err))
	}
	return diskio.Typed("write "+identityFile, err)
}

// FormatRaised reports whether RaiseFormat has ever been called for the directory.
func (s *Store) FormatRaised() bool { return s.features()&formatSums != 0 }

func newIdentity(cfg Config) Identity {
	id := Identity{Format: FormatVersion, NodeID: cfg.NodeID, Shards: cfg.Shards, ClusterID: cfg.ClusterID}
	if cfg.keys != nil {
		id.Format += formatKeys
	}
	switch {
	case cfg.building: // the data may be from any release up to 0.2.0, unless its source says that it is newer
		id.Format += featuresOf(base.Format020)
	case cfg.ClusterID != "": // a member takes the format of its cluster
	case cfg.HoldFormat:
		id.Format += featuresOf(cmp.Or(cfg.HeldFormat, base.PreviousFormat))
	default:
		id.Format += featuresOf(base.NewestFormat)
	}
	isNewStandalone := cfg.ClusterID == "" && !cfg.building && !cfg.HoldFormat
	if id.Shards == 0 && cfg.StartUnsplit && isNewStandalone {
		id.Shards, id.Splittable = 1, true
	}
	if id.Shards == 0 {
		id.Shards = DefaultShards
	}
	if id.NodeID == "" {
		id.NodeID = "node-" + base.NewRequestID().String()[:12]
	}
	return id
}
