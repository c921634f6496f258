package replication

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/reads"
	"github.com/distributedcache/cache/storage"
)

const (
	// sweepInterval is the time between two searches for expired keys.
	sweepInterval = 500 * time.Millisecond
	// maxIdleSleep bounds the sleep of a loop without work, because no timer fires when the clock is set forward.
	maxIdleSleep = 10 * time.Second
	// sweepLimit is how many entries one command removes while the sweep is on time, so that it does not hold up the writes
	// behind it for long. See sweepPace for a sweep that is late.
	sweepLimit = 256
	// A shard's turn ends after sweepRounds commands or after sweepTurn, so that a backlog does not delay the other shards.
	sweepRounds, sweepTurn = 16, 100 * time.Millisecond
	// parallelSweeps is how many shards are swept concurrently. With only one command in flight, the sweeper would remove keys
	// more slowly than a few hundred writers add them.
	parallelSweeps = 8
	// sweepTimeout bounds one command. It exceeds the queueing delay under overload, when sweeps must still succeed.
	sweepTimeout = 5 * time.Second
	// maxSweepLockDelay is how long locks may delay the removal of an expired key. After that, the sweep waits for the locks as a
	// write would, for at most resolveTimeout.
	maxSweepLockDelay = 5 * time.Second
	// sweepWarnInterval is how long sweeps must keep failing before a warning is logged, and the time between such warnings.
	sweepWarnInterval = time.Minute
)

// everySweep calls fn once per sweepInterval, until ctx ends. fn may sleep until there is work, and reports whether it slept.
func everySweep(ctx context.Context, fn func() (slept bool)) {
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if !fn() {
			continue
		}
		select {
		case <-ticker.C: // discard a tick from during the sleep, which would start the next round too early
		default:
		}
	}
}

// runSweeper removes expired keys, old history, and request IDs that exceed the limits on their age or number. The removals go
// through the log like any other command.
func (h *Host) runSweeper(ctx context.Context) {
	var failures failureStreak
	paces := make([]sweepPace, len(h.Shards))
	everySweep(ctx, func() (slept bool) {
		for left := true; left && ctx.Err() == nil; {
			var err error
			if left, err = h.sweepAll(ctx, paces); err != nil && ctx.Err() == nil && failures.note(time.Now()) {
				h.cfg.Logger.Warn("failed to purge expired keys, request ids and changes", "error", err)
			}
			h.releaseOutcomes(ctx)
		}
		return h.raft == nil && h.sleepWhileIdle(ctx)
	})
}

// sleepWhileIdle lets the sweeper of a standalone node sleep until the next write or expiry, and reports whether it has slept.
// In a cluster the sweeper also follows the clocks and the leaders of the groups, so it only skips idle shards.
func (h *Host) sleepWhileIdle(ctx context.Context) (slept bool) {
	progress := h.log.Progress(h.Shards[0].Replica().Machine) // all shards share it
	seen := progress.Reached()                                // before the shards are examined, so that no write is missed
	pause := maxIdleSleep
	for _, s := range h.Shards {
		r := s.Replica()
		// The sleep ends one interval early, because the round starts at the next tick.
		pause = min(pause, h.idleFor(s, r)-sweepInterval)
		if pause <= 0 || h.hasHistory(r.Machine) {
			return false
		}
	}
	if len(h.unknownOutcomes.Open()) > 0 {
		return false
	}
	written := progress.Await(seen + 1)
	if written == nil {
		return false
	}
	defer progress.Forget(written)
	backoff.SleepOrWake(ctx, pause, written)
	return true
}

// idleFor returns for how long no key or request ID of a shard will expire, provided that nothing is written.
func (h *Host) idleFor(s *reads.Shard, r *reads.Replica) time.Duration {
	now := h.ExpiryTime(r)
	until := h.expiredFinders[s.ID].IdleUntil(s.Space, r.Machine, now, h.log.Progress(r.Machine).Reached(), h.retention())
	return time.Duration(max(until, now)-now) * time.Microsecond
}

// retention returns the limits for the request IDs that each shard keeps.
func (h *Host) retention() kvfsm.Retention {
	keep, shares := h.RequestLimits(), 1
	if id := h.Store.Identity(); id.Splittable { // its single shard gets the combined limits of the shards that it can be split into
		shares = storage.DefaultShards
	}
	requests := int(min(int64(keep.PerShard)*int64(shares), base.NoRequestLimit))
	return kvfsm.Retention{Requests: requests, Shares: shares, Retention: keep.Retention, MinAge: h.minRequestAge}
}

// failureStreak distinguishes a persistent failure of sweeps from a transient one.
type failureStreak struct{ since, last time.Time }

// note records a failure, and reports whether a warning is due. Histories are checked only once per historyInterval, so
// successful sweeps in between do not end a streak.
func (f *failureStreak) note(now time.Time) (warn bool) {
	if warn = now.Sub(f.since) >= sweepWarnInterval; now.Sub(f.last) > 2*historyInterval {
		f.since, warn = now, false
	} else if warn {
		f.since = now
	}
	f.last = now
	return warn
}

