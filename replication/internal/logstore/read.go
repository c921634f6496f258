package logstore

import (
	"errors"
	"math"

	"github.com/cockroachdb/pebble/v2"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/diskio"
)

// get reads one record into m and reports whether it exists.
func (s *Store) get(key []byte, m raftpb.Unmarshaler) (found bool, err error) {
	err = s.withRecord(key, func(key, value []byte) error {
		found = true
		return decodeRecord(key, value, m)
	})
	return found, err
}

// withRecord calls fn for one record if it exists. value is valid until fn returns.
func (s *Store) withRecord(key []byte, fn func(key, value []byte) error) (err error) {
	defer diskio.RecoverPanic(s.cfg.Logger, "read", &err)
	value, closer, err := s.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = closer.Close() }()
	return fn(key, value)
}

// scan calls fn for the records in [from, to) until it returns false.
func (s *Store) scan(from, to []byte, fn func(key, value []byte) (more bool, err error)) (err error) {
	defer diskio.RecoverPanic(s.cfg.Logger, "read", &err)
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		if more, err := fn(it.Key(), value); !more || err != nil {
			return err
		}
	}
	return nil // the deferred Close returns any error of the iteration
}

// bounds returns the indexes of a replica's first entry at or after index, and of its last entry.
func (s *Store) bounds(id raftio.NodeInfo, index uint64) (first, last uint64, found bool, err error) {
	defer diskio.RecoverPanic(s.cfg.Logger, "read", &err)
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: entryKey(id, index), UpperBound: afterEntry(id, math.MaxUint64)})
	if err != nil {
		return 0, 0, false, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	if !it.First() {
		return 0, 0, false, nil
	}
	if first, err = entryIndex(it.Key()); err != nil || !it.Last() {
		return 0, 0, false, err
	}
	last, err = entryIndex(it.Key())
	return first, last, err == nil, err
}

// Name implements raftio.ILogDB and config.LogDBFactory. It is stored by NodeHost and never changes.
func (s *Store) Name() string { return "distributedcache-pebble" }

// BinaryFormat implements raftio.ILogDB. NodeHost stores it, so it never changes. formatVersion versions the directory instead.
func (s *Store) BinaryFormat() uint32 { return 1 }

// ListNodeInfo implements raftio.ILogDB: the replicas with bootstrap info.
func (s *Store) ListNodeInfo() (nodes []raftio.NodeInfo, err error) {
	err = s.do("list nodes", func() error {
		return s.scan([]byte{kindBootstrap}, []byte{kindBootstrap + 1}, func(key, _ []byte) (bool, error) {
			id, err := decodeNodeKey(key)
			nodes = append(nodes, id)
			return true, err
		})
	})
	return nodes, err
}

// GetBootstrapInfo implements raftio.ILogDB.
func (s *Store) GetBootstrapInfo(shard, replica uint64) (raftpb.Bootstrap, error) {
	if err := s.enter(); err != nil {
		return raftpb.Bootstrap{}, err
	}
	var bootstrap raftpb.Bootstrap
	found, err := s.get(nodeKey(kindBootstrap, raftio.NodeInfo{ShardID: shard, ReplicaID: replica}), &bootstrap)
	s.leave("read bootstrap info", err)
	if err == nil && !found {
		return raftpb.Bootstrap{}, raftio.ErrNoBootstrapInfo
	}
	return bootstrap, nil
}

// GetSnapshot implements raftio.ILogDB. The snapshot is empty if there is none.
func (s *Store) GetSnapshot(shard, replica uint64) (snapshot raftpb.Snapshot, err error) {
	err = s.do("read snapshot record", func() error {
		_, err := s.get(nodeKey(kindSnapshot, raftio.NodeInfo{ShardID: shard, ReplicaID: replica}), &snapshot)
		return err
	})
	return snapshot, err
}

