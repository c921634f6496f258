package kvfsm

import (
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// snapReader reads the entries of one shard from a storage snapshot.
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

// GroupsIn returns the groups that have metadata or shards in a snapshot, each with its shards. shards is the store's shard count.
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

// Detach converts the shards of a consistent cluster snapshot into the shards of a standalone node. A prepared transaction is
// committed if its anchor has a commit record. Otherwise it is aborted, which is safe because no caller has seen it succeed.
// All state that refers to the Raft logs is removed. A shard that was never replicated has no such state. Detach returns the
// highest version that any shard has assigned.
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
			if err := m.resolvePrepared(store); err != nil {
				return 0, err
			}
		}
		m.endFeed(b) // the new directory has its own archive, and may have an older format
		m.leaveSite(b)
		m.requests.markRestored(b, m.shard)
		newest = max(newest, m.Clock())
	}
	for _, m := range machines { // a second pass, because it deletes the commit records that the first pass looks up
		if err := m.detach(store); err != nil {
			return 0, err
		}
	}
	return newest, Save(b)
}

// ForgetGroups deletes the metadata of all groups, except for groups that have always had one shard. Afterwards, each shard is
// in a group of its own. It returns the highest version that any of the deleted groups has assigned.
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

// Adopt turns the shards of a standalone node into the first replicas of Raft groups, and records that they hold data which is
// in no log. Their clocks start at floor or later.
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

// resolvePrepared commits or aborts each transaction that is prepared on the shard, according to the commit records of its anchor.
func (m *Machine) resolvePrepared(store *storage.Store) error {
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

// detach removes the shard's replication state: its log index, the remembered results of log entries, and its commit records.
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
