package replication

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/reads"
	"github.com/distributedcache/cache/replication/internal/transport"
)

const (
	// attemptsWithoutLocks is the number of optimistic attempts before View takes read locks.
	attemptsWithoutLocks = 3
	// maxOutlasted is after how many runs that took longer than their locks View takes no more: they hold up writes in vain.
	maxOutlasted = 2
)

// lockedRun is an earlier run of the function of a View, whose reads are locked while it runs again.
type lockedRun struct {
	*Tx
	locks  *inflight.ReadLocks // nil if it has read nothing
	since  base.Version        // nothing that is locked is newer
	until  time.Time           // half the time of the locks is over
	proven bool                // they were in force during all of the next run
}

// release ends the locks, if there are any.
func (r *lockedRun) release(ctx context.Context) {
	if r != nil {
		r.locks.Release(ctx)
	}
}

// View runs fn on a consistent state of all shards. Where a snapshot is not consistent, it validates
// what fn has read, and runs fn again if anything has changed; attempts bounds that, 0 = the default.
// After some attempts it locks what fn has read while fn runs again, so that other writes wait. A slow fn
// runs again on a cut instead, if one can be taken.
func (h *Host) View(ctx context.Context, limits base.Limits, attempts int, fn func(*Tx) error) error {
	attempts = cmp.Or(attempts, defaultAttempts)
	since, locked, outlasted := base.Version(0), (*lockedRun)(nil), 0
	defer func() { locked.release(ctx) }()
	var last *Tx
	for attempt := 1; ; attempt++ {
		began := time.Now()
		changed, err := h.viewOnce(ctx, limits, since, locked, last, fn)
		if changed == nil {
			return err
		}
		last = changed
		long := time.Since(began) >= inflight.ReadLockTimeout
		if long && locked != nil {
			outlasted++
		}
		lockable := !long && outlasted < maxOutlasted
		if attempt == attempts {
			return changed.errKeptChanging(attempts, lockable, inflight.ReadLockTimeout)
		}
		h.reruns.Add(1)
		locked.release(ctx)
		since, locked = changed.newestRead, nil
		if h.log.ConsistentSnapshots() { // only a write mark repeats a run there, and neither cuts nor read locks exist
			continue
		}
		if shouldPin(attempt, changed) {
			ran, err := h.viewCut(ctx, limits, fn)
			if ran || ctx.Err() != nil || changed.overflowed {
				return err
			}
		}
		if attempt >= attemptsWithoutLocks && lockable {
			if locked = h.lockReads(ctx, changed); locked != nil {
				since = max(since, locked.since)
				continue
			}
		}
		if err := inflight.Backoff(ctx, attempt); err != nil {
			return err
		}
	}
}

// lockReads locks what a transaction has read, for a while. It returns nil if it cannot, such as with too many reads.
func (h *Host) lockReads(ctx context.Context, tx *Tx) *lockedRun {
	run, txn := &lockedRun{Tx: tx}, tx.txn(base.TxOptions{})
	if len(txn.Parts) > 0 {
		var err error
		if run.locks, err = h.raft.lockReads(ctx, txn); err != nil {
			return nil
		}
	}
	for i := range txn.Parts {
		run.since = max(run.since, txn.Parts[i].Result.Version)
	}
	return run
}

// viewOnce runs fn once. It returns the transaction if what that has read was not consistent. Expiry
// is judged by a time not before since, from when on the reads of locked do not change.
func (h *Host) viewOnce(ctx context.Context, limits base.Limits, since base.Version, locked *lockedRun, last *Tx, fn func(*Tx) error) (changed *Tx, err error) {
	tx, err := h.newTx(ctx, limits, true, false)
	if err != nil {
		return nil, err
	}
	defer tx.close()
	if tx.locked = locked; locked != nil {
		locked.until = time.Now().Add(inflight.ReadLockTimeout / 2)
	}
	tx.view.SetNow(max(tx.view.Now(), uint64(since)))
	tx.follow(last)
	began, returned := time.Now(), false
	finish := func(result error) (*Tx, error) {
		tx.took = time.Since(began)
		if again, err := tx.finishReadOnly(result); !again {
			return nil, err
		}
		return tx, nil
	}
	defer func() {
		if returned || tx.consistent {
			return
		}
		if changed, err = finish(errPanicked); !errors.Is(err, errPanicked) {
			_ = recover()
		}
	}()
	err = tx.run(fn)
	returned = true
	return finish(err)
}

// finishReadOnly ends a transaction that writes nothing. err is that of its function. It counts only
// if the reads were consistent, because it may rest on them.
func (tx *Tx) finishReadOnly(err error) (again bool, _ error) {
	if !tx.consistent {
		consistent, cause := tx.validateReads()
		if cause != nil || !consistent {
			return cause == nil, cause
		}
	}
	return false, cmp.Or(tx.view.WaitDurable(tx.ctx), err)
}

