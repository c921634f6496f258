package logstore

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// SaveRaftState implements raftio.ILogDB: one batch and at most one fsync for
// all updates. When it returns, entries, terms, votes and snapshot records are
// durable. An update of only the commit index is usually not
// written: a replica learns that index again after a restart.
func (s *Store) SaveRaftState(updates []raftpb.Update, worker uint64) error {
	if len(updates) == 0 {
		s.cfg.AfterSave(Save{Worker: worker, Ended: time.Now()})
		return nil
	}
	save, err := s.timeSave(worker, func() (synced bool, err error) {
		if len(updates[0].EntriesToSave) > 0 {
			s.yielder.Yield() // let the goroutines that send these entries run first, or they would wait on this processor for the sync
		}
		return s.save(updates)
	})
	save.Updates = updates
	s.cfg.AfterSave(save)
	return err
}

// Probe measures the disk with a save that syncs but changes nothing. It blocks as SaveRaftState does, and only the given step worker
// may call it. It does nothing on a full disk, where a write may wait for space although the node could still serve reads.
func (s *Store) Probe(worker uint64) Save {
	save, _ := s.timeSave(worker, func() (synced bool, err error) { // the only error is that of a closed store
		if s.isDiskFull() {
			return false, nil
		}
		return true, s.write(true, func(b *pebble.Batch) error { return b.LogData(nil, nil) })
	})
	return save
}

// timeSave runs a save of a step worker, and measures it.
func (s *Store) timeSave(worker uint64, write func() (synced bool, err error)) (Save, error) {
	save, began := Save{Worker: worker}, time.Now()
	running := &s.saving[worker%StepWorkers]
	running.Store(began.UnixNano())
	defer running.Store(0)
	stall := s.stalls[worker%StepWorkers]
	stall.Reset(slowSync)
	defer stall.Stop()
	err := s.do("save raft state", func() (err error) {
		save.Synced, err = write()
		return err
	})
	save.Ended = time.Now()
	save.Took = save.Ended.Sub(began)
	if save.Synced {
		s.lastSave.Store(int64(save.Took))
	}
	return save, err
}

// While one step worker waits for a sync, the other one queues the next sync. So each save takes two syncs, unless both workers share
// one. Once a save takes slowSync, the engine therefore pauses after each sync, so that the worker that was just released can add its
// next batch. The pause is 1/syncsPerGap of the duration of the last save, and at most maxSyncGap.
const (
	slowSync    = 100 * time.Millisecond
	syncsPerGap = 32
	maxSyncGap  = 20 * time.Millisecond
)

// syncGap implements pebble.Options.WALMinSyncInterval.
func (s *Store) syncGap() time.Duration {
	if took := time.Duration(s.lastSave.Load()); took >= slowSync {
		return min(took/syncsPerGap, maxSyncGap)
	}
	return 0
}

// Save describes a call of SaveRaftState or Probe.
type Save struct {
	Worker  uint64          // the step worker that made the call
	Updates []raftpb.Update // valid only during the call of Config.AfterSave
	Ended   time.Time
	Took    time.Duration
	Synced  bool
}

// Began returns when the call began.
func (s Save) Began() time.Time { return s.Ended.Add(-s.Took) }

// SavingFor returns how long the oldest running SaveRaftState or Probe has taken, or 0.
func (s *Store) SavingFor() (longest time.Duration) {
	for i := range s.saving {
		if began := s.saving[i].Load(); began != 0 {
			longest = max(longest, time.Since(time.Unix(0, began)))
		}
	}
	return longest
}

// SaveSnapshots implements raftio.ILogDB. It saves the records of snapshots that replicas of
// this node have taken, once their data are durable.
func (s *Store) SaveSnapshots(updates []raftpb.Update) error {
	if !hasSnapshot(updates) {
		return nil
	}
	return s.do("save snapshot record", func() error {
		for i := range updates {
			if raftpb.IsEmptySnapshot(updates[i].Snapshot) {
				continue
			}
			if err := s.cfg.Durable(updates[i].ShardID, updates[i].ReplicaID); err != nil {
				return err
			}
		}
		return s.saveSnapshots(updates)
	})
}

func hasSnapshot(updates []raftpb.Update) bool {
	for i := range updates {
		if !raftpb.IsEmptySnapshot(updates[i].Snapshot) {
			return true
		}
	}
	return false
}

func idOf(u *raftpb.Update) raftio.NodeInfo {
	return raftio.NodeInfo{ShardID: u.ShardID, ReplicaID: u.ReplicaID}
}

