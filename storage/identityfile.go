package storage

import (
	"encoding/json"
	"fmt"
	"math/bits"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/diskio"
)

// The format in an identity is FormatVersion plus one bit for each feature that an older release would mistake for corruption.
// Starting with formatSums, each cluster format adds the next bit. The entries in the engine still have FormatVersion.
const (
	formatKeys  = 1 << iota // the directory is encrypted, or was
	formatSums              // the directory has request results with sums, or commands of version 2
	formatHot               // the directory has commands of version 4, which transactions with hot keys use
	formatFinal             // the upgrade from 0.2.0 has been finalized

	newestFormat = 1 << (base.NewestFormat - 1) // all bits are set
)

// FinalizedFormat is the format of a directory that 0.3.0 has finalized, without encryption, and the data format of its backups.
const FinalizedFormat = FormatVersion + (formatSums | formatHot | formatFinal)

// DefaultFormat is the format of a new directory without encryption.
const DefaultFormat = newestFormat - formatKeys

// featuresOf returns the bits of a cluster format and of those before it.
func featuresOf(clusterFormat int) int { return 1<<(clusterFormat-1) - formatSums }

// clusterFormatOf returns the newest cluster format whose bit is in features, or 2 if there is none.
func clusterFormatOf(features int) int { return bits.Len(uint(features|formatKeys)) + 1 }

// unfinishedIdentity is the content of the identity file while a restore runs. It is not a valid identity, so a directory whose
// restore was interrupted at any point cannot be opened.
const unfinishedIdentity = "a restore into this directory was not finished; remove it and restore again\n"

// maxNodeIDBytes bounds node ids, which travel in every gossip message.
const maxNodeIDBytes = 128

// maxIdentityBytes bounds the bytes that are read of an identity file.
const maxIdentityBytes = 4096

// Identity identifies a data directory: its format, node, cluster and shard count. ClusterID is "" if the directory has never
// been part of a cluster.
type Identity struct {
	Format    int    `json:"format"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id,omitempty"`
	Shards    int    `json:"shards"`
	// Splittable is true if the directory has one shard only because no count was specified. It needs cluster format 9. See Store.Split.
	Splittable bool `json:"splittable,omitempty"`
}

// Has reports whether the format includes a feature bit, such as formatKeys.
func (id Identity) Has(what int) bool { return (id.Format-FormatVersion)&what != 0 }

// Finalized reports whether the directory may hold what 0.2.0 cannot read.
func (id Identity) Finalized() bool { return id.Format >= FormatVersion && id.Has(formatFinal) }

// ClusterFormat returns the newest cluster format that the directory is marked with, such as 5 if 0.3.0 has finalized it.
func (id Identity) ClusterFormat() int { return clusterFormatOf(max(id.Format-FormatVersion, 0)) }

// Encode returns the identity as it is stored: JSON with a checksum.
func (id Identity) Encode() []byte {
	body, err := json.Marshal(id)
	if err != nil {
		panic(err) // unreachable: the struct has only strings, numbers and booleans
	}
	return wire.AppendChecksum(body)
}

// decodeIdentity is the inverse of Encode.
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
		return Identity{}, fmt.Errorf("%w: the data directory has format %d; this version supports formats up to %d",
			base.ErrInvalid, id.Format, newestFormat)
	}
	if id.Format < 1 || id.Shards < 1 || id.Shards > base.MaxShards || id.NodeID == "" || len(id.NodeID) > maxNodeIDBytes {
		return corrupt("invalid values")
	}
	return id, nil
}

// Fits checks that the directory belongs to this node and has this shard count. Otherwise the error wraps ErrInvalid and names
// both values. An empty node and a count of 0 match any directory, and any count matches a splittable one.
func (id Identity) Fits(node string, shards int) error {
	if err := id.hasShards(shards); err != nil && !id.Splittable {
		return err
	}
	if node != "" && node != id.NodeID {
		return fmt.Errorf("%w: the data directory belongs to node %q, not %q: open it with that id, or use an empty directory", base.ErrInvalid, id.NodeID, node)
	}
	return nil
}

// hasShards returns an error if the directory has a different shard count. A count of 0 matches any directory.
func (id Identity) hasShards(shards int) error {
	if shards != 0 && shards != id.Shards {
		return fmt.Errorf("%w: the data directory has %d shards, not %d; the shard count cannot be changed", base.ErrInvalid, id.Shards, shards)
	}
	return nil
}

// readIdentity reads the identity of a directory, from its copy if the file is corrupt or missing. The error wraps
// fs.ErrNotExist if there is no identity.
func readIdentity(fsys vfs.FS, dir string) (Identity, error) {
	id, _, err := loadIdentity(fsys, dir)
	return id, err
}

// loadIdentity is like readIdentity, and also returns the contents of the file and its copy.
func loadIdentity(fsys vfs.FS, dir string) (id Identity, file diskio.FileWithCopy, err error) {
	file, err = diskio.ReadWithCopy(fsys, fsys.PathJoin(dir, identityFile), maxIdentityBytes, func(buf []byte) error {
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
	return diskio.ReplaceWithCopy(fsys, fsys.PathJoin(dir, identityFile), id.Encode())
}
