package storage

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/wire"
)

// The layout of a data directory.
const (
	identityFile = "IDENTITY"
	dataDir      = "data"
)

// maxNodeIDBytes bounds node ids, which travel in every gossip message.
const maxNodeIDBytes = 128

// maxIdentityBytes bounds what is read of an identity file.
const maxIdentityBytes = 4096

// Identity says what a data directory is. ClusterID is "" for a directory
// that never was part of a cluster.
type Identity struct {
	Format    int    `json:"format"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id,omitempty"`
	Shards    int    `json:"shards"`
}

// has reports whether the directory has something of which its format tells.
func (id Identity) has(what int) bool { return (id.Format-FormatVersion)&what != 0 }

// encode returns the identity as it is stored: JSON with a checksum.
func (id Identity) encode() []byte {
	body, err := json.Marshal(id)
	if err != nil {
		panic(err) // a struct of strings and ints
	}
	return wire.AppendChecksum(body)
}

// decodeIdentity is the inverse of encode.
func decodeIdentity(buf []byte) (Identity, error) {
	corrupt := func(why string) (Identity, error) {
		return Identity{}, fmt.Errorf("%w: %s: %s", base.ErrCorrupt, identityFile, why)
	}
	if string(buf) == unfinishedIdentity {
		return corrupt(strings.TrimSpace(unfinishedIdentity))
	}
	body, ok := wire.VerifyChecksum(buf)
	if !ok {
		return corrupt("checksum does not match")
	}
	var id Identity
	if err := json.Unmarshal(body, &id); err != nil {
		return corrupt("not JSON")
	}
	if id.Format > newestFormat {
		return Identity{}, fmt.Errorf("%w: the data directory has format %d; this version knows formats up to %d",
			base.ErrInvalid, id.Format, newestFormat)
	}
	if id.Format < 1 || id.Shards < 1 || id.Shards > base.MaxShards || id.NodeID == "" || len(id.NodeID) > maxNodeIDBytes {
		return corrupt("impossible values")
	}
	return id, nil
}

// Fits returns an error that wraps ErrInvalid and names both values if the directory is
// that of another node, or has another number of shards. "" and 0 fit any.
func (id Identity) Fits(node string, shards int) error {
	if shards != 0 && shards != id.Shards {
		return fmt.Errorf("%w: the data directory has %d shards, not %d; the number never changes", base.ErrInvalid, id.Shards, shards)
	}
	if node != "" && node != id.NodeID {
		return fmt.Errorf("%w: the data directory belongs to node %q, not %q: open it with that name, or take an empty directory", base.ErrInvalid, id.NodeID, node)
	}
	return nil
}

// readIdentity reads the identity of a directory, or its copy if the file is damaged or missing. The error
// wraps fs.ErrNotExist if there is none.
func readIdentity(fsys vfs.FS, dir string) (Identity, error) {
	id, _, err := loadIdentity(fsys, dir)
	return id, err
}

// loadIdentity is readIdentity that also returns both copies.
func loadIdentity(fsys vfs.FS, dir string) (id Identity, file diskio.Twice, err error) {
	file, err = diskio.ReadTwice(fsys, fsys.PathJoin(dir, identityFile), maxIdentityBytes, func(buf []byte) error {
		_, err := decodeIdentity(buf)
		return err
	})
	if err == nil {
		id, err = decodeIdentity(file.Data)
	}
	return id, file, err
}

// writeIdentity replaces the identity of a directory, each of its two copies atomically.
func writeIdentity(fsys vfs.FS, dir string, id Identity) error {
	return diskio.ReplaceTwice(fsys, fsys.PathJoin(dir, identityFile), id.encode())
}

// replaceIdentity is writeIdentity for a store that is open, whose patrol has to know.
func (cfg *Config) replaceIdentity(fsys vfs.FS, id Identity) error {
	return cfg.kept.Replace(fsys, fsys.PathJoin(cfg.Dir, identityFile), id.encode())
}

// mendIdentity writes both copies of the identity anew unless they are sound and the same. Directories of earlier versions have
// no copy. A store opens without it.
func mendIdentity(cfg Config, ballast *diskio.Ballast) {
	id, file, err := loadIdentity(cfg.FS, cfg.Dir)
	if err != nil {
		return
	}
	if cfg.kept.Keep(cfg.FS, cfg.FS.PathJoin(cfg.Dir, identityFile), file.Data); file.Same() {
		return
	}
	err = ballast.Relieve(func() error { return cfg.replaceIdentity(cfg.FS, id) })
	if file.Fault != nil || err != nil {
		cfg.Logger.Warn("a copy of "+identityFile+" was damaged or missing", "fault", file.Fault, "mended", err == nil, "error", err)
	}
}

// identify reads the identity of the directory, checks it against the config,
// or makes a new one. fresh says that it must still be written.
func identify(fsys vfs.FS, cfg Config) (id Identity, fresh bool, err error) {
	id, err = readIdentity(fsys, cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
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
		return Identity{}, false, fmt.Errorf("%w: the data directory belongs to a node of cluster %s; open it with the cluster options",
			base.ErrInvalid, id.ClusterID)
	default:
		return Identity{}, false, fmt.Errorf("%w: the data directory belongs to cluster %s, not %s", base.ErrInvalid, id.ClusterID, cfg.ClusterID)
	}
}

// SetCluster makes the directory one of a cluster, for ever. What the store has of
// a time without one must have been brought into the form that a cluster needs.
func (s *Store) SetCluster(id string) error {
	next := s.id
	next.ClusterID = id
	if err := cmp.Or(s.cfg.replaceIdentity(s.fs, next), s.fence.Err()); err != nil {
		return diskio.Typed("write "+identityFile, err)
	}
	s.id = next
	return nil
}

// RaiseFormat returns once the identity on the disk says that the directory may have what the release 2142add would
// take for damage: requests with sums, and commands of version 2. Older versions refuse it from then on.
func (s *Store) RaiseFormat() error {
	if s.raised.Load() {
		return nil
	}
	s.raising.Lock()
	defer s.raising.Unlock()
	next := s.id
	if !s.raised.Load() && !next.has(formatSums) {
		if err := s.enter(); err != nil {
			return err
		}
		defer s.leave()
		next.Format += formatSums
		if err := s.writeIdentityNow(next); err != nil {
			return err
		}
	}
	s.raised.Store(true)
	return nil
}

// writeIdentityNow writes the identity for a caller with a deadline: s.fs would wait for space.
func (s *Store) writeIdentityNow(id Identity) error {
	err := s.lock.Moved()
	if err == nil {
		err = s.ballast.Relieve(func() error { return s.cfg.replaceIdentity(s.cfg.FS, id) })
	}
	if err != nil && !diskio.IsTransient(err) {
		s.fence.Trip(diskio.Typed("write "+identityFile, err))
	}
	return diskio.Typed("write "+identityFile, err)
}

// FormatRaised reports whether RaiseFormat has been called for the directory, now or before it was opened.
func (s *Store) FormatRaised() bool { return s.raised.Load() || s.id.has(formatSums) }

func newIdentity(cfg Config) Identity {
	id := Identity{Format: FormatVersion, NodeID: cfg.NodeID, Shards: cfg.Shards, ClusterID: cfg.ClusterID}
	if cfg.keys != nil {
		id.Format += formatKeys
	}
	if id.Shards == 0 {
		id.Shards = DefaultShards
	}
	if id.NodeID == "" {
		id.NodeID = "node-" + base.NewRequestID().String()[:12]
	}
	return id
}