// save writes the updates in one batch, and reports whether they needed a sync.
func (s *Store) save(updates []raftpb.Update) (durable bool, err error) {
	defer diskio.RecoverPanic(s.cfg.Logger, "save raft state", &err)
	b := s.db.NewBatch()
	defer func() { _ = b.Close() }()
	if hasSnapshot(updates) {
		s.snapshots.Lock()
		defer s.snapshots.Unlock()
	}
	for i := range updates {
		must, err := s.putUpdate(b, &updates[i])
		if err != nil {
			return false, err
		}
		durable = durable || must
	}
	if err := s.commit(b, durable); err != nil || !durable || s.fence.Err() != nil { // a failed sync trips the fence, and is hidden from the engine
		return durable, err
	}
	return true, s.markDurable(updates)
}

// markDurable records which entries are durable now, and which are dead because a log was reset.
func (s *Store) markDurable(updates []raftpb.Update) error {
	for i := range updates {
		u := &updates[i]
		if len(u.EntriesToSave) == 0 && raftpb.IsEmptySnapshot(u.Snapshot) {
			continue
		}
		n, err := s.replica(idOf(u))
		if err != nil {
			return err
		}
		n.mu.Lock()
		n.durable = n.last
		if n.resetting {
			n.resetting = false
			s.reclaimer.add(idOf(u), n.first-1)
		}
		n.mu.Unlock()
	}
	return nil
}