// ReadRaftState implements raftio.ILogDB. It returns the hard state and the range of entries from lastIndex on, which is the index
// of the snapshot. If no entry follows lastIndex, the range is empty and starts at lastIndex.
func (s *Store) ReadRaftState(shard, replica, lastIndex uint64) (raftio.RaftState, error) {
	if err := s.enter(); err != nil {
		return raftio.RaftState{}, err
	}
	state, found, err := s.readState(raftio.NodeInfo{ShardID: shard, ReplicaID: replica}, lastIndex)
	s.leave("read raft state", err)
	if err == nil && !found {
		return raftio.RaftState{}, raftio.ErrNoSavedLog
	}
	return state, nil
}

// Read returns the number of entries that were read since the store was opened, and their bytes.
func (s *Store) Read() (entries, bytes uint64) { return s.entriesRead.Load(), s.bytesRead.Load() }

// Appended returns the number of bytes that were written since the store was opened.
func (s *Store) Appended() uint64 { return s.appended.Load() }

// Syncs returns the measurements of the syncs of the engine.
func (s *Store) Syncs() *diskio.Syncs { return s.fs.Syncs() }

// Term returns the newest term of a replica that the store has saved or is saving. The replica has not voted in a later term,
// because it sends a vote only after saving it. known is false if the replica was not used since the store was opened, or has no
// hard state.
func (s *Store) Term(shard, replica uint64) (term uint64, known bool) {
	n, _ := s.loadedReplica(shard, replica)
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.Term, n.state.Term > 0
}

// Vote returns whom a replica has voted for in the term that Term returns; 0 if nobody.
func (s *Store) Vote(shard, replica uint64) uint64 {
	n, _ := s.loadedReplica(shard, replica)
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.Vote
}

// DurableIndex returns the last entry of a replica that is durable here; 0 if that is not
// known.
func (s *Store) DurableIndex(shard, replica uint64) uint64 {
	n, _ := s.loadedReplica(shard, replica)
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.durable
}

// LastIndex returns the index of the last entry that is in a replica's log or is covered by its snapshot. known is false if the
// replica was not used since the store was opened. LastIndex takes no lock that is held across calls of the engine.
func (s *Store) LastIndex(shard, replica uint64) (last uint64, known bool) {
	n, known := s.loadedReplica(shard, replica)
	return n.lastIndex.Load(), known
}

// Contradicts reports whether an entry with this index and term conflicts with an entry that the replica knows to be committed. It
// reads no entry, so it detects a conflict only if term is later than every term in the log.
func (s *Store) Contradicts(shard, replica, index, term uint64) bool {
	n, _ := s.loadedReplica(shard, replica)
	n.mu.Lock()
	defer n.mu.Unlock()
	return index > 0 && index <= min(n.state.Commit, n.lastIndex.Load()) && term > max(n.lastTerm, n.snapshotTerm)
}

// SetApplied raises the commit index of a replica to the index that its state machine has applied, because the stored commit index
// may lag. It must be called before the replica starts. Otherwise a deadlock is possible: dragonboat sends no snapshot until a
// restarted replica has applied as much as before, and committing that much could need the very replica that waits for the snapshot.
func (s *Store) SetApplied(shard, replica, index uint64) error {
	if err := s.enter(); err != nil {
		return err
	}
	n, err := s.replica(raftio.NodeInfo{ShardID: shard, ReplicaID: replica})
	if err == nil {
		n.mu.Lock()
		n.state.Commit = max(n.state.Commit, min(index, n.durable))
		n.mu.Unlock()
	}
	s.leave("read raft state", err)
	return err
}

// FirstEntry returns the first entry that the log of a replica has, and its term; 0 if it has none.
func (s *Store) FirstEntry(shard, replica uint64) (index, term uint64, err error) {
	if err := s.enter(); err != nil {
		return 0, 0, err
	}
	id := raftio.NodeInfo{ShardID: shard, ReplicaID: replica}
	n, err := s.replica(id)
	if err == nil {
		n.mu.Lock()
		first, last := n.first, n.last
		n.mu.Unlock()
		var e raftpb.Entry
		if first <= last {
			if _, err = s.get(entryKey(id, first), &e); err == nil {
				index, term = e.Index, e.Term
			}
		}
	}
	s.leave("read raft log", err)
	return index, term, nil
}

