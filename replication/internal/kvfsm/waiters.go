package kvfsm

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

const (
	// waitBeforePrecedence is how long a write is refused before others give way to it: longer than most transactions take.
	waitBeforePrecedence = 25 * time.Millisecond
	// precedenceLasts is how long after its last refusal a write is expected to come again.
	precedenceLasts = 500 * time.Millisecond
	// briefPrecedence replaces precedenceLasts for a payment, unless its retries have been slower. A payment may never come again in the same
	// form: it may share its adds, change its anchor, or wait for its turn behind those that give way to it.
	briefPrecedence = 60 * time.Millisecond
	// maxWaiters bounds the keys and ranges that a group remembers writes for.
	maxWaiters = 256
	// manyWrites is from how many writes on a step of a transaction on several groups cannot count on finding its keys free together.
	manyWrites = 8
	// gaveWay is the deadline of a step that has to give way.
	gaveWay base.Version = 1
)

// waiters has the commands that were refused lately because of locks. Locks overlap in time, so there may never be a moment without
// one unless others give way. It is no part of the state: nothing that is applied depends on it, only what the leader puts into the log.
type waiters struct {
	count  atomic.Int64 // of byKeys; saves the lock while nothing waits
	mu     sync.Mutex   // protects the fields below
	byKeys map[wanted]waiter
	tidied time.Time
}

// wanted is the keys of a range that one shard has, and what commands want them for.
type wanted struct {
	shard base.ShardID
	keys  base.Range
	to    purpose
}

func (w wanted) reads() bool { return w.to == toRead || w.to == toClaim }

func (w wanted) isWrittenBy(cmd *logentry.Command) bool {
	return slices.ContainsFunc(cmd.Writes, func(write base.Write) bool { return w.keys.Contains(write.Key) && !cmd.ChecksOnly(&write) })
}

// isSharedBy reports whether a command has a shared add to one of the keys. Such locks overlap in time, as those of readers do.
func (w wanted) isSharedBy(cmd *logentry.Command) bool {
	return slices.ContainsFunc(cmd.Shared, func(add logentry.SharedAdd) bool { return w.keys.Contains(add.Key) })
}

// purpose keeps waiters for the same keys apart that have different rivals.
type purpose uint8

const (
	toWrite purpose = iota
	// toWriteMany is the purpose of a step with manyWrites. Younger prepares with fewer give way.
	toWriteMany
	// toRead is the purpose of the locks of a View, and of a command with a condition on a range. Prepares and claims that write there give way.
	toRead
	// toClaim is the purpose of a claim with a key that it reads and writes. Prepares that write there give way.
	toClaim
	// toPassClaims is the purpose of a command with many keys, with all that lies between them. Claims there give way: each lasts
	// so long that one of the keys would always have one, and comes again so late that a waiter for its key would be forgotten.
	toPassClaims
	// toShare is the purpose of a shared add. It is toWrite, but other shared adds give way to toWrite and not to this.
	toShare
	// toCheck is the purpose of a check that takes a read lock. Prepares and claims that write there give way.
	toCheck
)

// purposeAt returns what a command wants the key of one of its writes for.
func purposeAt(cmd *logentry.Command, w *base.Write) purpose {
	if cmd.ChecksOnly(w) {
		return toCheck
	}
	if cmd.Shares(w.Key) {
		return toShare
	}
	return purposeOf(cmd)
}

// purposeOf returns what a command wants the keys of its writes for.
func purposeOf(cmd *logentry.Command) purpose {
	if cmd.Step.Deadline != 0 && len(cmd.Writes) >= manyWrites {
		return toWriteMany
	}
	return toWrite
}

// waiter stands for the commands that wait for the same keys.
type waiter struct {
	wanted
	before      rivals
	deadline    base.Version  // of the oldest transaction among them; 0 if one is no transaction
	size        int           // of the largest among them, see sizeOf
	first, last time.Time     // of their refusals
	lasts       time.Duration // how long after the last one others give way
}

// rivals are those who give way to a waiter. Each value includes those above it.
type rivals uint8

