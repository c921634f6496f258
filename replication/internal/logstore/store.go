package logstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// Store is the raft log of all shards of one node. It implements
// raftio.ILogDB, and config.LogDBFactory to hand itself to a NodeHost. All its methods
// are safe for concurrent use; what is saved for one replica must be saved by one
// goroutine at a time.
type Store struct {
	cfg   Config
	fence *diskio.Fence
	fs    *diskio.GuardFS
	cache *pebble.Cache
	db    *pebble.DB
	huge  diskio.HugePages // of db
	lock  io.Closer

	foundMark uint64 // set by Open

	yielder  base.Yielder              // before a sync
	saving   [StepWorkers]atomic.Int64 // when the running SaveRaftState of each worker began, in Unix nanoseconds, or 0
	stalls   [StepWorkers]*time.Timer  // call Config.OnStall
	lastSave atomic.Int64              // the duration of the last SaveRaftState with a sync

	released    chan struct{} // closed by release
	releaseOnce sync.Once

	// Since the store was opened: bytes written, entries read, and the bytes of these.
	appended, entriesRead, bytesRead atomic.Uint64

	reclaimer reclaimer
	tasks     sync.WaitGroup // the goroutines that compact, and the patrol
	cancel    context.CancelFunc

	// open keeps the engine from being closed under a call.
	open struct {
		sync.RWMutex
		closed bool
	}

	// snapshots is held from comparing the record of a snapshot with the last
	// one until it is written: it comes from two goroutines of a replica.
	snapshots sync.Mutex

	// loading is held while the state of a replica is read from the engine. No replica is written before that.
	loading sync.Mutex

	// sequencing is held shared while a batch enters the write-ahead log, and exclusively during an excise.
	sequencing sync.RWMutex

	replicas struct {
		sync.RWMutex
		byID map[raftio.NodeInfo]*replicaState
	}
}

// replicaState caches the state of a replica as last written to the engine.
type replicaState struct {
	mu           sync.Mutex
	state        raftpb.State
	commit       uint64 // of the state that was written last
	snapshot     uint64 // the index of the snapshot record; 0 if there is none
	snapshotTerm uint64
	// configChange is the last entry that is known to change the members of the group. Any up to
	// loaded may do so, the last one that the log had when it was read.
	configChange, loaded uint64
	// first and last bound the entries; there are none if first > last.
	first, last uint64
	lastTerm    uint64    // of the last entry; 0 if there is none
	size        sizeIndex // of the entries
	// resetting is set while the batch that deletes all entries is not yet durable. first has advanced already.
	resetting bool
	// durable is the last entry that is durable.
	durable uint64
	// lastIndex is the last entry that the log has or a snapshot covers: what an acknowledgement
	// of this replica can be about. It is read without mu.
	lastIndex atomic.Uint64
}

// Release unblocks the calls that a failure has blocked, and those that a later one
// would block: they return as if they had succeeded. Call it before closing the
// NodeHost of the store, when the node can send no more messages and its state
// machines do not apply. It changes nothing for a store that has not failed.
func (s *Store) Release() { s.releaseOnce.Do(func() { close(s.released) }) }

// StopWaiting makes calls that wait for space fail, now and later, which fences the store. The NodeHost of the
// store, whose end waits for such calls, can be closed then.
func (s *Store) StopWaiting() { s.fs.Retry(false) }

// Close implements raftio.ILogDB. It never fails, as NodeHost would panic:
// the fence has what goes wrong. It calls release. Further calls do nothing.
func (s *Store) Close() error {
	s.Release()
	s.open.Lock()
	defer s.open.Unlock()
	if s.open.closed {
		return nil
	}
	s.open.closed = true
	s.cancel()
	s.fs.Release()
	s.tasks.Wait()
	if err := errors.Join(s.flush(), s.closeEngine()); err != nil {
		s.fence.Trip(diskio.Typed("close raft log", err))
	}
	if s.fence.Err() == nil {
		diskio.RemoveOldLogs(s.fs, s.engineDir())
	}
	if err := s.lock.Close(); err != nil {
		s.cfg.Logger.Warn("unlock raft log", "error", err)
	}
	return nil
}

