package indexes

import (
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// The layout versions of a record, stored in its first byte. They also version the table's entries.
const (
	unguardedLayout = 1
	// guardedLayout needs base.Format070. The shards guard the rows of such a table while it has an index that writers maintain.
	guardedLayout = 2
	// maxLayout is the highest layout reserved for later releases. A higher first byte means that the record was overwritten with
	// other data.
	maxLayout = 31
)

// maxListed bounds the indexes of a record, including those whose entries are still being deleted.
const maxListed = 2 * MaxIndexes

var errMalformed = fmt.Errorf("%w: the table's record was overwritten; call DropAll, Build and Repair", base.ErrSchemaMismatch)

// state is the state of a listed index. The numbers are part of the layout.
type state byte

const (
	building state = 1 // writers maintain it, but older rows may lack entries
	ready    state = 2
	dropping state = 3 // the index is unused and its entries are being deleted; its name is free
	// suspended needs guardedLayout. The index has no entries, and rows may be written without the table until its next build.
	suspended state = 4
)

// The flags of a listed index. The last two need guardedLayout.
const (
	flagUnique = 1 << iota
	flagUnverified
	flagRebuilt

	allFlags = 1<<iota - 1
)

// record is the stored description of a table and its indexes, which all programs must agree on. The table's prefixes are in its key.
type record struct {
	layout  byte
	name    string
	salt    [saltBytes]byte
	indexes []listedIndex
}

type listedIndex struct {
	name   string
	id     indexID
	unique bool
	state  state
	// unverified is set for an index that is older than the table's guard, so that writes may have bypassed it. A job that walks
	// all rows clears it.
	unverified bool
	// rebuilt is set during the build of an index that was enforced before: a suspended index, or that of imported rows. See
	// refusesNewValues.
	rebuilt bool
}

// maintained reports whether writers keep the entries of the index up to date.
func (index *listedIndex) maintained() bool { return index.state == building || index.state == ready }

// refusesNewValues reports whether the index must stay unique, but cannot tell yet whether a value is taken. Writers must then not
// add values.
func (index *listedIndex) refusesNewValues() bool {
	return index.unique && (index.state == suspended || index.rebuilt)
}

// newRecord returns a record without indexes. canGuard tells whether the cluster uses base.Format070.
func newRecord(name string, canGuard bool) *record {
	r := &record{layout: unguardedLayout, name: name}
	rand.Read(r.salt[:]) // never returns an error
	return r.edited(canGuard)
}

// list adds an index with a new ID.
func (r *record) list(index listedIndex) {
	rand.Read(index.id[:])
	r.indexes = append(r.indexes, index)
}

// find returns the index with a name, or nil. It ignores indexes in the state dropping.
func (r *record) find(name string) *listedIndex {
	for i := range r.indexes {
		if index := &r.indexes[i]; index.name == name && index.state != dropping {
			return index
		}
	}
	return nil
}

// guarded reports whether the shards refuse writes that bypass the table.
func (r *record) guarded() bool {
	return r.layout == guardedLayout && r.hasMaintainedIndex()
}

func (r *record) hasMaintainedIndex() bool {
	return slices.ContainsFunc(r.indexes, func(index listedIndex) bool { return index.maintained() })
}

// edited returns a copy of r for the caller to modify. If canGuard is set, it upgrades the copy to guardedLayout, and marks the
// indexes that were maintained without a guard as unverified.
func (r *record) edited(canGuard bool) *record {
	next := &record{layout: r.layout, name: r.name, salt: r.salt, indexes: slices.Clone(r.indexes)}
	if canGuard && r.layout == unguardedLayout {
		next.layout = guardedLayout
		for i := range next.indexes {
			next.indexes[i].unverified = next.indexes[i].maintained()
		}
	}
	return next
}

// suspend lists each maintained index as suspended under a new ID, and its old ID as dropping.
func (r *record) suspend() {
	for i, index := range slices.Clone(r.indexes) {
		if index.maintained() {
			r.indexes[i] = listedIndex{name: index.name, id: index.id, unique: index.unique, state: dropping}
			r.list(listedIndex{name: index.name, unique: index.unique, state: suspended})
		}
	}
}

// unguard downgrades the record to unguardedLayout. It is for a restored cache or a standby that has the data of a finalized cache,
// but whose own format does not support guards yet.
func (r *record) unguard() {
	r.layout = unguardedLayout
	for i, index := range r.indexes {
		r.indexes[i] = listedIndex{name: index.name, id: index.id, unique: index.unique, state: index.state}
		if index.state == suspended {
			r.indexes[i].state = building
		}
	}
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

func (r *record) encode() []byte {
	buf := wire.AppendString([]byte{r.layout}, r.name)
	buf = append(buf, r.salt[:]...)
	return wire.AppendList(buf, r.indexes, func(buf []byte, index listedIndex) []byte {
		buf = wire.AppendString(buf, index.name)
		buf = append(buf, index.id[:]...)
		return append(buf, index.flags(), byte(index.state))
	})
}

func (index *listedIndex) flags() (flags byte) {
	if index.unique {
		flags |= flagUnique
	}
	if index.unverified {
		flags |= flagUnverified
	}
	if index.rebuilt {
		flags |= flagRebuilt
	}
	return flags
}

func decodeRecord(data []byte) (*record, error) {
	in := wire.NewReader(data)
	layout := in.Byte()
	if layout > guardedLayout && layout <= maxLayout {
		return nil, fmt.Errorf("%w: the table has layout %d, and this release reads only layouts up to %d; upgrade the program",
			base.ErrSchemaMismatch, layout, guardedLayout)
	}
	r := &record{layout: layout, name: in.String(MaxNameBytes)}
	in.Fixed(r.salt[:])
	r.indexes = wire.ReadList(in, maxListed, idBytes, r.readListedIndex)
	known := layout == unguardedLayout || layout == guardedLayout
	if in.Close() != nil || !known {
		return nil, errMalformed
	}
	return r, nil
}

func (r *record) readListedIndex(in *wire.Reader) listedIndex {
	maxFlags, lastState := uint64(allFlags), suspended
	if r.layout == unguardedLayout {
		maxFlags, lastState = flagUnique, dropping
	}
	index := listedIndex{name: in.String(MaxNameBytes)}
	in.Fixed(index.id[:])
	flags := in.Number(maxFlags)
	index.unique = flags&flagUnique != 0
	index.unverified = flags&flagUnverified != 0
	index.rebuilt = flags&flagRebuilt != 0
	index.state = state(in.Byte())
	if index.state < building || index.state > lastState {
		in.Fail("unknown state %d", index.state)
	}
	return index
}
