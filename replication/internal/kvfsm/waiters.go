package kvfsm

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

const (
	// waitBeforePrecedence is how long a command is refused before others give way to it: longer than most transactions take.
	waitBeforePrecedence = 25 * time.Millisecond
	// precedenceLasts is how long after its last refusal a command is expected to come again.
	precedenceLasts = 500 * time.Millisecond
	// briefPrecedence replaces precedenceLasts for a payment, unless its retries have been slower. A payment may never come again in the same
	// form: it may share its adds, change its anchor, or wait for its turn behind those that give way to it.
	briefPrecedence = 60 * time.Millisecond
	// maxWaiters bounds the keys and ranges that a group remembers commands for.
	maxWaiters = 256
	// gaveWay is the deadline of a step that has to give way.
	gaveWay base.Version = 1
)

// waiters has the commands that were refused lately because of locks. Locks overlap in time, so there may never be a moment without
// one unless others give way. Of two conflicting commands, the one that has been refused longest goes first; see replication/WAITING.md.
//
// It is no part of the state: nothing that is applied depends on it, only what the leader puts into the log.
type waiters struct {
	count  atomic.Int64 // of byKeys; saves the lock while nothing waits
	mu     sync.Mutex   // protects the fields below
	byKeys map[wanted]waiter
	tidied time.Time
}

// waiter stands for the commands that want the same.
type waiter struct {
	wanted
	behindView  bool          // a View or a claim is in the way
	deadline    base.Version  // of the oldest transaction among them; 0 within one group
	size        int           // of the largest among them, see sizeOf
	first, last time.Time     // of their refusals
	lasts       time.Duration // how long after the last one others give way
}

// GiveWay returns an entry that the leader is about to propose, in which the steps that would keep a command waiting have a deadline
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

// givesWay reports whether a command conflicts with one that has been refused for longer. Waiters of other shards do not count, although
// a range of several primaries has their keys: they may wait for the transaction of the command.
func givesWay(cmd *logentry.Command, shard base.ShardID, preceding map[wanted]waiter) bool {
	var earliest time.Time
	for _, w := range preceding {
		isEarlier := earliest.IsZero() || w.first.Before(earliest)
		if w.shard == shard && isEarlier && w.hinderedBy(cmd) {
			earliest = w.first
		}
	}
	if earliest.IsZero() {
		return false
	}
	for want := range wants(shard, cmd, 0) {
		if own, waits := preceding[want]; waits && !own.first.After(earliest) {
			return false
		}
	}
	return true
}

// hinderedBy reports whether a command would take locks that keep the waiter out, and is not exempt from giving way.
func (w waiter) hinderedBy(cmd *logentry.Command) bool {
	switch cmd.Step.Kind {
	case logentry.StepLockReads:
		return w.conflictsWith(cmd)
	case logentry.StepPrepare:
		// A View lasts so long that transactions would wait for it in vain. The commit of a claim has had its turn. And a younger
		// transaction may be giving way to this one on another shard.
		exempt := w.behindView || !cmd.Claim.IsZero() || cmd.Step.Deadline <= w.deadline
		return !exempt && w.conflictsWith(cmd)
	}
	return false
}

// waits notes the locked keys that a command waits for. oldest is the oldest transaction in its way, on whatever shard. If that is
// overdue and cannot be ended, the command would hold others up in vain.
func (m *Machine) waits(cmd *logentry.Command, size int, oldest *txnLocks) {
	large := cmd.Step.Kind == logentry.StepLockReads || cmd.LocksRanges() || max(size, len(cmd.Writes)) >= manyWrites
	holdsUpOtherKeys := large || size > 1
	stuck := holdsUpOtherKeys && oldest.stuckAt(cmd.Stamp)
	if stuck || cmd.Stamp > oldest.Deadline {
		return
	}
	this := waiter{behindView: oldest.cmd.Step.Kind == logentry.StepLockReads, deadline: cmd.Step.Deadline, size: size, lasts: precedenceLasts}
	if cmd.Concurrent && !large {
		this.lasts = briefPrecedence
	}
	smallTransaction := size == 0 && !large
	for this.wanted = range wants(m.shard, cmd, size) {
		if leftToWaitDie := smallTransaction && m.locks.hasPreparedWriter(this.keys.Start); leftToWaitDie {
			continue
		}
		denied := oldest.isClaim()
		if !this.between {
			denied = m.locks.denies(this.wanted)
		}
		if denied {
			m.waiters.refused(this)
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
		m.waits(cmd, 0, m.locks.byTxn[by.Txn])
	}
}

// stuckAt reports whether the coordinator of a prepare may be gone. Payments on other keys are not to stand still until its deadline.
func (t *txnLocks) stuckAt(now base.Version) bool {
	return t.cmd.Step.Kind == logentry.StepPrepare && now > t.cmd.Step.At+base.Version(precedenceLasts.Microseconds())
}

// refused notes a refusal that has just happened.
func (w *waiters) refused(this waiter) {
	for _, key := range []*base.Key{&this.keys.Start, &this.keys.End} { // the memory of a command is not ours to keep
		*key = base.K(strings.Clone(key.Primary), strings.Clone(key.Secondary))
	}
	now := time.Now()
	this.first, this.last = now, now
	w.mu.Lock()
	defer w.mu.Unlock()
	earlier, known := w.byKeys[this.wanted]
	if !known && len(w.byKeys) >= maxWaiters {
		return
	}
	if now.Sub(earlier.last) <= precedenceLasts {
		this.first, this.deadline, this.size = earlier.first, min(earlier.deadline, this.deadline), max(earlier.size, this.size)
		this.lasts = max(this.lasts, earlier.lasts, 2*now.Sub(earlier.last))
	}
	if w.byKeys == nil {
		w.byKeys = map[wanted]waiter{}
	}
	w.byKeys[this.wanted] = this
	w.count.Store(int64(len(w.byKeys)))
}

// passed forgets the refusals of a command that no lock is in the way of any more.
func (w *waiters) passed(shard base.ShardID, cmd *logentry.Command, size int) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for want := range wants(shard, cmd, size) {
		if size >= w.byKeys[want].size { // else it is not the one that has waited
			delete(w.byKeys, want)
		}
	}
	if now := time.Now(); now.Sub(w.tidied) > precedenceLasts { // only a leader calls preceding
		w.tidy(now)
	}
	w.count.Store(int64(len(w.byKeys)))
}

// tidy forgets the commands that have not come again. REQUIRES: mu is held.
func (w *waiters) tidy(now time.Time) {
	maps.DeleteFunc(w.byKeys, func(_ wanted, one waiter) bool { return now.Sub(one.last) > precedenceLasts })
	w.tidied = now
}

// preceding returns the waiters that others have to give way to now.
func (w *waiters) preceding() (all map[wanted]waiter) {
	if w.count.Load() == 0 {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tidy(time.Now())
	w.count.Store(int64(len(w.byKeys)))
	for want, one := range w.byKeys {
		if one.last.Sub(one.first) < waitBeforePrecedence || time.Since(one.last) > one.lasts {
			continue
		}
		if all == nil {
			all = map[wanted]waiter{}
		}
		all[want] = one
	}
	return all
}
