package cache

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// lockProbe is the longest time between two reads by a waiter.
	lockProbe = 2 * time.Second
	// A queue entry expires after lockEntryTTL, and its waiter rewrites it after lockEntryRenewal.
	lockEntryTTL, lockEntryRenewal = 7 * time.Second, 4 * time.Second
	// lockChallengeTTL is the time that a waiter of release 0.2.0 gets to show that it is alive.
	lockChallengeTTL = 500 * time.Millisecond
	// lockChallengeBatch is how many such waiters one write challenges.
	lockChallengeBatch = 100
)

// lockWaiter is one call of AcquireLock.
//
// Its queue entry expires unless it is renewed, so crashed waiters leave the queue whether or not anybody is watching.
// A waiter that was merely slow restores its entry in the same place.
type lockWaiter struct {
	lockState
	entry   Key // in the queue; zero until the waiter has a ticket
	renewAt time.Time
}

// step takes the lock, or else makes or waits for one change and returns neither a lock nor an error.
func (w *lockWaiter) step(ctx context.Context) (*Lock, error) {
	if w.entry.IsZero() {
		return w.arrive(ctx)
	}
	queue, err := w.scan(ctx, lockQueue, w.entry.Secondary+"\x00", Reverse(), Limit(2)) // this waiter, and the one ahead
	if err != nil {
		return nil, err
	}
	if len(queue) == 0 || queue[0].Key != w.entry {
		return nil, w.enqueue(ctx)
	}
	seen, err := w.read(ctx)
	if err != nil {
		return nil, err
	}
	if seen.first.Key == w.entry {
		return w.take(ctx, seen.holder, w.entry)
	}
	if !time.Now().Before(w.renewAt) {
		if err := w.enqueue(ctx); err != nil {
			return nil, err
		}
	}
	longest := min(lockProbe, time.Until(w.renewAt))
	switch {
	case isLongLived(seen.first):
		return nil, w.challenge(ctx, seen.first)
	case len(queue) > 1:
		awaitChange(ctx, w.store, queue[1], longest)
	case seen.lease.Exists():
		awaitChange(ctx, w.store, seen.lease, longest)
	}
	return nil, nil
}

// arrive takes the lock if nobody holds or wants it, and otherwise joins the end of the queue.
func (w *lockWaiter) arrive(ctx context.Context) (*Lock, error) {
	seen, err := w.read(ctx)
	if err != nil {
		return nil, err
	}
	if !seen.lease.Exists() && !seen.first.Exists() {
		if l, err := w.take(ctx, seen.holder, Key{}); !errors.Is(err, ErrVersionMismatch) {
			return l, err
		}
	}
	last, err := w.scan(ctx, lockQueue, "", Reverse(), Limit(1))
	if err != nil {
		return nil, err
	}
	ticket := uint64(base.VersionAt(time.Now())) // the clock only orders concurrent arrivals
	for _, item := range last {
		digits, _, _ := strings.Cut(strings.TrimPrefix(item.Key.Secondary, lockQueue), "/")
		previous, err := strconv.ParseUint(digits, 16, 63)
		if err != nil {
			return nil, refused("lock", item.Key, invalidf("this key does not belong to a lock; delete it"))
		}
		ticket = max(ticket, previous+1)
	}
	w.entry = w.key(fmt.Sprintf("%s%016x/%s", lockQueue, ticket, NewRequestID()))
	return nil, w.enqueue(ctx)
}

// enqueue writes or renews the waiter's entry.
func (w *lockWaiter) enqueue(ctx context.Context) error {
	sent := time.Now()
	_, err := w.store.Put(ctx, w.entry, nil, TTL(lockEntryTTL))
	if err == nil {
		w.renewAt = sent.Add(lockEntryRenewal)
	}
	return err
}

// yieldToWaiters returns the state of the lock once it is held or has no waiters, or after lockProbe.
func (s lockState) yieldToWaiters(ctx context.Context) (lockView, error) {
	deadline := time.Now().Add(lockProbe)
	for {
		seen, err := s.read(ctx)
		if err != nil || !seen.first.Exists() || !time.Now().Before(deadline) {
			return seen, err
		}
		if !isLongLived(seen.first) {
			awaitChange(ctx, s.store, seen.first, time.Until(deadline))
		} else if err := s.challenge(ctx, seen.first); err != nil {
			return seen, err
		}
	}
}

// isLongLived reports whether a queue entry would outlast its waiter for long. Those of release 0.2.0 last an hour.
func isLongLived(entry Item) bool {
	return entry.Exists() && (entry.ExpiresAt.IsZero() || entry.ExpiresAt.Sub(entry.Version.Time()) > 2*lockEntryTTL)
}

// challenge shortens the TTL of all long-lived entries, unless the first waiter promptly takes the free lock. A live waiter
// of release 0.2.0 rewrites an entry that is about to expire, or has expired. The others disappear even if this caller gives up.
func (s lockState) challenge(ctx context.Context, first Item) error {
	grace := leasePoll
	if deadline, ok := ctx.Deadline(); ok {
		grace = min(grace, time.Until(deadline)/2)
	}
	awaitChange(ctx, s.store, first, grace)
	seen, err := s.read(ctx)
	if err != nil || seen.first.Key != first.Key || !isLongLived(seen.first) {
		return err
	}
	for from := lockQueue; ; {
		page, err := s.scan(ctx, from, "", Limit(lockChallengeBatch))
		if err != nil || len(page) == 0 {
			return err
		}
		var ops []Op
		for _, entry := range page {
			if isLongLived(entry) {
				ops = append(ops, PutOp(entry.Key, nil, IfVersion(entry.Version), TTL(lockChallengeTTL)))
			}
		}
		if len(ops) > 0 {
			if _, err := s.store.MultiPut(ctx, ops, Independent()); err != nil {
				return err
			}
		}
		from = page[len(page)-1].Key.Secondary + "\x00"
	}
}
