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
	// waitBeforePrecedence is how long a command must have been refused before others give way to it. It is longer than most
	// transactions take.
	waitBeforePrecedence = 25 * time.Millisecond
	// precedenceDuration is how long after its last refusal a command is still expected to be retried.
	precedenceDuration = 500 * time.Millisecond
	// briefPrecedence replaces precedenceDuration for a small transaction, such as a payment, unless its retries have been further
	// apart. Such a transaction may never be retried as the same command. It may switch to shared adds (adds under a lock that several
	// transactions hold at once), change its anchor, or queue behind the very transactions that give way to it.
	briefPrecedence = 60 * time.Millisecond
	// maxWaiters bounds the keys and ranges for which a group tracks refused commands.
	maxWaiters = 256
	// giveWayDeadline is the deadline, far in the past, that GiveWay sets on a step to make the replicas refuse it.
	giveWayDeadline base.Version = 1
)

// waiters tracks the commands that were recently refused because of locks. Locks overlap in time, so such a command could starve
// unless others give way. Of two conflicting commands, the one that has been refused longest goes first. See "Precedence" in
// replication/WAITING.md.
//
// The waiters are not part of the replicated state. They affect only what the leader puts into the log, never how an entry is
// applied.
type waiters struct {
	count  atomic.Int64 // len(byKeys); avoids the lock while nothing waits
	mu     sync.Mutex   // protects the fields below
	byKeys map[wanted]waiter
	tidied time.Time
}

// waiter represents all refused commands that have the same wanted value.
//
// A waiter may be blocked by a claim: the locks that an Update takes on its keys after repeated conflicts, and holds while its
// function runs again. See "Claims" in replication/WAITING.md.
type waiter struct {
	wanted
	behindView  bool          // the blocking locks belong to a View or a claim
	deadline    base.Version  // of the oldest of these transactions; 0 for commands within one group
	size        int           // of the largest of these commands, see sizeOf
	first, last time.Time     // times of the first and the latest refusal
	lasts       time.Duration // how long after the latest refusal others give way
}

// GiveWay rewrites an entry that the leader is about to propose. Each step whose locks would block a command with precedence
// gets a deadline in the past. Every replica refuses such a step, so its coordinator releases its other locks and retries. If no
// step has to give way, which is the usual case, GiveWay returns buf itself.
func (g *GroupMachine) GiveWay(buf []byte) []byte {
	preceding := g.waiters.withPrecedence()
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
			cmd.Step.Deadline, changed = giveWayDeadline, true
		}
	}
	if !changed {
		return buf
	}
	return e.Append(make([]byte, 0, len(buf)))
}

// givesWay reports whether a command conflicts with one that has been refused for longer. Waiters on other shards do not count,
// even if a range of the command contains their keys, because they may be waiting for the command's own transaction.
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

// hinderedBy reports whether a command would take locks that block the waiter, and is not exempt from giving way.
func (w waiter) hinderedBy(cmd *logentry.Command) bool {
	switch cmd.Step.Kind {
	case logentry.StepLockReads:
		return w.conflictsWith(cmd)
	case logentry.StepPrepare:
		// A prepare need not give way in three cases:
		//   - The waiter is blocked by a View or a claim, which lasts so long that giving way would not help.
		//   - The prepare commits an Update that holds a claim, and so has already waited.
		//   - The waiter's transaction is no older than the prepare's, judging by their deadlines. The waiter may then be giving way
		//     to the prepare's transaction on another shard.
		exempt := w.behindView || !cmd.Claim.IsZero() || cmd.Step.Deadline <= w.deadline
		return !exempt && w.conflictsWith(cmd)
	}
	return false
}

// recordWaiter records a refused command as a waiter for each locked key that it needs. oldest is the oldest transaction that
// blocks it, on any shard. Nothing is recorded if that transaction is overdue or stuck, because others would then give way to a
// command that cannot proceed anyway.
func (m *Machine) recordWaiter(cmd *logentry.Command, size int, oldest *txnLocks) {
	large := cmd.Step.Kind == logentry.StepLockReads || cmd.LocksRanges() || max(size, len(cmd.Writes)) >= manyWrites
	holdsUpOtherKeys := large || size > 1
	stuck := holdsUpOtherKeys && oldest.stuckAt(cmd.Stamp)
	if stuck || cmd.Stamp > oldest.Deadline {
		return
	}
	this := waiter{behindView: oldest.cmd.Step.Kind == logentry.StepLockReads, deadline: cmd.Step.Deadline, size: size, lasts: precedenceDuration}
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

// recordWaiterAfterGivingWay records a View or a claim that has given way as a waiter for the locks that would have blocked it.
// There may always be some write with precedence, so without this it would never be refused for locks, and would never gain
// precedence itself.
func (m *Machine) recordWaiterAfterGivingWay(cmd *logentry.Command) {
	if cmd.Step.Kind != logentry.StepLockReads || cmd.Step.Deadline != giveWayDeadline {
		return
	}
	if by, blocked := m.locks.blocks(cmd); blocked {
		m.recordWaiter(cmd, 0, m.locks.byTxn[by.Txn])
	}
}

// stuckAt reports whether a prepare is so old that its coordinator may be gone. Transactions on other keys must not be stalled
// until its deadline by giving way to a command that waits for it.
func (t *txnLocks) stuckAt(now base.Version) bool {
	return t.cmd.Step.Kind == logentry.StepPrepare && now > t.cmd.Step.At+base.Version(precedenceDuration.Microseconds())
}

// refused notes a refusal that has just happened.
func (w *waiters) refused(this waiter) {
	for _, key := range []*base.Key{&this.keys.Start, &this.keys.End} { // copy the keys, which alias the command's memory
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
	if now.Sub(earlier.last) <= precedenceDuration {
		this.first, this.deadline, this.size = earlier.first, min(earlier.deadline, this.deadline), max(earlier.size, this.size)
		this.lasts = max(this.lasts, earlier.lasts, 2*now.Sub(earlier.last))
	}
	if w.byKeys == nil {
		w.byKeys = map[wanted]waiter{}
	}
	w.byKeys[this.wanted] = this
	w.count.Store(int64(len(w.byKeys)))
}

// passed forgets the refusals of a command that is no longer blocked by any lock.
func (w *waiters) passed(shard base.ShardID, cmd *logentry.Command, size int) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for want := range wants(shard, cmd, size) {
		if size >= w.byKeys[want].size { // a smaller command is not the one that has been waiting
			delete(w.byKeys, want)
		}
	}
	if now := time.Now(); now.Sub(w.tidied) > precedenceDuration { // followers must tidy here, because only a leader calls withPrecedence
		w.tidy(now)
	}
	w.count.Store(int64(len(w.byKeys)))
}

// tidy forgets the commands that were not retried within precedenceDuration. REQUIRES: w.mu is held.
func (w *waiters) tidy(now time.Time) {
	maps.DeleteFunc(w.byKeys, func(_ wanted, one waiter) bool { return now.Sub(one.last) > precedenceDuration })
	w.tidied = now
}

// withPrecedence returns the waiters that currently have precedence, so that other commands must give way to them.
func (w *waiters) withPrecedence() (all map[wanted]waiter) {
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
