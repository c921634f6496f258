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

// waiters has what writes were refused for lately because of locks that overlap in time, so that there may never be a moment without
// one: the read locks of a key, or any locks in a range that is to be deleted. It is no part of the state: nothing that is applied
// depends on it, only what the leader puts into the log.
type waiters struct {
	count  atomic.Int64 // of since; saves the lock while nothing waits
	mu     sync.Mutex   // protects the fields below
	since  map[wanted]refusals
	tidied time.Time
}

// wanted is what a write waits for.
type wanted struct {
	keys    base.Range
	deletes bool // it deletes a range; else it writes keys.Start
}

// refusals are the times of the first and of the last one.
type refusals struct{ first, last time.Time }

// refused notes a refusal because of a transaction. One that is past its deadline does not count: if it cannot be ended, the
// write would hold others up in vain.
func (w *waiters) refused(what wanted, by logentry.Owner, stamp base.Version) {
	if stamp > by.Deadline {
		return
	}
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	r, known := w.since[what]
	if !known && len(w.since) >= maxWaiters {
		return
	}
	if now.Sub(r.last) > precedenceLasts {
		r.first = now
	}
	if w.since == nil {
		w.since = map[wanted]refusals{}
	}
	for _, key := range []*base.Key{&what.keys.Start, &what.keys.End} { // the memory of a command is not ours to keep
		*key = base.K(strings.Clone(key.Primary), strings.Clone(key.Secondary))
	}
	w.since[what] = refusals{r.first, now}
	w.count.Store(int64(len(w.since)))
}

// passed forgets the refusals of a command that no lock is in the way of any more.
func (w *waiters) passed(cmd *logentry.Command) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range cmd.Writes {
		delete(w.since, wanted{keys: base.OneKey(cmd.Writes[i].Key)})
	}
	if cmd.Step.Kind == logentry.StepDeleteRange {
		delete(w.since, wanted{keys: cmd.Range, deletes: true})
	}
	if now := time.Now(); now.Sub(w.tidied) > precedenceLasts { // only a leader calls preceding
		w.tidy(now)
	}
	w.count.Store(int64(len(w.since)))
}

// tidy forgets the writes that have not come again. REQUIRES: mu is held.
func (w *waiters) tidy(now time.Time) {
	maps.DeleteFunc(w.since, func(_ wanted, r refusals) bool { return now.Sub(r.last) > precedenceLasts })
	w.tidied = now
}

// preceding returns what others have to give way for now.
func (w *waiters) preceding() (all []wanted) {
	if w.count.Load() == 0 {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tidy(time.Now())
	w.count.Store(int64(len(w.since)))
	for what, r := range w.since {
		if r.last.Sub(r.first) >= waitBeforePrecedence {
			all = append(all, what)
		}
	}
	return all
}

// hinderedBy reports whether the locks of a command would prolong the wait. One that writes the wanted key does not: it may be
// the one that waits, and it has the key for itself.
func (w wanted) hinderedBy(cmd *logentry.Command) bool {
	if slices.ContainsFunc(cmd.Writes, func(write base.Write) bool { return w.keys.Contains(write.Key) }) {
		return w.deletes
	}
	return (&txnLocks{cmd: cmd}).touches(w.keys)
}

// blocks is lockTable.blocks, which also notes the keys that a command waits for because others have read them.
func (m *Machine) blocks(cmd *logentry.Command) (by logentry.Owner, blocked bool) {
	by, blocked = m.locks.blocks(cmd)
	for i := 0; blocked && i < len(cmd.Writes); i++ {
		if key := cmd.Writes[i].Key; m.locks.writers[key] == nil && m.locks.reads(key) {
			m.waiters.refused(wanted{keys: base.OneKey(key)}, by, cmd.Stamp)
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
		cmd := &e.Commands[i]
		locks := cmd.Step.Kind == logentry.StepPrepare || cmd.Step.Kind == logentry.StepLockReads
		if locks && slices.ContainsFunc(preceding, func(w wanted) bool { return w.hinderedBy(cmd) }) {
			cmd.Step.Deadline, changed = 1, true
		}
	}
	if !changed {
		return buf
	}
	return e.Append(make([]byte, 0, len(buf)))
}
