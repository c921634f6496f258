package kvfsm

import (
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// The transaction space of a shard has an entry for each transaction that is prepared on it. On an anchor, it also has a commit
// record for each transaction that other shards may not have committed yet:
//
//	'p' transaction id -> the prepare command, with the version that the shard returned in Step.At
//	'o' transaction id -> version u8 | at u64 | count, shards uvarint | in version 2 the verdict
//	'f'                -> at u64, see recordSet.floor
const (
	preparedPrefix = 'p'
	outcomePrefix  = 'o'
	floorPrefix    = 'f'
	outcomeVersion = 1
	// verdictVersion is the format version of a commit record that has a logentry.Verdict.
	verdictVersion = 2
)

func preparedKey(id base.RequestID) []byte { return append([]byte{preparedPrefix}, id[:]...) }
func outcomeKey(id base.RequestID) []byte  { return append([]byte{outcomePrefix}, id[:]...) }

// txnLocks are the locks of one prepared transaction.
type txnLocks struct {
	logentry.Owner
	cmd *logentry.Command
	// outcome is set when the shard releases the locks.
	outcome atomic.Pointer[Decision]
}

// Decision is the outcome of a transaction. The zero value means that the transaction has not committed.
type Decision struct {
	At      base.Version
	Verdict *logentry.Verdict // nil unless it has hot keys
}

// refuse sets the result of a command that conflicts with the locks, see logentry.Result.SharedLock.
func (t *txnLocks) refuse(res *logentry.Result) {
	res.Status, res.Owner = logentry.StatusLocked, t.Owner
	if len(t.cmd.Shared) > 0 {
		res.Version = t.cmd.Step.At
	}
}

// preparedWrites returns the writes that a command applies if its transaction commits. Those of a claim only lock their keys.
func preparedWrites(cmd *logentry.Command) []base.Write {
	if cmd.Step.Kind == logentry.StepLockReads {
		return nil
	}
	return cmd.Writes
}

// readLocks yields the keys on which a command needs read locks. A key may repeat.
func readLocks(cmd *logentry.Command) iter.Seq[base.Key] {
	return func(yield func(base.Key) bool) {
		for _, read := range cmd.Reads {
			if !cmd.ReadsPresence(read) && !yield(read.Key) {
				return
			}
		}
		for i := range cmd.Writes {
			if w := &cmd.Writes[i]; cmd.ChecksOnly(w) && !yield(w.Key) {
				return
			}
		}
	}
}

// PreparedTxn is a transaction that is prepared on a shard, with its writes there. It is immutable.
type PreparedTxn struct {
	logentry.Owner
	Writes []base.Write // any add among them is a shared add, because other adds have become puts
	shared bool
	locks  *txnLocks // nil if it was read from a snapshot
}

// Shares reports whether the transaction has shared adds on the shard.
func (p PreparedTxn) Shares() bool { return p.shared }

// SharedAdds yields the shared adds that the transaction has on the shard, with the sums of its decision.
func (p PreparedTxn) SharedAdds(d Decision) iter.Seq[*logentry.SharedAdd] {
	return func(yield func(*logentry.SharedAdd) bool) {
		for i := 0; d.Verdict != nil && i < len(d.Verdict.Shared); i++ {
			if add := &d.Verdict.Shared[i]; p.WriteOf(add.Key) != nil && !yield(add) {
				return
			}
		}
	}
}

// Outcome returns how the shard has ended the transaction since p was obtained. The outcome is unknown while the transaction is
// prepared, and may stay unknown, for example if the replica installs a snapshot.
func (p PreparedTxn) Outcome() (_ Decision, known bool) {
	if p.locks != nil {
		if d := p.locks.outcome.Load(); d != nil {
			return *d, true
		}
	}
	return Decision{}, false
}

// WritesIn reports whether the transaction writes in a range.
func (p PreparedTxn) WritesIn(r base.Range) bool {
	return slices.ContainsFunc(p.Writes, func(w base.Write) bool { return w.Kind != base.WriteCheck && r.Contains(w.Key) })
}

// WriteOf returns the write of the transaction to a key; nil if there is none.
func (p PreparedTxn) WriteOf(key base.Key) *base.Write {
	for i := range p.Writes {
		if w := &p.Writes[i]; w.Key == key && w.Kind != base.WriteCheck {
			return w
		}
	}
	return nil
}

// Affects reports whether the transaction writes what a command has read.
func (p PreparedTxn) Affects(cmd *logentry.Command) bool {
	return slices.ContainsFunc(cmd.Reads, func(r logentry.Read) bool { return p.WriteOf(r.Key) != nil }) ||
		slices.ContainsFunc(cmd.Ranges, func(r logentry.RangeRead) bool { return p.WritesIn(r.Range) })
}

// lockTable has the locks of all prepared transactions: exclusive write locks, shared read locks on
// keys and ranges, locks of shared adds, and locks on request ids.
type lockTable struct {
	byTxn    map[base.RequestID]*txnLocks
	writers  map[base.Key]*txnLocks
	readers  map[base.Key][]*txnLocks
	ranges   []*txnLocks              // the transactions that lock ranges
	sharers  map[base.Key][]*txnLocks // holders of shared adds; those of one key all have the same anchor
	requests map[base.RequestID]*txnLocks

	// visible is the part that readers see. It is updated after the batch with the changes is
	// visible in storage, so a reader that finds a key unlocked also finds what the
	// transaction wrote to it.
	visible struct {
		sync.RWMutex
		writers  map[base.Key]logentry.Owner
		sharers  map[base.Key]int
		requests map[base.RequestID]*txnLocks
		byTxn    map[base.RequestID]*txnLocks
		// release is closed when a transaction releases its locks; nil if no goroutine waits.
		release chan struct{}
	}
	recentPrepares recentPrepares
	count          atomic.Int64                  // len(visible.byTxn); lets readers skip the mutex while it is 0
	list           atomic.Pointer[[]PreparedTxn] // cached result of Machine.WriteLocks; nil after a change
	staged         []lockChange
}

// lockChange is the acquisition (held) or release of a transaction's locks that is not yet reflected in lockTable.visible.
type lockChange struct {
	*txnLocks
	held bool
}

// load reads the prepared transactions from storage and replaces the visible locks at once, so that
// a key which is locked before and after never looks unlocked.
func (l *lockTable) load(space storage.Space) error {
	l.byTxn = make(map[base.RequestID]*txnLocks)
	l.writers = make(map[base.Key]*txnLocks)
	l.readers = make(map[base.Key][]*txnLocks)
	l.sharers = make(map[base.Key][]*txnLocks)
	l.requests = make(map[base.RequestID]*txnLocks)
	l.ranges, l.staged = nil, nil
	if err := prepared(space.Values(storage.KindTxn, []byte{preparedPrefix}, 0), l.add); err != nil {
		return err
	}
	l.visible.Lock()
	defer l.visible.Unlock()
	l.visible.writers = make(map[base.Key]logentry.Owner)
	l.visible.byTxn = make(map[base.RequestID]*txnLocks)
	l.visible.sharers = make(map[base.Key]int)
	l.visible.requests = make(map[base.RequestID]*txnLocks)
	l.show()
	l.wake() // the reloaded state may lack locks that goroutines are waiting for
	return nil
}

// add locks what a command reads and writes for its transaction. The lock table owns the command
// from then on.
func (l *lockTable) add(cmd *logentry.Command) {
	t := &txnLocks{Owner: cmd.Step.Owner, cmd: cmd}
	l.recentPrepares.add(t.Txn)
	l.byTxn[t.Txn] = t
	for i := range cmd.Writes {
		switch w := &cmd.Writes[i]; {
		case cmd.ChecksOnly(w):
		case cmd.Shares(w.Key):
			l.sharers[w.Key] = append(l.sharers[w.Key], t)
		default:
			l.writers[w.Key] = t
		}
	}
	if holdsRequest(cmd) {
		l.requests[cmd.Request] = t
	}
	for key := range readLocks(cmd) {
		l.readers[key] = append(l.readers[key], t)
	}
	if cmd.LocksRanges() {
		l.ranges = append(l.ranges, t)
	}
	l.staged = append(l.staged, lockChange{t, true})
}

// drop releases the locks of a transaction.
func (l *lockTable) drop(t *txnLocks) {
	delete(l.byTxn, t.Txn)
	for i := range t.cmd.Writes {
		if t.cmd.ChecksOnly(&t.cmd.Writes[i]) {
			continue
		}
		if key := t.cmd.Writes[i].Key; !t.cmd.Shares(key) {
			delete(l.writers, key)
		} else if l.sharers[key] = without(l.sharers[key], t); len(l.sharers[key]) == 0 {
			delete(l.sharers, key)
		}
	}
	if holdsRequest(t.cmd) {
		delete(l.requests, t.cmd.Request)
	}
	for key := range readLocks(t.cmd) {
		if l.readers[key] = without(l.readers[key], t); len(l.readers[key]) == 0 {
			delete(l.readers, key)
		}
	}
	l.ranges = without(l.ranges, t)
	l.staged = append(l.staged, lockChange{t, false})
}

func without(list []*txnLocks, t *txnLocks) []*txnLocks {
	for i := range list {
		if list[i] == t {
			return append(list[:i], list[i+1:]...)
		}
	}
	return list
}

// publish lets readers see the changes since the last call.
func (l *lockTable) publish() {
	if len(l.staged) == 0 {
		return
	}
	l.visible.Lock()
	defer l.visible.Unlock()
	l.show()
}

// show applies the staged changes to l.visible. REQUIRES: l.visible is locked.
func (l *lockTable) show() {
	released := false
	for _, s := range l.staged {
		for i := range preparedWrites(s.cmd) {
			switch key := s.cmd.Writes[i].Key; {
			case s.cmd.ChecksOnly(&s.cmd.Writes[i]):
			case !s.cmd.Shares(key) && s.held:
				l.visible.writers[key] = s.Owner
			case !s.cmd.Shares(key):
				delete(l.visible.writers, key)
			case s.held:
				l.visible.sharers[key]++
			case l.visible.sharers[key] > 1:
				l.visible.sharers[key]--
			default:
				delete(l.visible.sharers, key)
			}
		}
		if s.held {
			l.visible.byTxn[s.Txn] = s.txnLocks
		} else {
			delete(l.visible.byTxn, s.Txn)
			released = true
		}
		if holdsRequest(s.cmd) && s.held {
			l.visible.requests[s.cmd.Request] = s.txnLocks
		} else if holdsRequest(s.cmd) {
			delete(l.visible.requests, s.cmd.Request)
		}
	}
	if released {
		l.wake()
	}
	clear(l.staged)
	l.staged = l.staged[:0]
	l.count.Store(int64(len(l.visible.byTxn)))
	l.list.Store(nil)
	l.recentPrepares.show()
}

// wake wakes the goroutines that wait for a release. REQUIRES: visible is locked.
func (l *lockTable) wake() {
	if l.visible.release != nil {
		close(l.visible.release)
		l.visible.release = nil
	}
}

// blocks reports whether locks of transactions conflict with the command, and returns the oldest of
// their owners, which is the same on every replica.
func (l *lockTable) blocks(cmd *logentry.Command) (by logentry.Owner, blocked bool) {
	if len(l.byTxn) == 0 {
		return logentry.Owner{}, false
	}
	found := func(t *txnLocks) {
		if t != nil && (!blocked || t.Before(by)) {
			by, blocked = t.Owner, true
		}
	}
	found(l.siteLock(cmd))
	found(l.guardLock(cmd))
	foundAll := func(list []*txnLocks) {
		for _, t := range list {
			found(t)
		}
	}
	for i := range cmd.Writes {
		if cmd.ChecksOnly(&cmd.Writes[i]) {
			continue
		}
		key := cmd.Writes[i].Key
		found(l.writers[key])
		foundAll(l.readers[key])
		if sharers := l.sharers[key]; len(sharers) > 0 && (!cmd.Shares(key) || sharers[0].Anchor != cmd.Step.Anchor) {
			foundAll(sharers)
		}
		for _, t := range l.ranges {
			if t.readRange(key) {
				found(t)
			}
		}
	}
	// A claim has not written anything yet. So it blocks only readers that take locks, which would obstruct its commit.
	locks := cmd.Step.Kind == logentry.StepPrepare || cmd.Step.Kind == logentry.StepLockReads
	for key := range readLocks(cmd) {
		if t := l.writers[key]; locks || !t.isClaim() {
			found(t)
		}
		foundAll(l.sharers[key])
	}
	for r := range cmd.LockedRanges() {
		for key, sharers := range l.sharers {
			if r.Contains(key) {
				foundAll(sharers)
			}
		}
		for key, t := range l.writers {
			if r.Contains(key) && (locks || !t.isClaim()) {
				found(t)
			}
		}
	}
	return by, blocked
}

// isClaim reports whether t, which may be nil, is the claim of an Update with writes. Such a claim locks its written keys
// exclusively for as long as the Update's function runs.
func (t *txnLocks) isClaim() bool {
	return t != nil && t.cmd.Step.Kind == logentry.StepLockReads && len(t.cmd.Writes) > 0
}

// reads reports whether a transaction holds a read lock on the key, or on a range that contains it.
func (l *lockTable) reads(key base.Key) bool {
	return len(l.readers[key]) > 0 || slices.ContainsFunc(l.ranges, func(t *txnLocks) bool { return t.readRange(key) })
}

// readRange reports whether the key is in a range that the transaction has locked.
func (t *txnLocks) readRange(key base.Key) bool {
	for r := range t.cmd.LockedRanges() {
		if r.Contains(key) {
			return true
		}
	}
	return false
}

// LockOwner reports whether a key has a write lock, and returns the lock's owner. The Owner is zero if shared adds hold the
// lock. If the key is not locked, the writes of all earlier transactions to it are visible in storage.
func (m *Machine) LockOwner(key base.Key) (logentry.Owner, bool) {
	if m.locks.count.Load() == 0 {
		return logentry.Owner{}, false
	}
	v := &m.locks.visible
	v.RLock()
	defer v.RUnlock()
	t, found := v.writers[key]
	return t, found || v.sharers[key] > 0
}

// WriteLocks returns the prepared transactions that write anything. The list is shared, and must not be changed.
func (m *Machine) WriteLocks() []PreparedTxn {
	if m.locks.count.Load() == 0 {
		return nil
	}
	if list := m.locks.list.Load(); list != nil {
		return *list
	}
	v := &m.locks.visible
	v.RLock()
	defer v.RUnlock()
	list := make([]PreparedTxn, 0, len(v.byTxn))
	for _, t := range v.byTxn {
		if len(preparedWrites(t.cmd)) > 0 {
			list = append(list, PreparedTxn{t.Owner, t.cmd.Writes, len(t.cmd.Shared) > 0, t})
		}
	}
	m.locks.list.Store(&list) // safe, because the read lock excludes changes
	return list
}

// recentPrepares is a ring buffer of the IDs of the most recently prepared transactions. Prepares are numbered consecutively.
type recentPrepares struct {
	mu    sync.Mutex    // protects ids, and changes of added
	added atomic.Uint64 // number of the newest prepare; incremented before the prepare is visible
	ids   [256]base.RequestID
	shown atomic.Uint64 // number of the newest prepare that Machine.WriteLocks includes
}

func (r *recentPrepares) add(txn base.RequestID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ids[r.added.Add(1)%uint64(len(r.ids))] = txn
}

// show records that all prepares so far are visible to readers.
func (r *recentPrepares) show() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.shown.Store(r.added.Load())
}