// flush empties the log of the engine before a regular close, so that damage to the
// log afterwards costs nothing.
func (s *Store) flush() (err error) {
	defer diskio.RecoverPanic(s.cfg.Logger, "flush", &err)
	if s.fence.Err() != nil {
		return nil
	}
	if err := s.write(false, s.putCommits); err != nil {
		return err
	}
	return s.db.Flush()
}

// putCommits adds the commit indexes that were not written.
func (s *Store) putCommits(b *pebble.Batch) error {
	s.replicas.RLock()
	defer s.replicas.RUnlock()
	var err error
	for id, n := range s.replicas.byID {
		n.mu.Lock()
		if n.commit != n.state.Commit {
			err = errors.Join(err, n.writeState(b, id))
		}
		n.mu.Unlock()
	}
	return err
}

func (s *Store) closeEngine() (err error) {
	defer diskio.RecoverPanic(s.cfg.Logger, "close", &err)
	defer s.cache.Unref()
	if s.db != nil {
		err = s.db.Close()
	}
	return errors.Join(err, s.fs.Seal.Close())
}

func (s *Store) engineDir() string { return s.fs.PathJoin(s.cfg.Dir, engineDir) }

// do runs a call whose failure is that of the store: it blocks then, like enter and leave. The only error
// is that of a closed store.
func (s *Store) do(what string, fn func() error) error {
	err := s.enter()
	if err == nil {
		s.leave(what, fn())
	}
	return err
}

// enter begins a call: it parks if the store has failed. Only a closed store
// is an error. After nil, leave must follow.
func (s *Store) enter() error {
	s.open.RLock()
	if s.open.closed {
		s.open.RUnlock()
		return fmt.Errorf("%w: raft log", base.ErrClosed)
	}
	s.park()
	return nil
}

// leave ends a call that may have failed with err. It parks if the store has
// failed meanwhile, for whatever the call did may not have reached the disk.
func (s *Store) leave(what string, err error) {
	if err != nil {
		s.fence.Trip(diskio.Typed(what, err))
	}
	s.park()
	s.open.RUnlock()
}

// park blocks until release if the store has failed.
func (s *Store) park() {
	if s.fence.Err() != nil {
		<-s.released
	}
}

// replica returns the cached state of a replica, which it reads at the first call.
func (s *Store) replica(id raftio.NodeInfo) (*replicaState, error) {
	s.replicas.RLock()
	n := s.replicas.byID[id]
	s.replicas.RUnlock()
	if n != nil {
		return n, nil
	}
	s.loading.Lock()
	defer s.loading.Unlock()
	n, loaded := s.loadedReplica(id.ShardID, id.ReplicaID)
	if loaded {
		return n, nil
	}
	n, err := s.loadReplica(id)
	if err != nil {
		return nil, err
	}
	s.replicas.Lock()
	defer s.replicas.Unlock()
	s.replicas.byID[id] = n
	return n, nil
}

// dropReplica drops the cached state of a replica.
func (s *Store) dropReplica(id raftio.NodeInfo) {
	s.replicas.Lock()
	defer s.replicas.Unlock()
	delete(s.replicas.byID, id)
}

func (s *Store) loadReplica(id raftio.NodeInfo) (*replicaState, error) {
	n := &replicaState{first: 1}
	if _, err := s.get(nodeKey(kindState, id), &n.state); err != nil {
		return nil, err
	}
	n.commit = n.state.Commit
	var snapshot raftpb.Snapshot
	if _, err := s.get(nodeKey(kindSnapshot, id), &snapshot); err != nil {
		return nil, err
	}
	n.snapshot, n.snapshotTerm = snapshot.Index, snapshot.Term
	if n.state.Term > 0 { // raft does not start with less than its snapshot covers
		n.state.Commit = max(n.state.Commit, n.snapshot)
	}
	first, last, found, err := s.bounds(id, 0)
	if err == nil && found {
		n.first, n.last, n.durable = first, last, last
		n.loaded = last
		n.size = newSizeIndex(first, last, s.entryBytes(id, last))
		var e raftpb.Entry
		_, err = s.get(entryKey(id, last), &e)
		n.lastTerm = e.Term
	}
	n.publishLastIndex()
	return n, err
}
