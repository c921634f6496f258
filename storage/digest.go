package storage

import (
	"cmp"
	"crypto/sha256"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/storage/internal/keyenc"
)

// Digest is a hash of consecutive records of a shard: their keys, versions, expiry times and values. Equal records have equal
// digests. The zero Digest stands for no records.
type Digest struct {
	Items, Bytes int
	Last         string // the last key in its order-preserving encoding; KeyOf decodes it
	Sum          [sha256.Size]byte
}

// Digest hashes the next records of a shard, including expired ones, until it reaches maxItems or maxBytes. after is the Last of
// the previous digest, or "". Replicas compare their results, so future releases must compute the same hash.
func (sn *Snapshot) Digest(shard base.ShardID, after string, maxItems, maxBytes int) (d Digest, err error) {
	lower := append(append(keyenc.AppendPrefix(nil, shard, keyenc.SpaceRecord), after...), 0)
	var last, head []byte
	h := sha256.New()
	err = sn.s.scan(sn.snap, lower, keyenc.AppendRangeEnd(nil, shard, base.Key{}), func(key, value []byte) error {
		last = append(last[:0], key[keyenc.PrefixLen:]...)
		head = wire.AppendUvarint(wire.AppendBytes(head[:0], last), uint64(len(value)))
		_, _ = h.Write(head)
		_, _ = h.Write(value)
		d.Items, d.Bytes = d.Items+1, d.Bytes+len(last)+len(value)
		if d.Items >= maxItems || d.Bytes >= maxBytes {
			return errEnough
		}
		return nil
	})
	if err = cmp.Or(sn.valid(shard), err); err != nil || d.Items == 0 {
		return Digest{}, err
	}
	d.Last = string(last)
	h.Sum(d.Sum[:0])
	return d, nil
}

// KeyOf decodes the Last of a digest. It returns the zero Key if the encoding is corrupt.
func KeyOf(last string) base.Key {
	key, _ := keyenc.DecodeBound([]byte(last))
	return key
}
