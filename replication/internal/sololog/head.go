package sololog

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/storage"
)

const headVersion = 1

// reservedVersions is how far ahead of the clock a reservation reaches: 10 ms, since versions count microseconds. That is also how
// far the versions may run ahead of the real time after a restart.
const reservedVersions = 10_000

// Head is the clock of a Log, which is stored in the node's own space of the store. A returned version must never be assigned again, so
// the clock has to be on disk. But one more record in every batch would double the work of a small batch. So the versions of the next
// milliseconds are reserved in advance, and a restart continues after the reserved ones.
type Head struct {
	clock    base.Version // newest version assigned on any shard
	reserved base.Version // newest version that may be assigned without saving the Head again
}

// Clock returns the newest version that may have been assigned.
func (h Head) Clock() base.Version { return h.clock }

// Reached returns, for a Head from LoadHead, a version that the clock had certainly reached when the Head was saved.
func (h Head) Reached() base.Version { return h.reserved - min(h.reserved, reservedVersions) }

// After returns the Head of a log that continues after a version.
func (h Head) After(version base.Version) Head {
	h.reserved = max(h.reserved, version)
	h.clock = h.reserved
	return h
}

// reserve makes a new reservation if the clock has passed the old one, and reports whether it did. The caller must then save the Head
// in the same storage batch as the transaction.
func (h *Head) reserve() bool {
	if h.clock <= h.reserved {
		return false
	}
	h.reserved = h.clock + reservedVersions
	return true
}

func headKey() []byte { return []byte("solo") }

// Save puts the record of the head into the batch.
func (h Head) Save(b *storage.Batch) {
	key, value := h.Record()
	b.Set(storage.NodeShard, storage.KindMeta, key, value)
}

// Record returns the record of the head among the meta entries of the node: version u8 | reserved u64.
func (h Head) Record() (key, value []byte) {
	return headKey(), wire.AppendUint64([]byte{headVersion}, uint64(h.reserved))
}

// LoadHead returns the Head in a store; the zero Head if there is none.
func LoadHead(store *storage.Store) (Head, error) {
	buf, found, err := store.Space(storage.NodeShard).Value(storage.KindMeta, headKey())
	if err != nil || !found {
		return Head{}, err
	}
	return decodeHead(buf)
}

// decodeHead reads the value of Record.
func decodeHead(buf []byte) (Head, error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); v != headVersion {
		r.Fail("version %d, expected %d", v, headVersion)
	}
	h := Head{reserved: base.Version(r.Uint64())}
	h.clock = h.reserved
	if err := r.Close(); err != nil {
		return Head{}, fmt.Errorf("%w: stored clock of the standalone log: %w", base.ErrCorrupt, err)
	}
	return h, nil
}
