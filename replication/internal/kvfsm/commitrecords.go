package kvfsm

import (
	"fmt"
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// recordSet is an in-memory index of the commit records that a shard stores as an anchor. The resolver looks for unfinished
// transactions every half second. A search of the store would have to step over the tombstone of every finished transaction
// that the engine has not compacted yet. The set has one ID for each stored record. A record is removed as soon as all shards
// of its transaction have committed.
type recordSet struct {
	mu  sync.Mutex                       // protects ids
	ids map[base.RequestID]*CommitRecord // the value is nil unless the transaction has shared adds

	// The fields below belong to the goroutine that applies commands.

	sums map[base.Key]sharedSum // the newest sum of each key among the records
	// floor is the highest version of a dropped record with shared adds. Sums up to that version count as unknown even if their
	// record still exists, because a replica that reloads its records could not tell whether a newer one was dropped.
	floor base.Version
}

// sharedSum is the result of a shared add to a key on another shard, with the version of its transaction.
type sharedSum struct {
	number int64
	at     base.Version
}

func floorKey() []byte { return []byte{floorPrefix} }

// load reads the records from the store.
func (s *recordSet) load(space storage.Space) error {
	all, err := CommitRecords(space, 0)
	if err != nil {
		return err
	}
	buf, found, err := space.Value(storage.KindTxn, floorKey())
	if err != nil {
		return err
	}
	loaded := recordSet{ids: make(map[base.RequestID]*CommitRecord, len(all)), sums: map[base.Key]sharedSum{}}
	if found {
		r := wire.NewReader(buf)
		if loaded.floor = base.Version(r.Uint64()); r.Close() != nil {
			return fmt.Errorf("%w: version of the dropped commit records", base.ErrCorrupt)
		}
	}
	for _, d := range all {
		loaded.add(d)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ids, s.sums, s.floor = loaded.ids, loaded.sums, loaded.floor
	return nil
}

func (s *recordSet) add(d *CommitRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ids[d.Txn] = nil
	if d.Verdict == nil || len(d.Verdict.Shared) == 0 {
		return
	}
	s.ids[d.Txn] = &CommitRecord{At: d.At, Verdict: d.Verdict}
	for _, add := range d.Verdict.Shared {
		if d.At > s.sums[add.Key].at {
			s.sums[add.Key] = sharedSum{add.Number, d.At}
		}
	}
}

// remove forgets records, and raises the floor to cover them.
func (s *recordSet) remove(txns []base.RequestID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, txn := range txns {
		if d := s.ids[txn]; d != nil {
			s.floor = max(s.floor, d.At)
			for _, add := range d.Verdict.Shared {
				if s.sums[add.Key].at <= s.floor {
					delete(s.sums, add.Key)
				}
			}
		}
		delete(s.ids, txn)
	}
}

// valueOf returns the current value of the key of a shared add. If an earlier add has produced a sum that is newer than the
// value which the prepare found, valueOf returns that sum and its version. known is false if such a sum may have been in a
// dropped record.
func (s *recordSet) valueOf(add logentry.SharedAdd) (number int64, from base.Version, known bool) {
	newest := s.sums[add.Key]
	if newest.at > max(s.floor, add.Version) {
		return newest.number, newest.at, true
	}
	return add.Number, 0, add.Version >= s.floor
}

// dropRecords applies StepDropRecords.
func (m *Machine) dropRecords(b *storage.Batch, cmd *logentry.Command) {
	for i := 0; i < len(cmd.DropRecords) && !cmd.KeepRecords; i++ {
		b.Unset(m.shard, storage.KindTxn, outcomeKey(cmd.DropRecords[i]))
	}
	before := m.records.floor
	if m.records.remove(cmd.DropRecords); m.records.floor != before {
		b.Set(m.shard, storage.KindTxn, floorKey(), logentry.AppendVersion(nil, m.records.floor))
	}
}

// sampleIDs returns up to limit arbitrary IDs from the set.
func (s *recordSet) sampleIDs(limit int) (ids []base.RequestID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for txn := range s.ids {
		if len(ids) == limit {
			break
		}
		ids = append(ids, txn)
	}
	return ids
}

// HasUnfinished reports whether the shard has locks or commit records of any transaction.
func (m *Machine) HasUnfinished() bool {
	return m.locks.count.Load() > 0 || len(m.records.sampleIDs(1)) > 0
}

// CommitRecords returns up to limit of the commit records that the shard stores as an anchor.
func (m *Machine) CommitRecords(limit int) (all []*CommitRecord, err error) {
	for _, txn := range m.records.sampleIDs(limit) {
		d, err := LoadCommitRecord(m.store.Space(m.shard), txn)
		if err != nil {
			return nil, err
		}
		if d != nil { // nil if its batch is not applied yet, or if it was dropped meanwhile
			all = append(all, d)
		}
	}
	return all, nil
}

// CommitRecords reads up to limit commit records from an anchor's storage, ordered by ID. A limit of 0 means all. It has to
// step over tombstones, so use Machine.CommitRecords for a running shard.
func CommitRecords(space storage.Space, limit int) (all []*CommitRecord, err error) {
	for kv, err := range space.Values(storage.KindTxn, []byte{outcomePrefix}, limit) {
		if err != nil {
			return nil, err
		}
		if len(kv.Key) != 1+len(base.RequestID{}) || kv.Key[0] != outcomePrefix {
			break
		}
		d, err := decodeCommitRecord(base.RequestID(kv.Key[1:]), kv.Value)
		if err != nil {
			return nil, err
		}
		all = append(all, d)
	}
	return all, nil
}
