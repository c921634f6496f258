package kvfsm

import (
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// snapReader reads what a snapshot has of a shard.
type snapReader struct {
	sn    *storage.Snapshot
	shard base.ShardID
}

func (r snapReader) Value(kind storage.Kind, key []byte) ([]byte, bool, error) {
	return r.sn.Value(r.shard, kind, key)
}

func (r snapReader) Values(kind storage.Kind, from []byte, limit int) iter.Seq2[storage.KV, error] {
	return r.sn.Values(r.shard, kind, from, limit)
}

// Position is how far a group has applied its log.
type Position struct {
	Index uint64 // of the newest applied entry
	Clock base.Version
}

// PositionIn returns the position of a group in a snapshot.
func PositionIn(sn *storage.Snapshot, id base.GroupID) (Position, error) {
	return positionAt(id, func(shard base.ShardID) source { return snapReader{sn, shard} })
}

func positionAt(id base.GroupID, at func(base.ShardID) source) (Position, error) {
	from, _, err := findRecords(id, at)
	if err != nil {
		return Position{}, err
	}
	head, err := from.head()
	if err != nil {
		return Position{}, err
	}
	newest, err := origins{}.load(from)
	return Position{max(head.index, newest.index), max(head.clock, newest.clock)}, err
}

// OwnerIn returns the group that the data of a shard belong to in a snapshot.
func OwnerIn(sn *storage.Snapshot, shard base.ShardID) (base.GroupID, error) {
	return OwnerOf(snapReader{sn, shard}, shard)
}

// GroupsIn returns the groups that a snapshot of a store with so many shards has something of, with the
// shards that belong to them.
func GroupsIn(sn *storage.Snapshot, shards int) (map[base.GroupID][]base.ShardID, error) {
	groups := map[base.GroupID][]base.ShardID{}
	all := records{location{storage.NodeShard, "g"}, snapReader{sn, storage.NodeShard}}
	for kv, err := range all.all(nil) {
		if err != nil {
			return nil, err
		}
		groups[base.GroupID(binary.BigEndian.Uint16(kv.Key))] = nil
	}
	for i := range shards {
		owner, err := OwnerIn(sn, base.ShardID(i))
		if err != nil {
			return nil, err
		}
		groups[owner] = append(groups[owner], base.ShardID(i))
	}
	return groups, nil
}

// Detach makes shards that were in a cluster, as a consistent cut has them all, those of
// a node by itself. What is prepared is applied if its anchor has decided so, and else
// given up, as no caller was told of it. Nothing is left of the logs. A shard that was never in a
// log has none of that. It returns the newest version that any has given out.
func Detach(store *storage.Store) (newest base.Version, err error) {
	if newest, err = ForgetGroups(store); err != nil {
		return 0, err
	}
	var machines []*Machine
	b := store.NewBatch()
	defer b.Release()
	for i := range store.Identity().Shards {
		m, err := Open(store, base.ShardID(i), 0)
		if err != nil {
			return 0, err
		}
		if m.Index() > 0 || len(m.Prepared()) > 0 {
			machines = append(machines, m)
			if err := m.end(store); err != nil {
				return 0, err
			}
		}
		m.endFeed(b) // the new directory has its own archive, and may have an older format
		m.leaveSite(b)
		m.requests.markRestored(b, m.shard)
		newest = max(newest, m.Clock())
	}
	for _, m := range machines { // no sooner: all decisions have been asked for now
		if err := m.detach(store); err != nil {
			return 0, err
		}
	}
	return newest, Save(b)
}

// ForgetGroups deletes what a store has of groups, but for those that have always had one shard. Then each
// shard has a group by itself. It returns the newest version that any of them has given out.
func ForgetGroups(store *storage.Store) (newest base.Version, _ error) {
	b := store.NewBatch()
	defer b.Release()
	at := func(shard base.ShardID) source { return store.Space(shard) }
	all := records{location{storage.NodeShard, "g"}, at(storage.NodeShard)}
	last := base.GroupID(0)
	for kv, err := range all.all(nil) {
		if err != nil {
			return 0, err
		}
		b.Unset(storage.NodeShard, storage.KindMeta, all.key(kv.Key))
		if id := base.GroupID(binary.BigEndian.Uint16(kv.Key)); id != last {
			last = id
			at, err := positionAt(id, at)
			if err != nil {
				return 0, err
			}
			newest = max(newest, at.Clock)
		}
	}
	for i := range store.Identity().Shards {
		if owner, err := OwnerOf(store.Space(base.ShardID(i)), base.ShardID(i)); err != nil {
			return 0, err
		} else if owner != base.GroupID(i) {
			b.Unset(base.ShardID(i), storage.KindMeta, ownerKey())
		}
	}
	return newest, Save(b)
}

// Adopt makes the shards of a node by itself the first replicas of groups, and records that they
// have data that no log has. Their clocks start at no less than floor.
func Adopt(store *storage.Store, floor base.Version) error {
	b := store.NewBatch()
	defer b.Release()
	for i := range store.Identity().Shards {
		m, err := Open(store, base.ShardID(i), floor)
		if err != nil {
			return fmt.Errorf("shard %d: %w", i, err)
		}
		m.saveHead(b)
		b.Set(m.shard, storage.KindMeta, adoptedKey(), []byte{headVersion})
	}
	if err := b.Apply(); err != nil {
		return err
	}
	return store.Sync()
}

// end ends what is prepared on the shard.
func (m *Machine) end(store *storage.Store) error {
	b := store.NewBatch()
	defer b.Release()
	var res logentry.Result
	for _, t := range m.Prepared() {
		d, err := LoadCommitRecord(store.Space(t.Anchor), t.Txn)
		if err != nil {
			return err
		}
		cmd := logentry.Command{Step: logentry.Step{Kind: logentry.StepAbort, Owner: t}}
		if d != nil {
			cmd = logentry.Commit(t, d.At, d.Verdict)
		}
		if err := m.Apply(b, &cmd, &res); err != nil {
			return err
		}
	}
	m.saveHead(b)
	return Save(b)
}

// detach takes away what the shard has for its log: the index, what it remembers of
// entries, and of decisions.
func (m *Machine) detach(store *storage.Store) error {
	b := store.NewBatch()
	defer b.Release()
	for _, keys := range []struct {
		kind   storage.Kind
		prefix byte
	}{{storage.KindMeta, originPrefix}, {storage.KindTxn, outcomePrefix}, {storage.KindTxn, floorPrefix}} {
		for kv, err := range m.store.Space(m.shard).Values(keys.kind, []byte{keys.prefix}, 0) {
			if err != nil {
				return err
			}
			if len(kv.Key) == 0 || kv.Key[0] != keys.prefix {
				break
			}
			b.Unset(m.shard, keys.kind, kv.Key)
		}
	}
	m.index.Store(0)
	m.saveHead(b)
	return Save(b)
}

// Save applies a batch, unless it is empty, and returns when it is durable.
func Save(b *storage.Batch) error {
	if b.Empty() {
		return nil
	}
	if err := b.Apply(); err != nil {
		return err
	}
	return b.Wait()
}
