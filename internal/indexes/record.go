package indexes

import (
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/wire"
)

const (
	// layoutVersion is the first byte of a record. It also covers the table's entries.
	layoutVersion = 1
	// maxLayoutVersion tells the records of later releases from text that was written over a record.
	maxLayoutVersion = 31
)

// maxListed bounds the indexes of a record, including those whose entries are still being deleted.
const maxListed = 2 * MaxIndexes

var errMalformed = fmt.Errorf("%w: the table's record was overwritten; call DropAll, Build and Repair", base.ErrSchemaMismatch)

// state is the state of a listed index. The numbers are part of the layout.
type state byte

const (
	building state = 1 // writers maintain it, but older rows may lack entries
	ready    state = 2
	dropping state = 3 // nobody uses it, and its name is free
)

// record is what all programs must agree on. Its key holds the prefixes.
type record struct {
	name    string
	salt    [saltBytes]byte
	indexes []listedIndex
}

type listedIndex struct {
	name   string
	id     indexID
	unique bool
	state  state
}

func newRecord(name string) *record {
	r := &record{name: name}
	rand.Read(r.salt[:]) // it never fails
	return r
}

// list adds an index with a new ID.
func (r *record) list(name string, unique bool, s state) {
	index := listedIndex{name: name, unique: unique, state: s}
	rand.Read(index.id[:])
	r.indexes = append(r.indexes, index)
}

// ids returns the IDs of the indexes that have one of the states.
func (r *record) ids(states ...state) (ids []indexID) {
	for _, index := range r.indexes {
		if slices.Contains(states, index.state) {
			ids = append(ids, index.id)
		}
	}
	return ids
}

func (r *record) clone() *record {
	return &record{name: r.name, salt: r.salt, indexes: slices.Clone(r.indexes)}
}

func (r *record) encode() []byte {
	buf := wire.AppendString([]byte{layoutVersion}, r.name)
	buf = append(buf, r.salt[:]...)
	return wire.AppendList(buf, r.indexes, func(buf []byte, index listedIndex) []byte {
		var unique byte
		if index.unique {
			unique = 1
		}
		buf = wire.AppendString(buf, index.name)
		buf = append(buf, index.id[:]...)
		return append(buf, unique, byte(index.state))
	})
}

func decodeRecord(data []byte) (*record, error) {
	in := wire.NewReader(data)
	version := in.Byte()
	if version > layoutVersion && version <= maxLayoutVersion {
		return nil, fmt.Errorf("%w: the table has layout %d, and this release reads only layout %d; upgrade the program",
			base.ErrSchemaMismatch, version, layoutVersion)
	}
	r := &record{name: in.String(MaxNameBytes)}
	in.Fixed(r.salt[:])
	r.indexes = wire.ReadList(in, maxListed, idBytes, readListedIndex)
	if in.Close() != nil || version != layoutVersion {
		return nil, errMalformed
	}
	return r, nil
}

func readListedIndex(in *wire.Reader) listedIndex {
	index := listedIndex{name: in.String(MaxNameBytes)}
	in.Fixed(index.id[:])
	index.unique = in.Number(1) == 1
	index.state = state(in.Byte())
	if index.state < building || index.state > dropping {
		in.Fail("unknown state %d", index.state)
	}
	return index
}
