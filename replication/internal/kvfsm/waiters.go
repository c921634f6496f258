package kvfsm

import (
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
	// maxWaiters bounds the keys and ranges that a group remembers writes for.
	maxWaiters = 256
)

// waiters has the writes that were refused lately because of locks. Locks overlap in time, so there may never be a moment without
// one unless others give way. It is no part of the state: nothing that is applied depends on it, only what the leader puts into the log.
type waiters struct {
	count  atomic.Int64 // of byKeys; saves the lock while nothing waits
	mu     sync.Mutex   // protects the fields below
	byKeys map[base.Range]waiter
	tidied time.Time
}

// waiter stands for the writes that wait for a key, or to delete a range.
type waiter struct {
	keys        base.Range
	before      rivals
	deadline    base.Version // of the oldest transaction among them; 0 if one is no transaction
	size        int          // of the largest among them, see sizeOf
	first, last time.Time    // of their refusals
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
	switch cmd.Step.Kind {
	case logentry.StepLockReads:
	case logentry.StepPrepare:
		writes := slices.ContainsFunc(cmd.Writes, func(write base.Write) bool { return w.keys.Contains(write.Key) })
		if w.before == otherViews || w.before == youngerReaders && (writes || cmd.Step.Deadline <= w.deadline) {
			return false
		}
	default:
		return false
	}
	return (&txnLocks{cmd: cmd}).touches(w.keys)
}

// sizeOf returns how many keys a command of a transaction with so many writes needs at the same moment. It is 0 for a step of a
// transaction on several groups.
func sizeOf(cmd *logentry.Command, writes int) int {
	if cmd.Step.Deadline != 0 {
		return 0
	}
	return max(writes, 1)
}

// refused notes that a command has to wait for keys, and that by is the oldest transaction in its way. One that is past its deadline
// does not count: if it cannot be ended, the command would hold others up in vain.
func (w *waiters) refused(cmd *logentry.Command, size int, keys base.Range, by *txnLocks) {
	if cmd.Stamp > by.Deadline {
		return
	}
	for _, key := range []*base.Key{&keys.Start, &keys.End} { // the memory of a command is not ours to keep
		*key = base.K(strings.Clone(key.Primary), strings.Clone(key.Secondary))
	}
	now := time.Now()
	this := waiter{keys: keys, before: allPrepares, deadline: cmd.Step.Deadline, size: size, first: now, last: now}
	switch {
	case by.cmd.Step.Kind == logentry.StepLockReads:
		this.before = otherViews
	case size == 0:
		this.before = youngerReaders
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	earlier, known := w.byKeys[keys]
	if !known && len(w.byKeys) >= maxWaiters {
		return
	}
	if now.Sub(earlier.last) <= precedenceLasts {
		this.first, this.deadline, this.size = earlier.first, min(earlier.deadline, this.deadline), max(earlier.size, size)
	}
	if w.byKeys == nil {
		w.byKeys = map[base.Range]waiter{}
	}
	w.byKeys[keys] = this
	w.count.Store(int64(len(w.byKeys)))
}

// passed forgets the refusals of a command that no lock is in the way of any more.
func (w *waiters) passed(cmd *logentry.Command, size int) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range cmd.Writes {
		if keys := base.OneKey(cmd.Writes[i].Key); size >= w.byKeys[keys].size { // else it is not the one that has waited
			delete(w.byKeys, keys)
		}
	}
	if cmd.Step.Kind == logentry.StepDeleteRange {
		delete(w.byKeys, cmd.Range)
	}
	if now := time.Now(); now.Sub(w.tidied) > precedenceLasts { // only a leader calls preceding
		w.tidy(now)
	}
	w.count.Store(int64(len(w.byKeys)))
}

// tidy forgets the writes that have not come again. REQUIRES: mu is held.
func (w *waiters) tidy(now time.Time) {
	maps.DeleteFunc(w.byKeys, func(_ base.Range, one waiter) bool { return now.Sub(one.last) > precedenceLasts })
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
		if one.last.Sub(one.first) >= waitBeforePrecedence {
			all = append(all, one)
		}
	}
	return all
}

// blocks is lockTable.blocks, which also notes the keys that a command waits for.
func (m *Machine) blocks(cmd *logentry.Command, size int) (by logentry.Owner, blocked bool) {
	by, blocked = m.locks.blocks(cmd)
	for i := 0; blocked && i < len(cmd.Writes); i++ {
		key := cmd.Writes[i].Key
		if written := m.locks.writers[key] != nil; written && size > 0 || !written && m.locks.reads(key) {
			m.waiters.refused(cmd, size, base.OneKey(key), m.locks.byTxn[by.Txn])
		}
	}
	return by, blocked
}

// GiveWay returns an entry that the leader is about to propose, in which the prepares that would keep a write waiting have a deadline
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
		if cmd := &e.Commands[i]; slices.ContainsFunc(preceding, func(w waiter) bool { return w.hinderedBy(cmd) }) {
			cmd.Step.Deadline, changed = 1, true
		}
	}
	if !changed {
		return buf
	}
	return e.Append(make([]byte, 0, len(buf)))
}