const (
	// otherViews give way while a View is in the way: that lasts, and transactions would wait for it in vain.
	otherViews rivals = iota
	// youngerReaders give way to a transaction. Among writers it keeps the locks that it gets.
	youngerReaders
	// allPrepares give way to a command that needs all its keys free at the same moment.
	allPrepares
)

// hinderedBy reports whether a command has to give way.
func (w waiter) hinderedBy(cmd *logentry.Command) bool {
	if w.to == toPassClaims {
		return cmd.Step.Kind == logentry.StepLockReads && w.isWrittenBy(cmd)
	}
	switch cmd.Step.Kind {
	case logentry.StepLockReads:
		if w.reads() || w.to == toCheck {
			return w.to != toClaim && w.isWrittenBy(cmd)
		}
	case logentry.StepPrepare:
		writes := w.isWrittenBy(cmd)
		switch {
		case w.before == otherViews, !cmd.Claim.IsZero(): // a claim has had its turn
			return false
		case w.reads():
			return writes
		case w.to == toCheck:
			return writes && cmd.Step.Deadline > w.deadline
		case w.to == toWriteMany && purposeOf(cmd) == toWrite && cmd.Step.Deadline > w.deadline:
		case w.before == youngerReaders && (writes && (w.to == toShare || !w.isSharedBy(cmd)) || cmd.Step.Deadline <= w.deadline):
			return false
		}
	default:
		return false
	}
	return (&txnLocks{cmd: cmd}).touches(w.keys)
}

// spanOf returns the range from the first key of a command to its last, if it needs many keys; size counts those of other shards too.
func spanOf(cmd *logentry.Command, size int) (span base.Range, many bool) {
	if max(size, len(cmd.Reads), len(cmd.Writes)) < manyWrites {
		return span, false
	}
	keys := make([]base.Key, 0, len(cmd.Reads)+len(cmd.Writes))
	for i := range cmd.Reads {
		keys = append(keys, cmd.Reads[i].Key)
	}
	for i := range cmd.Writes {
		keys = append(keys, cmd.Writes[i].Key)
	}
	if len(keys) == 0 {
		return span, false
	}
	span = base.OneKey(slices.MaxFunc(keys, base.Key.Compare))
	span.Start = slices.MinFunc(keys, base.Key.Compare)
	return span, true
}

// sizeOf returns how many keys a command of a transaction with so many writes needs at the same moment. It is 0 for a step of a
// transaction on several groups.
func sizeOf(cmd *logentry.Command, writes int) int {
	if cmd.Step.Deadline != 0 {
		return 0
	}
	return max(writes, 1)
}

// refused notes that a command has to wait for keys of a shard, and that by is the oldest transaction in its way. One that is past its deadline
// does not count: if it cannot be ended, the command would hold others up in vain.
func (w *waiters) refused(cmd *logentry.Command, size int, at wanted, by *txnLocks) {
	if cmd.Stamp > by.Deadline {
		return
	}
	for _, key := range []*base.Key{&at.keys.Start, &at.keys.End} { // the memory of a command is not ours to keep
		*key = base.K(strings.Clone(key.Primary), strings.Clone(key.Secondary))
	}
	now := time.Now()
	this := waiter{wanted: at, before: allPrepares, deadline: cmd.Step.Deadline, size: size, first: now, last: now, lasts: precedenceLasts}
	if cmd.Concurrent && !at.reads() && max(size, len(cmd.Writes)) < manyWrites {
		this.lasts = briefPrecedence
	}
	switch {
	case by.cmd.Step.Kind == logentry.StepLockReads:
		this.before = otherViews
	case size == 0:
		this.before = youngerReaders
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	earlier, known := w.byKeys[at]
	if !known && len(w.byKeys) >= maxWaiters {
		return
	}
	if now.Sub(earlier.last) <= precedenceLasts {
		this.first, this.deadline, this.size = earlier.first, min(earlier.deadline, this.deadline), max(earlier.size, size)
		this.lasts = max(this.lasts, earlier.lasts, 2*now.Sub(earlier.last))
	}
	if w.byKeys == nil {
		w.byKeys = map[wanted]waiter{}
	}
	w.byKeys[at] = this
	w.count.Store(int64(len(w.byKeys)))
}

// passed forgets the refusals of a command that no lock is in the way of any more.
func (w *waiters) passed(shard base.ShardID, cmd *logentry.Command, size int) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range preparedWrites(cmd) {
		at := wanted{shard, base.OneKey(cmd.Writes[i].Key), purposeAt(cmd, &cmd.Writes[i])}
		if size >= w.byKeys[at].size { // else it is not the one that has waited
			delete(w.byKeys, at)
		}
		if unshared := (wanted{shard, at.keys, toWrite}); at.to == toShare && w.byKeys[unshared].deadline == cmd.Step.Deadline {
			delete(w.byKeys, unshared) // an earlier attempt of this transaction
		}
	}
	if cmd.Step.Kind.DeletesRange() {
		delete(w.byKeys, wanted{shard, cmd.Range, toWrite})
	}
	for keys, to := range wantedReads(cmd) {
		delete(w.byKeys, wanted{shard, keys, to})
	}
	if span, many := spanOf(cmd, size); many {
		delete(w.byKeys, wanted{shard, span, toPassClaims})
	}
	if now := time.Now(); now.Sub(w.tidied) > precedenceLasts { // only a leader calls preceding
		w.tidy(now)
	}
	w.count.Store(int64(len(w.byKeys)))
}

