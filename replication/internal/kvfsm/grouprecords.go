package kvfsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// location is where a group stores its metadata records: its log position, its origins and its state. A group that has always
// had one shard keeps them in that shard's meta space. All other groups keep them in the node's space (storage.NodeShard), so
// that their shards can move to other groups without the metadata.
type location struct {
	shard  base.ShardID
	prefix string
}

// locationOf returns the location of a group's metadata in the node's space.
func locationOf(id base.GroupID) location {
	return location{storage.NodeShard, string(binary.BigEndian.AppendUint16([]byte{'g'}, uint16(id)))}
}

func (l location) key(key []byte) []byte { return append([]byte(l.prefix), key...) }

// source reads the entries of a shard, from its Space or from a snapshot.
type source interface {
	Value(kind storage.Kind, key []byte) (value []byte, found bool, err error)
	Values(kind storage.Kind, from []byte, limit int) iter.Seq2[storage.KV, error]
}

// records reads the metadata records of one group.
type records struct {
	location
	from source
}

func (r records) value(key []byte) ([]byte, bool, error) {
	return r.from.Value(storage.KindMeta, r.key(key))
}

// all yields the records whose keys begin with prefix. The yielded keys omit the prefix of the location.
func (r records) all(prefix []byte) iter.Seq2[storage.KV, error] {
	return func(yield func(storage.KV, error) bool) {
		first := r.key(prefix)
		for kv, err := range r.from.Values(storage.KindMeta, first, 0) {
			if err == nil && !bytes.HasPrefix(kv.Key, first) {
				return
			}
			if err == nil {
				kv.Key = kv.Key[len(r.prefix):]
			}
			if !yield(kv, err) {
				return
			}
		}
	}
}

// findRecords returns the records of a group, and its state.
func findRecords(id base.GroupID, at func(base.ShardID) source) (records, groupState, error) {
	r := records{locationOf(id), at(storage.NodeShard)}
	buf, found, err := r.value(stateKey())
	if err != nil {
		return r, groupState{}, err
	}
	if found {
		state, err := decodeGroupState(buf)
		return r, state, err
	}
	if shard, single := id.Single(); single {
		return records{location{shard: shard}, at(shard)}, groupState{phase: serving, shards: []base.ShardID{shard}}, nil
	}
	return r, groupState{}, nil
}

// groupPhase is the stage that a group has reached in its life cycle.
type groupPhase byte

// The phases of a group. Their numbers are part of the format.
const (
	empty   groupPhase = iota // the group has no shards yet
	serving                   // the group orders the commands of its shards
	sealed                    // the group applies no further commands to its shards
)

const groupStateVersion = 1

// groupState says which shards a group has. It gets them once, with StepTake, and gives all of them up
// at once, with StepSeal.
type groupState struct {
	phase      groupPhase
	regrouping uint64 // number of the newest regrouping that sealed the group or was canceled
	shards     []base.ShardID
}

func stateKey() []byte { return []byte("state") }

// append appends version u8 | phase u8 | regrouping u64 | count, shards uvarint.
func (s groupState) append(buf []byte) []byte {
	return wire.AppendList(wire.AppendUint64(append(buf, groupStateVersion, byte(s.phase)), s.regrouping), s.shards, logentry.AppendSmall)
}

func decodeGroupState(buf []byte) (s groupState, err error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); r.Err() == nil && v != groupStateVersion {
		r.Fail("version %d, expected %d", v, groupStateVersion)
	}
	if s.phase = groupPhase(r.Byte()); s.phase > sealed {
		r.Fail("unknown phase %d", s.phase)
	}
	s.regrouping, s.shards = r.Uint64(), logentry.ReadShards(r)
	if err := r.Close(); err != nil {
		return groupState{}, fmt.Errorf("%w: state of a group: %w", base.ErrCorrupt, err)
	}
	return s, nil
}

func ownerKey() []byte { return []byte("owner") }

const ownerVersion = 1

// appendGroupOwner appends version u8 | group u16.
func appendGroupOwner(buf []byte, id base.GroupID) []byte {
	return binary.BigEndian.AppendUint16(append(buf, ownerVersion), uint16(id))
}

// OwnerOf returns the group that the data of a shard belong to.
func OwnerOf(space source, shard base.ShardID) (base.GroupID, error) {
	buf, found, err := space.Value(storage.KindMeta, ownerKey())
	if err != nil || !found {
		return shard.OwnGroup(), err
	}
	if len(buf) != 3 || buf[0] != ownerVersion {
		return 0, fmt.Errorf("%w: group of shard %d", base.ErrCorrupt, shard)
	}
	return base.GroupID(binary.BigEndian.Uint16(buf[1:])), nil
}

const headVersion = 1

// head is the position of a group in its log. Every entry saves the head, either together with its results or as a separate
// record. The stored records therefore do not depend on which entries a replica applied in one batch.
type head struct {
	index   uint64
	applied uint64
	clock   base.Version
}

func headKey() []byte { return []byte("head") }

// append appends index u64 | applied u64 | clock u64.
func (h head) append(buf []byte) []byte {
	buf = wire.AppendUint64(buf, h.index)
	buf = wire.AppendUint64(buf, h.applied)
	return wire.AppendUint64(buf, uint64(h.clock))
}

func readHead(r *wire.Reader) head {
	return head{index: r.Uint64(), applied: r.Uint64(), clock: base.Version(r.Uint64())}
}

// head reads the position that was saved as a separate record. A remembered entry may have a newer one, see origins.load.
func (r records) head() (h head, err error) {
	buf, found, err := r.value(headKey())
	if err != nil || !found {
		return head{}, err
	}
	v := wire.NewReader(buf)
	if version := v.Byte(); version != headVersion {
		v.Fail("version %d, expected %d", version, headVersion)
	}
	h = readHead(v)
	if err := v.Close(); err != nil {
		return head{}, fmt.Errorf("%w: head of a group: %w", base.ErrCorrupt, err)
	}
	return h, nil
}

// adoptedKey marks a shard that has data from before its log began.
func adoptedKey() []byte { return []byte("adopted") }

// Adopted reports whether a group has data from before its log began.
func (g *GroupMachine) Adopted() (bool, error) {
	if _, single := g.id.Single(); !single {
		return true, nil
	}
	_, found, err := records{g.location, g.store.Space(g.location.shard)}.value(adoptedKey())
	return found || g.location.prefix != "", err
}

// GroupsWithRecords returns the groups that have metadata in the node's space, whether or not they have shards.
func GroupsWithRecords(store *storage.Store) (ids []base.GroupID, _ error) {
	for kv, err := range (records{location{storage.NodeShard, "g"}, store.Space(storage.NodeShard)}).all(nil) {
		if err != nil {
			return nil, err
		}
		if len(kv.Key) >= 2 {
			ids = append(ids, base.GroupID(binary.BigEndian.Uint16(kv.Key)))
		}
	}
	return slices.Compact(ids), nil
}