// loadedReplica returns the cached state of a replica. If the replica was not used since the store was
// opened, the state is empty and known is false.
func (s *Store) loadedReplica(shard, replica uint64) (n *replicaState, known bool) {
	s.replicas.RLock()
	defer s.replicas.RUnlock()
	if n := s.replicas.byID[raftio.NodeInfo{ShardID: shard, ReplicaID: replica}]; n != nil {
		return n, true
	}
	return &replicaState{}, false
}

func (s *Store) readState(id raftio.NodeInfo, lastIndex uint64) (rs raftio.RaftState, found bool, err error) {
	if found, err = s.get(nodeKey(kindState, id), &rs.State); err != nil || !found {
		return rs, false, err
	}
	n, err := s.replica(id)
	if err != nil {
		return rs, false, err
	}
	n.mu.Lock()
	rs.State = n.state // its commit index may be ahead of the stored one
	n.mu.Unlock()
	rs.FirstIndex = lastIndex
	first, last, some, err := s.bounds(id, lastIndex)
	if err == nil && some && last != lastIndex {
		rs.FirstIndex, rs.EntryCount = first, last-first+1
	}
	return rs, true, err
}

// maxReadBytes bounds the result of one read, if the caller accepts a partial result. dragonboat asks for up to 64 MiB for each
// message to a lagging follower, and there may be many such messages at a time.
const maxReadBytes = 1 << 20

// IterateEntries implements raftio.ILogDB. It appends the consecutive entries in [low, high) to entries, and adds their sizes to
// size. As its callers expect, it stops after the entry that takes size over maxSize. If it stops earlier because of maxReadBytes,
// it reports a size above maxSize, so that the caller accepts the shorter result. A request for a single entry with a maxSize of 0
// needs only that entry's term; see termOfLast.
func (s *Store) IterateEntries(
	entries []raftpb.Entry, size, shard, replica, low, high, maxSize uint64,
) ([]raftpb.Entry, uint64, error) {
	if err := s.enter(); err != nil {
		return nil, 0, err
	}
	id := raftio.NodeInfo{ShardID: shard, ReplicaID: replica}
	if term := s.termOfLast(id, low); maxSize == 0 && high == low+1 && term > 0 {
		s.leave("read entries", nil)
		return append(entries, raftpb.Entry{Index: low, Term: term}), size, nil
	}
	next := low
	add := func(key, value []byte) (bool, error) {
		if index, err := entryIndex(key); err != nil || index != next {
			return false, err
		}
		n := len(entries)
		entries = append(entries, raftpb.Entry{})
		if err := decodeEntry(key, value, next, &entries[n]); err != nil {
			entries = entries[:n]
			return false, err
		}
		next++
		s.entriesRead.Add(1)
		s.bytesRead.Add(uint64(len(value)))
		size += uint64(entries[n].SizeUpperLimit())
		if maxSize != math.MaxUint64 && maxSize > maxReadBytes && size > maxReadBytes && next < high {
			size = maxSize + 1
		}
		return size <= maxSize, nil
	}
	var err error
	switch {
	case low >= high:
	case high-low == 1:
		err = s.withRecord(entryKey(id, low), func(key, value []byte) error { _, err := add(key, value); return err })
	default:
		err = s.scan(entryKey(id, low), entryKey(id, high), add)
	}
	s.leave("read entries", err)
	return entries, size, nil
}

// termOfLast returns the term of the entry at index if that is the replica's last entry, and 0 otherwise. It avoids a costly read:
// raft fetches the last entry, however large, just to log that it drops a request, and it drops thousands while a group has no leader.
func (s *Store) termOfLast(id raftio.NodeInfo, index uint64) uint64 {
	n, _ := s.loadedReplica(id.ShardID, id.ReplicaID)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.last != index {
		return 0
	}
	return n.lastTerm
}
