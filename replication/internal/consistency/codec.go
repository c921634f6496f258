package consistency

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/storage"
)

const (
	// formatVersion is the first byte of each format in this package. It also covers the way in which package storage computes a digest.
	formatVersion = 1
	// maxStoredKeyBytes bounds the stored form of a key.
	maxStoredKeyBytes = 2*base.MaxPrimaryBytes + 2 + base.MaxSecondaryBytes
)

// piece is the part of a shard that one step of a comparison covers: the items that follow the stored key after, up to a number of
// items and of bytes. The fields are the arguments of storage.Snapshot.Digest.
type piece struct {
	after        string
	items, bytes int
}

// encode returns the binary form: version u8 | after string | items, bytes uvarint.
func (p piece) encode() []byte {
	buf := wire.AppendString([]byte{formatVersion}, p.after)
	return wire.AppendUvarint(wire.AppendUvarint(buf, uint64(p.items)), uint64(p.bytes))
}

func decodePiece(buf []byte) (piece, error) {
	return decode(buf, func(r *wire.Reader) piece {
		return piece{r.String(maxStoredKeyBytes), int(r.Number(pieceItems)), int(r.Number(pieceBytes))}
	})
}

// answer is the digest of a piece on one replica.
type answer struct {
	at     position
	digest storage.Digest
}

// encode returns the binary form: version u8 | group, index, items, bytes uvarint | last string | sum 32 bytes.
func (a answer) encode() []byte {
	buf := []byte{formatVersion}
	for _, n := range []uint64{uint64(a.at.group), a.at.index, uint64(a.digest.Items), uint64(a.digest.Bytes)} {
		buf = wire.AppendUvarint(buf, n)
	}
	return append(wire.AppendString(buf, a.digest.Last), a.digest.Sum[:]...)
}

func decodeAnswer(buf []byte) (answer, error) {
	return decode(buf, func(r *wire.Reader) (a answer) {
		a.at = position{base.GroupID(r.Number(uint64(base.LastGroup))), r.Uvarint()}
		a.digest = storage.Digest{Items: int(r.Number(pieceItems)), Bytes: int(r.Number(math.MaxInt32)), Last: r.String(maxStoredKeyBytes)}
		r.Fixed(a.digest.Sum[:])
		return a
	})
}

// verdict is the result of a comparison for one replica. The numbers are part of the format; a greater one is worse.
type verdict uint8

const (
	// same means that the replica agrees with the others.
	same     verdict = iota
	disputed         // the replicas differ, and no majority agrees
	outvoted         // the replica differs from a majority that agrees
)

// verdicts has the verdicts on one node's replicas. The coordinator of a comparison sends them to that node, which stores them.
type verdicts map[base.ShardID]verdict

// encode returns the binary form: version u8 | count | shard uvarint, verdict u8 of each.
func (v verdicts) encode() []byte {
	return wire.AppendList([]byte{formatVersion}, slices.Sorted(maps.Keys(v)), func(buf []byte, shard base.ShardID) []byte {
		return append(wire.AppendUvarint(buf, uint64(shard)), byte(v[shard]))
	})
}

func decodeVerdicts(buf []byte) (verdicts, error) {
	return decode(buf, func(r *wire.Reader) verdicts {
		v := verdicts{}
		for range r.Count(base.MaxShards+1, 2) {
			shard := base.ShardID(r.Number(uint64(base.CatalogShard)))
			v[shard] = verdict(r.Number(uint64(outvoted)))
		}
		return v
	})
}

// decode checks the version, calls read, and checks that read has consumed all remaining bytes. The error wraps base.ErrCorrupt.
func decode[T any](buf []byte, read func(*wire.Reader) T) (none T, _ error) {
	r := wire.NewReader(buf)
	if version := r.Byte(); version != formatVersion {
		r.Fail("version %d, expected %d", version, formatVersion)
	}
	decoded := read(r)
	if err := r.Close(); err != nil {
		return none, fmt.Errorf("%w: replica comparison: %w", base.ErrCorrupt, err)
	}
	return decoded, nil
}
