package archiver

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/storage"
)

// Manifest describes a base. The parts of the base, concatenated, are the streams of all shards in order, followed by the stream of
// storage.NodeShard.
type Manifest struct {
	DataFormat int       `json:"data_format"` // the storage.FormatVersion of the streams
	Created    time.Time `json:"created"`
	Node       string    `json:"node"`
	Cluster    string    `json:"cluster"` // empty for a standalone node
	Shards     int       `json:"shards"`
	Parts      int       `json:"parts"`
	Streams    []Stream  `json:"streams"`
	// Feed says that the log after this base has request IDs, roles and eviction rules.
	Feed bool `json:"feed,omitempty"`
	// Splittable is storage.Identity.Splittable of the source.
	Splittable bool `json:"splittable,omitempty"`
}

// Stream describes the stream of one shard, as storage.Snapshot.Export writes it.
type Stream struct {
	Shard   base.ShardID `json:"shard"`
	Bytes   int64        `json:"bytes"`
	Entries int64        `json:"entries"`
	Digest  string       `json:"digest"` // hexadecimal
}

// maxParts bounds the parts of a base: they are numbered with eight digits.
const maxParts = 100_000_000

// streamShard returns the shard of the i-th stream of a base.
func streamShard(i, shards int) base.ShardID {
	if i == shards {
		return storage.NodeShard
	}
	return base.ShardID(i)
}

func decodeManifest(name string, plain []byte) (m Manifest, _ error) {
	if err := json.Unmarshal(plain, &m); err != nil {
		return Manifest{}, corrupt(name, "%v", err)
	}
	if m.DataFormat != storage.FormatVersion {
		return Manifest{}, fmt.Errorf("%w: base %s has data format %d, but only %d is supported", base.ErrInvalid, name, m.DataFormat, storage.FormatVersion)
	}
	if m.Shards < 1 || m.Shards > base.MaxShards || len(m.Streams) != m.Shards+1 || m.Parts < 1 || m.Parts > maxParts {
		return Manifest{}, corrupt(name, "%d shards, %d streams and %d parts", m.Shards, len(m.Streams), m.Parts)
	}
	for i, s := range m.Streams {
		if s.Shard != streamShard(i, m.Shards) || s.Bytes < 0 || s.Entries < 0 {
			return Manifest{}, corrupt(name, "stream %d is invalid", i)
		}
	}
	return m, nil
}

// Reader reads the objects of a lineage. It is safe for concurrent use.
//
// Its errors name the object. They wrap ErrCorrupt if the object is corrupt or missing, and also fs.ErrNotExist if it is missing. They
// wrap ErrInvalid for a wrong master key, rejected credentials or a newer format, and ErrUnavailable if the store keeps failing.
type Reader struct {
	ring     *keyring
	keyrings []string
	// encryptedOnly refuses unencrypted objects. Only encryption shows that a holder of the master key wrote an object.
	encryptedOnly bool
	formats       atomic.Uint64 // has a bit for the cluster format of each object that was read
}

// NewReader returns a Reader. keys may be nil if the lineage is not encrypted.
func NewReader(store base.ObjectStore, l *Lineage, keys cryptfs.Provider) *Reader {
	return &Reader{ring: newKeyring(store, keys), keyrings: l.Keyrings}
}

// Read returns the verified, decrypted and decompressed contents of an object.
func (r *Reader) Read(ctx context.Context, name string) ([]byte, error) {
	data, err := r.ring.objects.get(ctx, name)
	if err != nil {
		return nil, err
	}
	return r.decode(ctx, name, data)
}

// decode is like Read, for an object that was already downloaded.
func (r *Reader) decode(ctx context.Context, name string, data []byte) ([]byte, error) {
	h, body, err := decodeHeader(name, data)
	if err != nil {
		return nil, err
	}
	return r.open(ctx, name, h, body)
}

// open is like Read, for an object that decodeHeader has already split into header and body.
func (r *Reader) open(ctx context.Context, name string, h header, body []byte) (_ []byte, err error) {
	if h.key == 0 && r.encryptedOnly {
		return nil, fmt.Errorf("%w: archive object %s is not encrypted, so it may be forged; if the cache was not encrypted at that time, "+
			"restore with --restore-unencrypted or ArchiveRestoreOptions.Unencrypted", base.ErrInvalid, name)
	}
	r.formats.Or(1 << h.clusterFormat)
	key := r.ring.key(h.key)
	if key == nil && h.key != 0 {
		if key, err = r.findKey(ctx, name, h.key); err != nil {
			return nil, err
		}
	}
	return decodeBody(r.ring.decoder, name, h, key, body)
}

// findKey loads the data key of an object.
func (r *Reader) findKey(ctx context.Context, name string, id uint64) ([]byte, error) {
	if r.ring.provider == nil {
		return nil, fmt.Errorf("%w: archive object %s is encrypted; provide the master key with --key-file or Encryption.Keys", base.ErrInvalid, name)
	}
	if r.ring.loading.Acquire(ctx, 1) != nil {
		return nil, base.ContextEndedError(ctx)
	}
	defer r.ring.loading.Release(1)
	skipped, err := r.ring.load(ctx, r.keyrings, id)
	switch key := r.ring.key(id); {
	case key != nil || err != nil:
		return key, err
	case skipped != nil:
		return nil, fmt.Errorf("archive object %s: %w", name, skipped)
	}
	return nil, corrupt(name, "the keyring %s*-%016x with its data key is missing", keysDir[1:], id)
}

// Segment returns the changes in a segment, in version order. Their values share one buffer.
func (r *Reader) Segment(ctx context.Context, s Segment) ([]storage.Change, error) {
	data, err := r.ring.objects.get(ctx, s.Name)
	if err != nil {
		return nil, err
	}
	return r.decodeSegment(ctx, s, data)
}

func (r *Reader) decodeSegment(ctx context.Context, s Segment, data []byte) ([]storage.Change, error) {
	plain, err := r.decode(ctx, s.Name, data)
	if err != nil {
		return nil, err
	}
	return decodeChanges(s, plain)
}

// Manifest returns the manifest of a base.
func (r *Reader) Manifest(ctx context.Context, b Base) (Manifest, error) {
	plain, err := r.Read(ctx, b.Name)
	if err != nil {
		return Manifest{}, err
	}
	return decodeManifest(b.Name, plain)
}
