package archive

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// FormatVersion is the version of the manifest and of the directory layout. It only increases, and any other version is rejected.
const FormatVersion = 1

// ManifestName is the name of the manifest within the directory.
const ManifestName = "MANIFEST.json"

// NodeShard stands for the node's own entries in File.Shard.
const NodeShard base.ShardID = 0xFFFF

// MaxManifestBytes bounds the manifest: 1,025 files of at most 400 bytes each
// stay well below it.
const MaxManifestBytes = 1 << 20

const maxIDBytes = 256 // of a node or cluster id

// Manifest describes a backup.
type Manifest struct {
	Format     int       `json:"format"`      // FormatVersion
	DataFormat int       `json:"data_format"` // the format of the files' contents
	Created    time.Time `json:"created"`     // when the snapshot was taken, UTC
	Node       string    `json:"node"`        // the node that created the backup
	Cluster    string    `json:"cluster"`     // "" for a standalone node
	Shards     int       `json:"shards"`
	Splittable bool      `json:"splittable,omitempty"` // see storage.Identity.Splittable
	Files      []File    `json:"files"`                // by shard, the node's own last
}

// File describes one file of a backup.
type File struct {
	Name    string       `json:"name"`
	Shard   base.ShardID `json:"shard"`
	Bytes   int64        `json:"bytes"`
	Entries int64        `json:"entries"`
	SHA256  string       `json:"sha256"` // of the file, hexadecimal
	Digest  string       `json:"digest"` // of the contents, hexadecimal
}

// FileName returns the name of the file of a shard.
func FileName(shard base.ShardID) string {
	if shard == NodeShard {
		return "node.stream"
	}
	return fmt.Sprintf("shard-%04d.stream", shard)
}

// shardOf returns the shard of file i in a backup with the given shard count.
func shardOf(i, shards int) base.ShardID {
	if i == shards {
		return NodeShard
	}
	return base.ShardID(i)
}

// Validate returns an error that wraps ErrInvalid if m cannot describe a
// backup.
func (m *Manifest) Validate() error {
	switch {
	case m.Format != FormatVersion:
		return fmt.Errorf("%w: backup format %d, only %d is supported", base.ErrInvalid, m.Format, FormatVersion)
	case m.DataFormat < 1 || m.DataFormat > 0xFFFF:
		return fmt.Errorf("%w: data format %d", base.ErrInvalid, m.DataFormat)
	case m.Created.Location() != time.UTC:
		return fmt.Errorf("%w: creation time %v is not in UTC", base.ErrInvalid, m.Created)
	case len(m.Node) > maxIDBytes || len(m.Cluster) > maxIDBytes:
		return fmt.Errorf("%w: id of %d bytes", base.ErrInvalid, max(len(m.Node), len(m.Cluster)))
	case m.Shards < 1 || m.Shards > base.MaxShards:
		return fmt.Errorf("%w: %d shards", base.ErrInvalid, m.Shards)
	case len(m.Files) != m.Shards+1:
		return fmt.Errorf("%w: %d files for %d shards and the node", base.ErrInvalid, len(m.Files), m.Shards)
	}
	for i := range m.Files {
		if err := m.Files[i].validate(shardOf(i, m.Shards)); err != nil {
			return fmt.Errorf("file %d: %w", i, err)
		}
	}
	return nil
}

func (f *File) validate(shard base.ShardID) error {
	switch {
	case f.Shard != shard:
		return fmt.Errorf("%w: shard %d instead of %d", base.ErrInvalid, f.Shard, shard)
	case f.Name != FileName(shard):
		return fmt.Errorf("%w: name %.80q instead of %q", base.ErrInvalid, f.Name, FileName(shard))
	case f.Bytes < 0 || f.Entries < 0:
		return fmt.Errorf("%w: %d bytes, %d entries", base.ErrInvalid, f.Bytes, f.Entries)
	case !isDigest(f.SHA256) || !isDigest(f.Digest):
		return fmt.Errorf("%w: a digest is not 64 hexadecimal digits in lower case", base.ErrInvalid)
	}
	return nil
}

func isDigest(s string) bool {
	raw, err := hex.DecodeString(s)
	return err == nil && len(raw) == sha256.Size && hex.EncodeToString(raw) == s
}

// Every manifest, in this and all later versions, ends with the SHA-256 of all preceding bytes, between these two strings. This
// suffix also closes the JSON object, so the whole file is valid JSON.
const (
	checksumStart = ",\n  \"checksum\": \"sha256:"
	checksumEnd   = "\"\n}\n"
	checksumBytes = len(checksumStart) + 2*sha256.Size + len(checksumEnd)
)

// Encode returns the bytes of the manifest file.
func (m *Manifest) Encode() ([]byte, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	body, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", base.ErrInvalid, err)
	}
	data := appendChecksum(bytes.TrimSuffix(body, []byte("\n}")))
	if len(data) > MaxManifestBytes {
		return nil, fmt.Errorf("%w: manifest of %d bytes", base.ErrTooLarge, len(data))
	}
	return data, nil
}

// appendChecksum appends the checksum suffix to the body of a manifest.
func appendChecksum(body []byte) []byte {
	sum := sha256.Sum256(body)
	return fmt.Appendf(bytes.Clone(body), "%s%x%s", checksumStart, sum, checksumEnd)
}

// DecodeManifest decodes and checks a manifest file. The error wraps ErrCorrupt if any byte differs from what Encode wrote, and
// ErrInvalid if the manifest is intact but has a different version.
func DecodeManifest(data []byte) (Manifest, error) {
	body, err := stripChecksum(data)
	if err != nil {
		return Manifest{}, err
	}
	object := append(bytes.Clone(body), "\n}"...)
	var version struct {
		Format int `json:"format"`
	}
	if err := json.Unmarshal(object, &version); err != nil {
		return Manifest{}, corrupt("%v", err)
	}
	if version.Format != FormatVersion {
		return Manifest{}, fmt.Errorf("%w: backup format %d, only %d is supported", base.ErrInvalid, version.Format, FormatVersion)
	}
	var m Manifest
	d := json.NewDecoder(bytes.NewReader(object))
	d.DisallowUnknownFields()
	if err := d.Decode(&m); err != nil {
		return Manifest{}, corrupt("%v", err)
	}
	m.Created = m.Created.UTC()
	again, err := m.Encode()
	if err != nil {
		return Manifest{}, corrupt("%v", err)
	}
	if !bytes.Equal(again, data) { // for example, because of a duplicate JSON key
		return Manifest{}, corrupt("it is not in canonical manifest form")
	}
	return m, nil
}

// stripChecksum verifies the checksum at the end of a manifest file, and returns the bytes before it.
func stripChecksum(data []byte) ([]byte, error) {
	switch {
	case len(data) > MaxManifestBytes:
		return nil, corrupt("more than %d bytes", MaxManifestBytes)
	case len(data) < checksumBytes || !bytes.HasSuffix(data, []byte(checksumEnd)):
		return nil, corrupt("it does not end with its checksum: truncated or edited")
	}
	body, end := data[:len(data)-checksumBytes], data[len(data)-checksumBytes:]
	if !bytes.Equal(appendChecksum(body)[len(body):], end) {
		return nil, corrupt("its checksum does not match: edited or corrupt")
	}
	return body, nil
}

// corrupt returns the error for a corrupt manifest, including the file's name.
func corrupt(format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", base.ErrCorrupt, ManifestName, fmt.Sprintf(format, args...))
}