// since returns the transactions that were prepared after the given number. all is false if the buffer no longer has them all.
func (r *recentPrepares) since(number uint64) (txns []base.RequestID, all bool) {
	if r.added.Load() == number { // fast path, because every view calls this for every shard
		return nil, true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	added := r.added.Load()
	if added-number > uint64(len(r.ids)) {
		return nil, false
	}
	for n := number + 1; n <= added; n++ {
		txns = append(txns, r.ids[n%uint64(len(r.ids))])
	}
	return txns, true
}

// PrepareCount returns the number of the newest prepared transaction that a later call of WriteLocks
// includes.
func (m *Machine) PrepareCount() uint64 { return m.locks.recentPrepares.shown.Load() }

// PreparedSince returns the transactions that a snapshot shows as prepared, and that may have been prepared after PrepareCount
// returned known.
func (m *Machine) PreparedSince(sn *storage.Snapshot, known uint64) ([]PreparedTxn, error) {
	txns, all := m.locks.recentPrepares.since(known)
	if all && len(txns) == 0 {
		return nil, nil
	}
	return m.preparedIn(sn, txns, all)
}

// preparedIn returns the transactions with writes that a snapshot shows as prepared. If onlyListed is set, it considers only txns.
func (m *Machine) preparedIn(sn *storage.Snapshot, txns []base.RequestID, onlyListed bool) (list []PreparedTxn, err error) {
	found := func(cmd *logentry.Command) {
		if len(preparedWrites(cmd)) > 0 {
			list = append(list, PreparedTxn{Owner: cmd.Step.Owner, Writes: cmd.Writes, shared: len(cmd.Shared) > 0})
		}
	}
	if !onlyListed {
		err = prepared(sn.Values(m.shard, storage.KindTxn, []byte{preparedPrefix}, 0), found)
		return list, err
	}
	for _, txn := range txns {
		buf, exists, err := sn.Value(m.shard, storage.KindTxn, preparedKey(txn))
		if err != nil {
			return nil, err
		}
		if !exists {
			continue
		}
		cmd, err := logentry.DecodeCommand(buf)
		if err != nil {
			return nil, fmt.Errorf("prepared transaction: %w", err)
		}
		found(cmd)
	}
	return list, nil
}

// Prepared returns the transactions that have locks on the shard.
func (m *Machine) Prepared() []logentry.Owner {
	if m.locks.count.Load() == 0 {
		return nil
	}
	v := &m.locks.visible
	v.RLock()
	defer v.RUnlock()
	all := make([]logentry.Owner, 0, len(v.byTxn))
	for _, t := range v.byTxn {
		all = append(all, t.Owner)
	}
	return all
}

// PreparedAt returns the version that the shard assigned to the prepare of a transaction, if the transaction still holds locks.
// The transaction's commit version is at least that high.
func (m *Machine) PreparedAt(txn base.RequestID) (_ base.Version, found bool) {
	v := &m.locks.visible
	v.RLock()
	defer v.RUnlock()
	if t := v.byTxn[txn]; t != nil {
		return t.cmd.Step.At, true
	}
	return 0, false
}

// HasPrepared reports whether the transaction has locks on the shard.
func (m *Machine) HasPrepared(txn base.RequestID) bool {
	v := &m.locks.visible
	v.RLock()
	defer v.RUnlock()
	_, found := v.byTxn[txn]
	return found
}

// HasOverdueLock reports whether a transaction that is past its deadline has a lock on the key.
func (m *Machine) HasOverdueLock(key base.Key, now base.Version) bool {
	v := &m.locks.visible
	v.RLock()
	defer v.RUnlock()
	for _, t := range v.byTxn {
		if now > t.Deadline && t.touches(base.OneKey(key)) {
			return true
		}
	}
	return false
}

// Unlocked returns nil if the transaction has no locks on the shard, else a channel that is closed
// when any transaction releases its locks.
func (m *Machine) Unlocked(txn base.RequestID) <-chan struct{} {
	v := &m.locks.visible
	v.Lock()
	defer v.Unlock()
	if _, found := v.byTxn[txn]; !found {
		return nil
	}
	if v.release == nil {
		v.release = make(chan struct{})
	}
	return v.release
}

// PreparedIn reports whether a transaction is prepared on a shard in a snapshot.
func PreparedIn(sn *storage.Snapshot, shard base.ShardID, txn base.RequestID) (bool, error) {
	_, found, err := sn.Value(shard, storage.KindTxn, preparedKey(txn))
	return found, err
}

// prepared calls found with each prepared command among the entries.
func prepared(entries iter.Seq2[storage.KV, error], found func(*logentry.Command)) error {
	for kv, err := range entries {
		if err != nil {
			return err
		}
		if len(kv.Key) == 0 || kv.Key[0] != preparedPrefix {
			break
		}
		cmd, err := logentry.DecodeCommand(kv.Value)
		if err != nil {
			return fmt.Errorf("prepared transaction: %w", err)
		}
		found(cmd)
	}
	return nil
}

// CommitRecord is the anchor's record that a transaction has committed.
type CommitRecord struct {
	Txn     base.RequestID
	At      base.Version
	Shards  []base.ShardID
	Verdict *logentry.Verdict // nil unless the transaction has hot keys
}

func (d *CommitRecord) append(buf []byte) []byte {
	version := byte(outcomeVersion)
	if d.Verdict != nil {
		version = verdictVersion
	}
	buf = wire.AppendList(logentry.AppendVersion(append(buf, version), d.At), d.Shards, logentry.AppendSmall)
	if d.Verdict != nil {
		buf = d.Verdict.Append(buf)
	}
	return buf
}

func decodeCommitRecord(id base.RequestID, buf []byte) (*CommitRecord, error) {
	r := wire.NewReader(buf)
	version := r.Byte()
	if r.Err() == nil && version != outcomeVersion && version != verdictVersion {
		r.Fail("version %d, known are up to %d", version, verdictVersion)
	}
	d := &CommitRecord{Txn: id, At: base.Version(r.Uint64()), Shards: logentry.ReadShards(r)}
	if version == verdictVersion {
		d.Verdict = logentry.ReadVerdict(r)
	}
	if err := r.Close(); err != nil {
		return nil, fmt.Errorf("%w: outcome of a transaction: %w", base.ErrCorrupt, err)
	}
	return d, nil
}

// LoadCommitRecord reads the commit record of a transaction from its anchor. It returns nil if the transaction has not
// committed, or if the record was dropped because all shards have applied the commit.
func LoadCommitRecord(space storage.Space, id base.RequestID) (*CommitRecord, error) {
	buf, found, err := space.Value(storage.KindTxn, outcomeKey(id))
	if err != nil || !found {
		return nil, err
	}
	return decodeCommitRecord(id, buf)
}

// CommitRecordIn is LoadCommitRecord in a snapshot.
func CommitRecordIn(sn *storage.Snapshot, anchor base.ShardID, id base.RequestID) (*CommitRecord, error) {
	buf, found, err := sn.Value(anchor, storage.KindTxn, outcomeKey(id))
	if err != nil || !found {
		return nil, err
	}
	return decodeCommitRecord(id, buf)
}

// SaveCommitRecord writes a commit record for an anchor into b, as StepDecide does.
func SaveCommitRecord(b *storage.Batch, anchor base.ShardID, d *CommitRecord) {
	b.Set(anchor, storage.KindTxn, outcomeKey(d.Txn), d.append(nil))
}

// HasPreparedAt reports whether a transaction is prepared in the stored data of a shard. It needs no running Machine.
func HasPreparedAt(space source, txn base.RequestID) (bool, error) {
	_, found, err := space.Value(storage.KindTxn, preparedKey(txn))
	return found, err
}
