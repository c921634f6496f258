package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"

	"github.com/cockroachdb/pebble/v2"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// Offline reads the raft log of a stopped node, and changes nothing. The caller must have locked the node's directory, so that no
// Store has the log open.
type Offline struct{ s *Store }

// ReplicaLog describes the stored log of one replica.
type ReplicaLog struct {
	raftio.NodeInfo
	State    raftpb.State
	Snapshot raftpb.Snapshot // the newest snapshot record; the zero value if there is none
	// First and Last bound the entries; there are none if First > Last.
	First, Last uint64
	LastTerm    uint64 // of the last entry, or of the snapshot if there are no entries
	// Founders are the initial members of the group, if the replica is one of them.
	Founders map[uint64]string
}

// OpenOffline opens the existing log in cfg.Dir. The error wraps ErrCorrupt if the log is corrupt or missing, and ErrInvalid if it
// has a newer format.
func OpenOffline(cfg Config) (*Offline, error) {
	cfg = cfg.withDefaults()
	cfg.FS = diskio.ReadOnly(cfg.FS)
	s := newStore(cfg)
	if err := s.openToRead(); err != nil {
		return nil, errors.Join(err, s.closeEngine())
	}
	return &Offline{s}, nil
}

func (s *Store) openToRead() error {
	if _, err := s.cfg.FS.Stat(s.cfg.Dir); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: there is no raft log", base.ErrCorrupt)
	}
	fresh, err := checkFormat(s.fs, s.cfg.Dir)
	if err == nil && fresh {
		err = fmt.Errorf("%w: the raft log has no %s", base.ErrCorrupt, formatFile)
	}
	if err == nil {
		s.db, err = s.fs.OpenEngine(s.engineConfig(false, true))
	}
	return cmp.Or(s.fence.Err(), err)
}

// Close closes the log.
func (r *Offline) Close() error { return diskio.Typed("close raft log", r.s.closeEngine()) }

// Replicas returns the replicas that were started on the node and not removed.
func (r *Offline) Replicas() ([]ReplicaLog, error) {
	var all []ReplicaLog
	err := r.s.scan([]byte{kindBootstrap}, []byte{kindBootstrap + 1}, func(key, value []byte) (bool, error) {
		id, err := decodeNodeKey(key)
		if err != nil {
			return false, err
		}
		var b raftpb.Bootstrap
		if err := decodeRecord(key, value, &b); err != nil {
			return false, err
		}
		all = append(all, ReplicaLog{NodeInfo: id, Founders: b.Addresses})
		return true, nil
	})
	for i := range all {
		if err == nil {
			err = r.load(&all[i])
		}
	}
	return all, diskio.Typed("read raft log", err)
}

// load fills in the hard state, the snapshot record and the range of entries of a replica.
func (r *Offline) load(l *ReplicaLog) error {
	if _, err := r.s.get(nodeKey(kindState, l.NodeInfo), &l.State); err != nil {
		return err
	}
	if _, err := r.s.get(nodeKey(kindSnapshot, l.NodeInfo), &l.Snapshot); err != nil {
		return err
	}
	l.First, l.Last, l.LastTerm = l.Snapshot.Index+1, l.Snapshot.Index, l.Snapshot.Term
	first, last, found, err := r.s.bounds(l.NodeInfo, 0)
	if err != nil || !found || last < l.Snapshot.Index {
		return err
	}
	l.First, l.Last = first, last
	var e raftpb.Entry
	if _, err = r.s.get(entryKey(l.NodeInfo, last), &e); err == nil {
		l.LastTerm = e.Term
	}
	return err
}

// Entries calls fn for the consecutive entries of a replica that start at index from. It stops at a gap, or when fn returns an
// error. fn may retain an entry.
func (r *Offline) Entries(id raftio.NodeInfo, from uint64, fn func(raftpb.Entry) error) error {
	next := from
	var failed error
	err := r.s.scan(entryKey(id, from), afterEntry(id, math.MaxUint64), func(key, value []byte) (bool, error) {
		var e raftpb.Entry
		index, err := entryIndex(key)
		if err != nil || index != next {
			return false, err
		}
		if err := decodeEntry(key, value, next, &e); err != nil {
			return false, err
		}
		next++
		failed = fn(e)
		return failed == nil, nil
	})
	if failed != nil {
		return failed
	}
	return diskio.Typed("read raft log", err)
}

// Before walks backward from index, and returns the first index of the consecutive entries that end there. It stops after the
// given number of entries, or once they reach the given number of bytes. It returns index+1 if there is no entry at index.
func (r *Offline) Before(id raftio.NodeInfo, index uint64, entries, bytes int) (first uint64, err error) {
	defer diskio.RecoverPanic(r.s.cfg.Logger, "read", &err)
	it, err := r.s.db.NewIter(&pebble.IterOptions{LowerBound: entryKey(id, 0), UpperBound: afterEntry(id, index)})
	if err != nil {
		return 0, diskio.Typed("read raft log", err)
	}
	first = index + 1
	for ok := it.Last(); ok && entries > 0 && bytes > 0; ok = it.Prev() {
		if at, err := entryIndex(it.Key()); err != nil || at != first-1 {
			break
		}
		first--
		entries--
		value := it.LazyValue()
		bytes -= value.Len()
	}
	return first, diskio.Typed("read raft log", it.Close())
}