func (s *Store) saveSnapshots(updates []raftpb.Update) error {
	s.snapshots.Lock()
	defer s.snapshots.Unlock()
	return s.write(true, func(b *pebble.Batch) error {
		for i := range updates {
			u := &updates[i]
			if raftpb.IsEmptySnapshot(u.Snapshot) {
				continue
			}
			n, err := s.replica(idOf(u))
			if err != nil {
				return err
			}
			n.mu.Lock()
			err = n.putSnapshot(b, u)
			n.mu.Unlock()
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// commit writes a batch, and waits for its sync if durable is set. An empty batch is skipped.
func (s *Store) commit(b *pebble.Batch, durable bool) error {
	if b.Empty() {
		return nil
	}
	s.appended.Add(uint64(b.Len()))
	err := s.apply(b, durable)
	if err == nil && durable {
		err = b.SyncWait()
	}
	if err != nil {
		return err
	}
	s.huge.Wrote(b)
	return nil
}

// apply gives a batch its sequence numbers. It does not wait for the sync, so an excise need not wait for that either.
func (s *Store) apply(b *pebble.Batch, durable bool) error {
	s.sequencing.RLock()
	defer s.sequencing.RUnlock()
	if durable {
		return s.db.ApplyNoSyncWait(b, pebble.Sync)
	}
	return s.db.Apply(b, pebble.NoSync)
}

// putUpdate adds an update to a batch, and reports whether the batch must be synced.
func (s *Store) putUpdate(b *pebble.Batch, u *raftpb.Update) (durable bool, err error) {
	n, err := s.replica(idOf(u))
	if err != nil {
		return false, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	durable, err = n.putState(b, u, s.cfg.commitLag)
	if err == nil && !raftpb.IsEmptySnapshot(u.Snapshot) {
		durable = true
		err = n.installSnapshot(b, u)
	}
	if err == nil && len(u.EntriesToSave) > 0 {
		durable = true
		err = n.putEntries(b, u)
	}
	if err == nil && n.mustWriteCommit(u.EntriesToSave) {
		durable = true
		err = n.writeState(b, idOf(u))
	}
	n.publishLastIndex()
	return durable, err
}

// publishLastIndex sets lastIndex. The caller holds n.mu, or has the only pointer to n.
func (n *replicaState) publishLastIndex() { n.lastIndex.Store(max(n.last, n.snapshot)) }

// mustWriteCommit reports whether the commit index must be written now, because the stored one does not cover a committed membership
// change. After a restart, a replica uses the membership that it knows to be committed. With an outdated one, it could be elected by
// former members, or wait for the vote of a removed member. entries are the newly appended entries; a membership change among them
// implies that the previous change is committed. The caller holds n.mu.
func (n *replicaState) mustWriteCommit(entries []raftpb.Entry) bool {
	hidden := n.hasUnstoredConfigCommit()
	for i := range entries {
		if entries[i].Type == raftpb.ConfigChangeEntry {
			n.configChange = entries[i].Index
			hidden = hidden || n.storedCommit < n.state.Commit
		}
	}
	return hidden || n.hasUnstoredConfigCommit()
}

// hasUnstoredConfigCommit reports whether a membership change may be committed beyond the stored commit index. The caller holds n.mu.
func (n *replicaState) hasUnstoredConfigCommit() bool {
	return n.storedCommit < min(n.loaded, n.state.Commit) || n.storedCommit < n.configChange && n.configChange <= n.state.Commit
}

// putState adds the hard state to the batch if the term or the vote has changed, or if the commit index is at least commitLag ahead
// of the stored one. The caller holds n.mu.
func (n *replicaState) putState(b *pebble.Batch, u *raftpb.Update, commitLag uint64) (durable bool, err error) {
	if raftpb.IsEmptyState(u.State) || raftpb.IsStateEqual(u.State, n.state) {
		return false, nil
	}
	durable = u.State.Term != n.state.Term || u.State.Vote != n.state.Vote
	n.state = u.State
	if !durable && n.state.Commit < n.storedCommit+commitLag {
		return false, nil
	}
	durable = durable || n.hasUnstoredConfigCommit()
	return durable, n.writeState(b, idOf(u))
}

// writeState adds the hard state. The caller holds n.mu.
func (n *replicaState) writeState(b *pebble.Batch, id raftio.NodeInfo) error {
	n.storedCommit = n.state.Commit
	op := b.SetDeferred(nodeKeyLen, 1+n.state.Size())
	appendNodeKey(op.Key[:0], kindState, id)
	return finishRecord(op, &n.state)
}

// putSnapshot adds the record of a snapshot to the batch, if it is newer than the last one. The entries that it covers are committed,
// but the hard state is not updated here: snapshots are saved concurrently with raft's steps, so the later batch could carry the older
// term. Instead, loadReplica raises the commit index. The caller holds n.mu.
func (n *replicaState) putSnapshot(b *pebble.Batch, u *raftpb.Update) error {
	if u.Snapshot.Index <= n.snapshot {
		return nil
	}
	value, err := encodeRecord(&u.Snapshot)
	if err != nil {
		return err
	}
	n.snapshot, n.snapshotTerm = u.Snapshot.Index, u.Snapshot.Term
	return b.Set(nodeKey(kindSnapshot, idOf(u)), value, nil)
}

// installSnapshot adds the record of a received snapshot to the batch. The snapshot replaces the log, so all entries are removed.
// The caller holds n.mu.
func (n *replicaState) installSnapshot(b *pebble.Batch, u *raftpb.Update) error {
	if err := n.putSnapshot(b, u); err != nil {
		return err
	}
	return n.removeAll(b, idOf(u), u.Snapshot.Index+1)
}

// removeAll removes all entries. first is the index that the next entry will have. The caller holds n.mu.
func (n *replicaState) removeAll(b *pebble.Batch, id raftio.NodeInfo, first uint64) error {
	empty := n.first > n.last
	n.first, n.last, n.lastTerm, n.size = first, first-1, 0, sizeIndex{}
	if empty {
		return nil
	}
	n.resetting = true
	return b.DeleteRange(entryKey(id, 0), afterEntry(id, math.MaxUint64), nil)
}

// putEntries adds entries that follow or overwrite the stored ones. Stored entries after the last new one come from a deposed leader,
// and are removed. The caller holds n.mu.
func (n *replicaState) putEntries(b *pebble.Batch, u *raftpb.Update) error {
	id, entries := idOf(u), u.EntriesToSave
	first, last := entries[0].Index, entries[len(entries)-1].Index
	if first > n.last+1 || first < n.first { // the new entries leave a gap after the stored ones, or start before them
		if err := n.removeAll(b, id, first); err != nil {
			return err
		}
	}
	if last < n.last {
		if err := b.DeleteRange(entryKey(id, last+1), afterEntry(id, n.last), nil); err != nil {
			return err
		}
	}
	n.last, n.lastTerm = last, entries[len(entries)-1].Term
	before := b.Len()
	for i := range entries {
		if err := putEntry(b, id, &entries[i]); err != nil {
			return err
		}
	}
	n.size.removeFrom(first - 1)
	n.size.grow(first, last, uint64(b.Len()-before))
	return nil
}

// finishRecord encodes a record into the value of op, which must have exactly the right size, and finishes op.
func finishRecord(op *pebble.DeferredBatchOp, m interface{ MarshalTo([]byte) (int, error) }) error {
	op.Value[0] = recordVersion
	n, err := m.MarshalTo(op.Value[1:])
	if err == nil && n != len(op.Value)-1 {
		err = fmt.Errorf("%w: raft log: a record of %d bytes marshals to %d", base.ErrInvalid, len(op.Value)-1, n)
	}
	if err != nil {
		return err
	}
	return op.Finish()
}

func putEntry(b *pebble.Batch, id raftio.NodeInfo, e *raftpb.Entry) error {
	op := b.SetDeferred(entryKeyLen, 1+e.Size())
	appendEntryKey(op.Key[:0], id, e.Index)
	return finishRecord(op, e)
}

// SaveBootstrapInfo implements raftio.ILogDB.
func (s *Store) SaveBootstrapInfo(shard, replica uint64, bootstrap raftpb.Bootstrap) error {
	id := raftio.NodeInfo{ShardID: shard, ReplicaID: replica}
	return s.do("save bootstrap info", func() error {
		return s.write(true, func(b *pebble.Batch) error { return putBootstrap(b, id, &bootstrap) })
	})
}

func putBootstrap(b *pebble.Batch, id raftio.NodeInfo, bootstrap *raftpb.Bootstrap) error {
	value, err := encodeRecord(bootstrap)
	if err != nil {
		return err
	}
	return b.Set(nodeKey(kindBootstrap, id), value, nil)
}

// write creates a batch, lets fill add to it, and commits it.
func (s *Store) write(durable bool, fill func(b *pebble.Batch) error) (err error) {
	defer diskio.RecoverPanic(s.cfg.Logger, "write", &err)
	b := s.db.NewBatch()
	defer func() { _ = b.Close() }()
	if err := fill(b); err != nil {
		return err
	}
	return s.commit(b, durable)
}

// RemoveEntriesTo implements raftio.ILogDB. The removal is not synced: entries that reappear after a crash are covered by a durable
// snapshot, and do no harm. Their space is reclaimed in the background.
func (s *Store) RemoveEntriesTo(shard, replica, index uint64) error {
	id := raftio.NodeInfo{ShardID: shard, ReplicaID: replica}
	return s.do("remove entries", func() error { return s.removeEntries(id, index) })
}

func (s *Store) removeEntries(id raftio.NodeInfo, index uint64) error {
	n, err := s.replica(id)
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.first > n.last || index < n.first {
		return nil
	}
	if err := s.write(false, func(b *pebble.Batch) error {
		return b.DeleteRange(entryKey(id, 0), afterEntry(id, index), nil)
	}); err != nil {
		return err
	}
	n.first = min(index, n.last) + 1
	n.size.removeTo(n.first - 1)
	s.reclaimer.add(id, index)
	return nil
}

// RemoveNodeData implements raftio.ILogDB. It durably removes all records of a replica.
func (s *Store) RemoveNodeData(shard, replica uint64) error {
	id := raftio.NodeInfo{ShardID: shard, ReplicaID: replica}
	return s.do("remove node data", func() error {
		defer s.reclaimer.add(id, math.MaxUint64)
		return s.replaceReplica(id, func(*pebble.Batch) error { return nil })
	})
}

// ImportSnapshot implements raftio.ILogDB. It may return an error, because no NodeHost is running on the store when it is called.
func (s *Store) ImportSnapshot(snapshot raftpb.Snapshot, replica uint64) error {
	if snapshot.Type == raftpb.UnknownStateMachine {
		return fmt.Errorf("%w: raft log: import of a snapshot of an unknown type", base.ErrInvalid)
	}
	id := raftio.NodeInfo{ShardID: snapshot.ShardID, ReplicaID: replica}
	return s.do("import snapshot", func() error {
		return s.replaceReplica(id, func(b *pebble.Batch) error { return putImported(b, id, &snapshot) })
	})
}

func putImported(b *pebble.Batch, id raftio.NodeInfo, snapshot *raftpb.Snapshot) error {
	stateValue, err1 := encodeRecord(&raftpb.State{Term: snapshot.Term, Commit: snapshot.Index})
	snapshotValue, err2 := encodeRecord(snapshot)
	return errors.Join(err1, err2,
		putBootstrap(b, id, &raftpb.Bootstrap{Join: true, Type: snapshot.Type}),
		b.Set(nodeKey(kindState, id), stateValue, nil),
		b.Set(nodeKey(kindSnapshot, id), snapshotValue, nil))
}

// replaceReplica removes all records of a replica and writes what fill adds in their place, in one durable batch.
func (s *Store) replaceReplica(id raftio.NodeInfo, fill func(b *pebble.Batch) error) error {
	s.snapshots.Lock()
	defer s.snapshots.Unlock()
	defer s.dropReplica(id)
	return s.write(true, func(b *pebble.Batch) error {
		for _, kind := range []byte{kindBootstrap, kindSnapshot, kindState} {
			if err := b.Delete(nodeKey(kind, id), nil); err != nil {
				return err
			}
		}
		if err := b.DeleteRange(entryKey(id, 0), afterEntry(id, math.MaxUint64), nil); err != nil {
			return err
		}
		return fill(b)
	})
}