// sweepAll sweeps each shard that this node leads, unless it is idle, and reports whether anything is left to remove.
func (h *Host) sweepAll(ctx context.Context, paces []sweepPace) (bool, error) {
	var left atomic.Bool
	var all errgroup.Group
	all.SetLimit(parallelSweeps)
	for _, s := range h.Shards {
		r := s.Replica()
		if r == nil {
			continue
		}
		h.clock.Reach(r.Machine.Clock())
		if more, _ := r.Machine.MaintainRequestFilter(); more { // the error is ignored: lookups then read the store, and report it themselves
			left.Store(true)
		}
		if ctx.Err() != nil || !h.log.Leads(s.ID) {
			continue
		}
		if h.idleFor(s, r) > 0 && !h.isHistoryDue(r.Machine) {
			continue
		}
		all.Go(func() (err error) {
			more, began := true, time.Now()
			for i := 0; i < sweepRounds && more && time.Since(began) < sweepTurn; i++ {
				if more, err = h.sweep(ctx, s, r, &paces[s.ID]); err != nil {
					return fmt.Errorf("shard %d: %w", s.ID, err)
				}
			}
			if more {
				left.Store(true)
			}
			return nil
		})
	}
	err := all.Wait()
	return left.Load(), err
}

// sweep proposes one command that removes expired entries of a shard, and reports whether there may
// be more.
func (h *Host) sweep(ctx context.Context, s *reads.Shard, r *reads.Replica, pace *sweepPace) (more bool, err error) {
	now, limit := h.ExpiryTime(r), pace.limit(s.Space.ExpiriesWritten())
	defer func() {
		if !more {
			pace.caughtUp()
		}
	}()
	keep := h.retention()
	keep.Limit = limit
	sweep, expired, err := h.expiredFinders[s.ID].Find(s.Space, r.Machine, now, h.log.Resolved(r.Machine), keep)
	full := len(expired) == limit
	if n := fitSweep(expired); n < len(expired) {
		sweep.Expired, expired, full = sweep.Expired[:n], expired[:n], true
	}
	if err == nil {
		sweep.HistoryTo, err = h.historyTo(r.Machine)
	}
	if err != nil || sweep.Empty() {
		return false, err
	}
	h.noteRequestDrop(s.ID, r.Machine, sweep.RequestsTo, now)
	sweep.SparesWriters = h.raft != nil && (sweep.HistoryTo != 0 || h.raft.usesFormat(base.Format010))
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	txn := &logentry.Txn{Parts: []logentry.Part{{Shard: s.ID, Command: logentry.Command{Sweep: sweep}}}}
	moreRequests := r.Machine.ForgottenBy(&sweep) >= uint64(limit) // requests that expire meanwhile wait for a later round
	if err := h.log.Propose(ctx, txn); err != nil {
		return false, err
	}
	if h.isHeldBack(s, r, expired) && h.sweepWithPrecedence(ctx, s, sweep) && !h.isHeldBack(s, r, expired) {
		return true, nil
	}
	moreKeys := full && pace.advanced(expired, now)
	return moreRequests || moreKeys, nil
}

// isHeldBack reports whether the first key that a sweep tried to remove still exists long after its expiry, which means that
// locks protect it. Locks that are past their deadline do not count. Their anchor may have no quorum, and waiting for them
// would hold up the sweeps of all shards.
func (h *Host) isHeldBack(s *reads.Shard, r *reads.Replica, expired []storage.Expired) bool {
	if h.raft == nil || len(expired) == 0 || expired[0].At+uint64(maxSweepLockDelay.Microseconds()) > h.ExpiryTime(r) {
		return false
	}
	if r.Machine.HasOverdueLock(expired[0].Key, base.VersionAt(h.Now())) {
		return false
	}
	left, err := s.Space.Expired(expired[0].At, expired[0].Key, expired[0].At, 1)
	return err == nil && len(left) > 0 && left[0] == expired[0]
}

// sweepWithPrecedence repeats a sweep with a check of its first key added. The check makes the command wait until that key is
// unlocked, and makes other transactions give way (see "Precedence" in WAITING.md). Otherwise overlapping read locks could keep
// the key forever, and a full page of such keys would block the removal of all keys that expire later.
func (h *Host) sweepWithPrecedence(ctx context.Context, s *reads.Shard, sweep logentry.Sweep) (done bool) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	sweep.RequestsTo, sweep.GeneratedTo = 0, 0
	cmd := logentry.Command{Sweep: sweep, Writes: []base.Write{{Kind: base.WriteCheck, Key: sweep.Expired[0].Key}}}
	return h.log.Propose(ctx, &logentry.Txn{Parts: []logentry.Part{{Shard: s.ID, Command: cmd}}}) == nil
}