// tidy forgets the writes that have not come again. REQUIRES: mu is held.
func (w *waiters) tidy(now time.Time) {
	maps.DeleteFunc(w.byKeys, func(_ wanted, one waiter) bool { return now.Sub(one.last) > precedenceLasts })
	w.tidied = now
}

// preceding returns the waiters that others have to give way to now.
func (w *waiters) preceding() (all []waiter) {
	if w.count.Load() == 0 {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tidy(time.Now())
	w.count.Store(int64(len(w.byKeys)))
	for _, one := range w.byKeys {
		if one.last.Sub(one.first) >= waitBeforePrecedence && time.Since(one.last) <= one.lasts {
			all = append(all, one)
		}
	}
	return all
}

// waits notes the locked keys that a command waits for. oldest is the oldest transaction in its way, on whatever shard.
func (m *Machine) waits(cmd *logentry.Command, size int, oldest *txnLocks) {
	to := purposeOf(cmd)
	if oldest.stuckAt(cmd.Stamp) && (to == toWriteMany || size > 1) {
		return
	}
	for i := range preparedWrites(cmd) {
		key := cmd.Writes[i].Key
		writer := m.locks.writers[key]
		shared := len(m.locks.sharers[key]) > 0 && !cmd.Shares(key) // a shared add adopts the anchor of the others instead
		read := writer == nil && !cmd.ChecksOnly(&cmd.Writes[i]) && m.locks.reads(key)
		if shared || read || writer.isClaim() || writer != nil && (size > 0 || to == toWriteMany) {
			m.waiters.refused(cmd, size, wanted{m.shard, base.OneKey(key), purposeAt(cmd, &cmd.Writes[i])}, oldest)
		}
	}
	m.waitsToRead(cmd, size, oldest)
}

// waitsToRead is the part of waits that locks of a View or a claim need too.
func (m *Machine) waitsToRead(cmd *logentry.Command, size int, oldest *txnLocks) {
	if oldest.stuckAt(cmd.Stamp) {
		return
	}
	if oldest.isClaim() {
		if span, many := spanOf(cmd, size); many {
			m.waiters.refused(cmd, size, wanted{m.shard, span, toPassClaims}, oldest)
		}
	}
	for keys, to := range wantedReads(cmd) {
		if m.locks.writesIn(keys) {
			m.waiters.refused(cmd, size, wanted{m.shard, keys, to}, oldest)
		}
	}
}

// waitsAfterGivingWay notes what a View or a claim that gave way would have waited for. Some write may always wait behind some
// claim, so it would never be refused for locks, and never get precedence.
func (m *Machine) waitsAfterGivingWay(cmd *logentry.Command) {
	if cmd.Step.Kind != logentry.StepLockReads || cmd.Step.Deadline != gaveWay {
		return
	}
	if by, blocked := m.locks.blocks(cmd); blocked {
		m.waitsToRead(cmd, 0, m.locks.byTxn[by.Txn])
	}
}

// stuckAt reports whether the coordinator of a prepare may be gone. Payments on other keys are not to stand still until its deadline.
func (t *txnLocks) stuckAt(now base.Version) bool {
	return t.cmd.Step.Kind == logentry.StepPrepare && now > t.cmd.Step.At+base.Version(precedenceLasts.Microseconds())
}

// wantedReads yields the reads of a command that are worth a wait: all that a View locks, and the ranges of a transaction within one group.
// A key that a transaction has read will mostly have changed once its lock is gone.
func wantedReads(cmd *logentry.Command) iter.Seq2[base.Range, purpose] {
	return func(yield func(base.Range, purpose) bool) {
		view, written := cmd.Step.Kind == logentry.StepLockReads, map[base.Key]bool{}
		for i := 0; view && i < len(cmd.Writes); i++ {
			written[cmd.Writes[i].Key] = true
		}
		for i := 0; view && i < len(cmd.Reads); i++ {
			to := toRead
			if written[cmd.Reads[i].Key] {
				to = toClaim
			}
			if !yield(base.OneKey(cmd.Reads[i].Key), to) {
				return
			}
		}
		for i := 0; (view || cmd.Step.Deadline == 0) && i < len(cmd.Ranges); i++ {
			if !yield(cmd.Ranges[i].Range, toRead) {
				return
			}
		}
	}
}

// writesIn reports whether a key of a range has a write lock.
func (l *lockTable) writesIn(r base.Range) bool {
	if r == base.OneKey(r.Start) {
		return l.writers[r.Start] != nil || len(l.sharers[r.Start]) > 0
	}
	for key := range l.sharers {
		if r.Contains(key) {
			return true
		}
	}
	for key := range l.writers {
		if r.Contains(key) {
			return true
		}
	}
	return false
}

// givesWay reports whether a command for a shard has to give way. Waiters of other shards do not count, although a range of several
// primaries has their keys: they may wait for the transaction of the command. Of two commands that both wait, only the later one gives way.
func givesWay(cmd *logentry.Command, shard base.ShardID, preceding []waiter) bool {
	var first *waiter
	for i, w := range preceding {
		if w.shard == shard && (first == nil || w.first.Before(first.first)) && w.hinderedBy(cmd) {
			first = &preceding[i]
		}
	}
	return first != nil && !slices.ContainsFunc(preceding, func(w waiter) bool {
		return w.shard == shard && !w.first.After(first.first) && w.standsFor(cmd)
	})
}

// standsFor reports whether a step of a transaction on several groups is among the commands of the waiter.
func (w waiter) standsFor(cmd *logentry.Command) bool {
	if w.to == toPassClaims {
		span, many := spanOf(cmd, 0)
		return many && span == w.keys
	}
	if !w.reads() {
		return w.size == 0 && slices.ContainsFunc(preparedWrites(cmd), func(write base.Write) bool {
			return w.keys.Contains(write.Key) && w.to == purposeAt(cmd, &write)
		})
	}
	for keys, to := range wantedReads(cmd) {
		if keys == w.keys && to == w.to {
			return true
		}
	}
	return false
}

// GiveWay returns an entry that the leader is about to propose, in which the prepares that would keep a command waiting have a deadline
// in the past. Every replica refuses these, so their coordinators release their other locks and try again. Mostly it returns buf itself.
func (g *GroupMachine) GiveWay(buf []byte) []byte {
	preceding := g.waiters.preceding()
	if len(preceding) == 0 {
		return buf
	}
	e, err := logentry.DecodeEntry(buf)
	if err != nil {
		return buf
	}
	changed := false
	for i := range e.Commands {
		if cmd, m := &e.Commands[i], g.machineOf(e, i); m != nil && givesWay(cmd, m.shard, preceding) {
			cmd.Step.Deadline, changed = gaveWay, true
		}
	}
	if !changed {
		return buf
	}
	return e.Append(make([]byte, 0, len(buf)))
}