// validateReads reports whether everything that the transaction has read is still the same. Versions
// are never reused, and delete watermarks show that no key was removed that was absent before, so then
// it was the same on all shards at every moment since the last read.
func (tx *Tx) validateReads() (bool, error) {
	v := tx.view
	if tx.torn() {
		return false, nil
	}
	several := v.Watermarks.Any() || v.ReadLocked
	// An item that was read here may have expired before another node was read, which then showed
	// what was written, or removed, after that.
	tx.newestRead = max(tx.newestRead, v.NewestRemote())
	now := tx.newestRead
	if !tx.readsLocked() || time.Now().After(tx.locked.until) || tx.locked.locks.Released() {
		now = max(now, base.VersionAt(tx.h.Now()), tx.h.log.NewestVersion())
	}
	if tx.firstExpiry != 0 && several && tx.firstExpiry <= now {
		return false, nil
	}
	if v.ReadOneSnapshot() {
		return true, nil
	}
	if tx.overflowed {
		return false, nil
	}
	parts := tx.txn(base.TxOptions{}).Parts
	if len(parts) < 2 && !several && !v.Unconfirmed {
		return true, nil // a snapshot of one shard is consistent
	}
	var local, others []logentry.Part
	for _, p := range parts {
		if v.IsLocal(p.Shard) {
			local = append(local, p)
		} else {
			others = append(others, p)
		}
	}
	if same, err := tx.validateLocal(local); err != nil || !same {
		return false, err
	}
	return tx.validateOthers(others)
}

// stayedLocked reports whether everything that the transaction has read was locked all the while, so that no key can have come
// and gone. Then the keys that a watermark has risen for are others.
func (tx *Tx) stayedLocked() bool {
	if !tx.readsLocked() {
		return false
	}
	tx.locked.proven = tx.locked.proven || tx.locked.locks.Held(tx.ctx)
	return tx.locked.proven
}

// readsLocked reports whether locks were taken on everything that the transaction has read.
func (tx *Tx) readsLocked() bool {
	if tx.locked == nil {
		return false
	}
	for key := range tx.reads {
		if _, found := tx.locked.reads[key]; !found {
			return false
		}
	}
	return slices.EqualFunc(tx.ranges, tx.locked.ranges, func(a, b rangeRead) bool { return a.shard == b.shard && a.read.Range == b.read.Range })
}

// confirmedView returns a new view of the local shards that has all acknowledged writes.
func (tx *Tx) confirmedView() (*reads.View, error) {
	if tx.readOnly {
		return tx.h.ViewLeased(tx.ctx)
	}
	return tx.h.ViewAll(tx.ctx, false)
}

// validateLocal reads the parts again in a new view.
func (tx *Tx) validateLocal(parts []logentry.Part) (bool, error) {
	if len(parts) == 0 {
		return true, nil
	}
	v, err := tx.confirmedView()
	if err != nil {
		return false, err
	}
	defer v.Close()
	v.SetNow(tx.view.Now()) // what has expired since counts as unchanged
	affects := func(t kvfsm.PreparedTxn) bool {
		return slices.ContainsFunc(parts, func(p logentry.Part) bool { return t.Affects(&p.Command) })
	}
	if err := v.Resolve(tx.ctx, v.Confirmed().Shards, affects); err != nil {
		return false, err
	}
	for i := range parts {
		shard, cmd := parts[i].Shard, &parts[i].Command
		if !v.IsLocal(shard) {
			return false, nil // the replica has been removed or lost contact
		}
		if same, err := v.ReadsHold(tx.ctx, shard, cmd); err != nil || !same {
			return false, err
		}
		r := tx.h.Shards[shard].Replica()
		if r == nil || cmd.ReadsAbsence() && (v.PendingDelete || r.Machine.NewestDeleted() > tx.view.Watermark(shard)) && !tx.stayedLocked() {
			return false, nil
		}
	}
	return !v.Uncertain && v.Unchanged(), nil
}

// validateOthers asks the nodes that lead the shards of the parts.
func (tx *Tx) validateOthers(parts []logentry.Part) (bool, error) {
	answers := make([]transport.Answer, len(parts))
	var all errgroup.Group
	for i := range parts {
		all.Go(func() (err error) {
			answers[i], err = tx.h.Remote.CheckReads(tx.ctx, &parts[i], tx.view.Now())
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return false, err
	}
	for i, a := range answers {
		watermark, _ := tx.view.Watermarks.First(parts[i].Shard)
		if !a.OK || (parts[i].Command.ReadsAbsence() && a.Version > watermark && !tx.stayedLocked()) {
			return false, nil
		}
	}
	return true, nil
}

// maintainViews renews, ends and expires remote views. It is apart from the sweeper, whose rounds can outlast them.
// Since it never sleeps, it also times the leaders of an outvoted node.
func (h *Host) maintainViews(ctx context.Context) {
	everySweep(ctx, func() (slept bool) {
		h.RemoteViews.Maintain(ctx)
		h.KeptViews.Expire()
		h.noteOutvotedLeaders()
		return false
	})
}
