package storage

import (
	"bytes"
	"hash/maphash"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// writeState says what a batch did to a key.
type writeState int

// What a batch did to a key.
const (
	keyUntouched writeState = iota
	keySet
	keyDeleted
)

// ownWrites finds a batch's own writes by key. It costs nothing until the first
// lookup: it then indexes the encoded batch, and at each further lookup only
// what was appended since.
type ownWrites struct {
	seed    maphash.Seed
	indexed int              // how much of the encoded batch has been indexed
	newest  map[uint64]int32 // hash of a key -> 1 + its newest write in writes
	writes  []ownWrite
	ranges  []deletedRange
}

// deletedRange is a range deletion. writes is the number of single-key writes that precede it in the batch.
type deletedRange struct {
	start, end []byte
	writes     int
}

// ownWrite is one write, as positions in the encoded batch.
type ownWrite struct {
	keyOff, keyLen     int32
	valueOff, valueLen int32
	older              int32 // 1 + the index of the previous write with the same hash; 0 if there is none
	deleted            bool
}

// retainedWrites bounds the index that is kept for the next batch.
const retainedWrites = 4096

// CatchUp indexes what was appended to the encoded batch since the last call.
func (o *ownWrites) CatchUp(repr []byte) {
	if o.newest == nil {
		o.seed = maphash.MakeSeed()
		o.newest = make(map[uint64]int32)
	}
	start := max(o.indexed, batchrepr.HeaderLen)
	r := batchrepr.Reader(repr[start:])
	for {
		kind, key, value, ok, err := r.Next()
		if !ok || err != nil {
			break // an error is impossible: the batch was encoded in memory
		}
		if kind == pebble.InternalKeyKindRangeDelete {
			o.ranges = append(o.ranges, deletedRange{bytes.Clone(key), bytes.Clone(value), len(o.writes)})
			continue
		}
		op := ownWrite{
			keyOff:   offset(repr, key),
			keyLen:   int32(len(key)),
			valueOff: offset(repr, value),
			valueLen: int32(len(value)),
			deleted:  kind == pebble.InternalKeyKindDelete,
		}
		h := maphash.Bytes(o.seed, key)
		op.older = o.newest[h]
		o.writes = append(o.writes, op)
		o.newest[h] = int32(len(o.writes))
	}
	o.indexed = len(repr)
}

// offset returns where part begins in whole, of which it is a subslice.
func offset(whole, part []byte) int32 { return int32(cap(whole) - cap(part)) }

// Find returns what the batch last did to a key. The value aliases repr.
func (o *ownWrites) Find(repr, key []byte) ([]byte, writeState) {
	for i := o.newest[maphash.Bytes(o.seed, key)]; i != 0; i = o.writes[i-1].older {
		op := &o.writes[i-1]
		if !bytes.Equal(key, repr[op.keyOff:op.keyOff+op.keyLen]) {
			continue
		}
		if op.deleted || o.inRange(key, int(i)) {
			return nil, keyDeleted
		}
		return repr[op.valueOff : op.valueOff+op.valueLen], keySet
	}
	if o.inRange(key, 0) {
		return nil, keyDeleted
	}
	return nil, keyUntouched
}

// inRange reports whether key is covered by a range deletion that comes after the given number of single-key writes.
func (o *ownWrites) inRange(key []byte, writes int) bool {
	return slices.ContainsFunc(o.ranges, func(r deletedRange) bool {
		return r.writes >= writes && bytes.Compare(r.start, key) <= 0 && bytes.Compare(key, r.end) < 0
	})
}

// Reset makes the index ready for the next batch.
func (o *ownWrites) Reset() {
	if len(o.writes) > retainedWrites {
		*o = ownWrites{}
		return
	}
	o.indexed, o.ranges = 0, nil
	o.writes = o.writes[:0]
	clear(o.newest)
}
