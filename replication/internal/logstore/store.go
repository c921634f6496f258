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

// Store is the raft log of all groups of one node. It implements raftio.ILogDB, and also config.LogDBFactory, to hand itself to a
// NodeHost. All its methods are safe for concurrent use, but only one goroutine at a time may save the state of a given replica.
type Store struct {
	cfg   Config
	fence *diskio.Fence
	fs    *diskio.GuardFS
	cache *pebble.Cache
	db    *pebble.DB
	huge  diskio.HugePages // requests huge pages for the memory of db
	lock  io.Closer

	markAtOpen uint64 // the log's mark (see markRecord) when it was opened

	yielder  base.Yielder              // lets other goroutines run before a sync
	saving   [StepWorkers]atomic.Int64 // when the running SaveRaftState of each worker began, in Unix nanoseconds, or 0
	stalls   [StepWorkers]*time.Timer  // each calls Config.OnStall if its worker's save is slow
	lastSave atomic.Int64              // the duration of the last SaveRaftState with a sync

	released    chan struct{} // closed by Release
	releaseOnce sync.Once

	// Counters since the store was opened: bytes written, entries read, and bytes read.
	appended, entriesRead, bytesRead atomic.Uint64

	reclaimer reclaimer
	tasks     sync.WaitGroup // the goroutines that reclaim space, and the scrubber
	cancel    context.CancelFunc

	// open is held shared during each call, so that the engine is not closed while a call uses it.
	open struct {
		sync.RWMutex
		closed bool
	}

	// snapshots is held from comparing a snapshot record with the previous one until it is written, because two goroutines save the
	// snapshots of a replica: one those that it takes, and one those that it receives.
	snapshots sync.Mutex

	// loading is held while the state of a replica is read from the engine. Nothing is written for a replica before its state is loaded.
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
	storedCommit uint64 // the stored commit index, which may lag behind state.Commit
	snapshot     uint64 // the index of the snapshot record; 0 if there is none
	snapshotTerm uint64
	// configChange is the index of the last entry that is known to be a membership change. loaded is the last index of the log when
	// it was loaded: the entries up to it were not inspected, so any of them may be a membership change.
	configChange, loaded uint64
	// first and last bound the entries; there are none if first > last.
	first, last uint64
	lastTerm    uint64    // of the last entry; 0 if there is none
	size        sizeIndex // of the entries
	// resetting is set while the batch that deletes all entries is not yet durable. first has advanced already.
	resetting bool
	// durable is the last entry that is durable.
	durable uint64
	// lastIndex is the last entry that is in the log or is covered by a snapshot, and thus the highest index that this replica can
	// have acknowledged. It is read without mu.
	lastIndex atomic.Uint64
}

// Release unblocks the calls that are blocked because the store has failed, and keeps later calls from blocking. These calls return as
// if they had succeeded. Call Release before closing the store's NodeHost, once the node can send no more messages and its state
// machines apply nothing. It has no effect on a store that has not failed.
func (s *Store) Release() { s.releaseOnce.Do(func() { close(s.released) }) }

// StopWaiting makes current and future calls fail instead of waiting for disk space, which fences the store. That lets the store's
// NodeHost close, since it waits for such calls.
func (s *Store) StopWaiting() { s.fs.Retry(false) }

// Close implements raftio.ILogDB. It always returns nil, because NodeHost would panic on an error; errors trip the fence instead.
// It calls Release. Further calls do nothing.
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

// flush empties the write-ahead log before a regular close, so that later corruption of that file loses nothing.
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

// putCommits adds to the batch the commit indexes that are ahead of the stored ones.
func (s *Store) putCommits(b *pebble.Batch) error {
	s.replicas.RLock()
	defer s.replicas.RUnlock()
	var err error
	for id, n := range s.replicas.byID {
		n.mu.Lock()
		if n.storedCommit != n.state.Commit {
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

// do runs fn between enter and leave, so an error of fn fences the store and blocks the call. do fails only if the store is closed.
func (s *Store) do(what string, fn func() error) error {
	err := s.enter()
	if err == nil {
		s.leave(what, fn())
	}
	return err
}

// enter begins a call. It blocks until Release if the store has failed, and returns an error only if the store is closed. If it
// returns nil, the caller must call leave.
func (s *Store) enter() error {
	s.open.RLock()
	if s.open.closed {
		s.open.RUnlock()
		return fmt.Errorf("%w: raft log", base.ErrClosed)
	}
	s.blockIfFailed()
	return nil
}

// leave ends a call, and fences the store if err is not nil. It blocks until Release if the store has failed meanwhile, because the
// call's writes may not have reached the disk.
func (s *Store) leave(what string, err error) {
	if err != nil {
		s.fence.Trip(diskio.Typed(what, err))
	}
	s.blockIfFailed()
	s.open.RUnlock()
}

// blockIfFailed blocks until Release if the store has failed.
func (s *Store) blockIfFailed() {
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
	n.storedCommit = n.state.Commit
	var snapshot raftpb.Snapshot
	if _, err := s.get(nodeKey(kindSnapshot, id), &snapshot); err != nil {
		return nil, err
	}
	n.snapshot, n.snapshotTerm = snapshot.Index, snapshot.Term
	if n.state.Term > 0 { // raft does not start with a commit index below its snapshot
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
