package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// LockPrefix starts the primaries under which a [Lock] keeps its keys.
	LockPrefix = "_lock/"
	// DefaultLockTTL is the default of [LockOptions].TTL.
	DefaultLockTTL = 10 * time.Second

	minLockTTL, maxLockTTL = 100 * time.Millisecond, 24 * time.Hour
	// lockProbe is how often a waiter checks, by reading, whether the waiters ahead of it have stalled.
	lockProbe = 2 * time.Second
	// lockEntryTTL removes the queue entry of a crashed waiter if no later waiter does.
	lockEntryTTL = time.Hour
	// lockCleanup bounds a write that removes what a failed call has left behind.
	lockCleanup = 2 * time.Second
	// lockPurgeBatch is how many entries of crashed waiters one write removes.
	lockPurgeBatch = 100
)

// The secondaries of a lock's primary, in key order. Processes of different releases share them.
//
// The lock is held while a lease exists. Only the lease is renewed, so the version of the holder key can serve as the token.
// The holder key does not expire: it tells the next holder which lease to write to, and that write waits for any
// cross-shard batch that has passed its Guard but is not yet committed. The queue only determines whose turn it is.
const (
	lockHolder = "holder" // the value is the ID of the latest lease
	lockLease  = "lease/" // followed by a random ID
	lockQueue  = "queue/" // followed by a ticket of 16 hexadecimal digits, a slash and a random ID
)

// ErrLocked means that [TryLock] found the lock held. It also matches [ErrConflict].
var ErrLocked = fmt.Errorf("%w: the lock is held", ErrConflict)

// LockOptions configure [AcquireLock] and [TryLock].
type LockOptions struct {
	// TTL is how long the lock outlives a holder that has crashed or is partitioned. It ranges
	// from 100 ms to 24 hours; the default is [DefaultLockTTL]. The lock is lost if writes fail
	// for about half of the TTL, so a short one does not survive a Raft election.
	TTL time.Duration
}

// Lock is a held distributed lock, which also serves for leader election. It renews itself
// every third of its TTL until [Lock.Release] is called or the cache is closed. It is safe for
// concurrent use, and is not reentrant.
//
// A process can be paused for longer than any TTL. Add [Lock.Guard] to the batches that the
// lock protects, and pass [Lock.Token] to external systems.
//
// The keys of a lock have the primary [LockPrefix] + name. A [Session] needs [MayRead] and
// [MayWrite] on that primary.
type Lock struct {
	lockState
	lease     Key
	token     Version
	releaseID RequestID

	lost     <-chan struct{}
	stop     context.CancelFunc // closes lost and stops the renewals
	stopped  chan struct{}      // closed when the renewals have ended
	released atomic.Bool
}

// AcquireLock blocks until it holds the named lock or ctx is done. The context applies only
// to waiting. The caller must call [Lock.Release].
//
// Waiters are served in order of arrival, and a release wakes only the next one. Waiters that
// have crashed delay the others by up to 8 seconds in total. AcquireLock keeps waiting while
// the cluster is unavailable. If it fails, the caller does not hold the lock.
func AcquireLock(ctx context.Context, s WatchStore, name string, o LockOptions) (*Lock, error) {
	state, err := newLockState(ctx, s, name, o)
	if err != nil {
		return nil, err
	}
	w := lockWaiter{lockState: state}
	for failures := 0; ; {
		l, err := w.step(ctx)
		switch {
		case l != nil:
			return l, nil
		case ctx.Err() != nil:
			err = refused("lock", w.key(""), base.GivenUp(ctx))
		case err == nil:
			failures = 0
			continue
		case w.mayRetry(err):
			pause(ctx, backoff.EqualJitter(backoff.Delay(leasePoll/10, lockProbe/2, failures)))
			failures++
			continue
		}
		if !w.entry.IsZero() {
			w.discard(ctx, w.entry)
		}
		return nil, err
	}
}

// TryLock is like [AcquireLock], but returns [ErrLocked] instead of waiting for another holder,
// and does not retry after an error. If the lock is free and has waiters, TryLock gives the
// first one two seconds to take it.
func TryLock(ctx context.Context, s WatchStore, name string, o LockOptions) (*Lock, error) {
	state, err := newLockState(ctx, s, name, o)
	if err != nil {
		return nil, err
	}
	seen, err := state.read(ctx)
	first := seen.first
	if err == nil && first.Exists() {
		awaitChange(ctx, s, first, lockProbe)
		seen, err = state.read(ctx)
	}
	if err != nil {
		return nil, err
	}
	if !seen.lease.Exists() && (!seen.first.Exists() || seen.first.Key == first.Key) {
		l, err := state.take(ctx, seen.holder, seen.first.Key)
		if !errors.Is(err, ErrVersionMismatch) {
			return l, err
		}
	}
	return nil, refused("lock", state.key(""), ErrLocked)
}

// Token returns the fencing token. It is constant while the lock is held, and higher for each
// later holder. An external system should reject a token lower than the highest it has seen.
func (l *Lock) Token() Version { return l.token }

// Guard returns an operation that makes a [Cache.MultiPut] fail with [ErrVersionMismatch] once
// the lock has expired or been released. It stays valid across renewals. It protects nothing
// in a batch with [Independent].
func (l *Lock) Guard() Op {
	select {
	case <-l.lost:
		return CheckOp(l.lease, 1) // a version that no key has
	default:
		return CheckOp(l.lease, AnyVersion)
	}
}

// Lost returns a channel that is closed when the holder must stop its work: renewal has failed,
// the cache was closed, or Release was called. If renewals go unanswered, it is closed a fifth
// of the TTL before the lock can expire.
func (l *Lock) Lost() <-chan struct{} { return l.lost }

// Release stops renewing the lock and frees it for the next waiter. It returns
// [ErrVersionMismatch] if the lock had already expired, and never affects a later holder. After
// any other error, call Release again or let the lock expire. Once Release has succeeded,
// further calls do nothing.
func (l *Lock) Release(ctx context.Context) error {
	if ctx == nil {
		return refused("unlock", l.key(""), errNilContext())
	}
	l.stop()
	select {
	case <-l.stopped:
	case <-ctx.Done():
	}
	if l.released.Load() {
		return nil
	}
	ops := []Op{DeleteOp(l.lease, IfPresent()), DeleteOp(l.key(lockHolder), IfVersion(l.token))}
	_, err := l.store.MultiPut(ctx, ops, WithRequestID(l.releaseID))
	switch {
	case err == nil:
		l.released.Store(true)
	case errors.Is(err, ErrVersionMismatch):
		return refused("unlock", l.key(""), fmt.Errorf("%w: the lock was lost before it was released", ErrVersionMismatch))
	}
	return err
}

// renew extends the lease until ctx ends or the lock is lost. sent is when the write that took the lock was sent.
func (l *Lock) renew(ctx context.Context, sent time.Time) {
	defer close(l.stopped)
	defer l.stop()
	// Measured from before a write, because its response may be delayed. The margin allows for clock skew.
	left := func() time.Duration { return l.ttl - l.ttl/5 - time.Since(sent) }
	deadline := time.AfterFunc(left(), l.stop) // fires even if a write hangs
	defer deadline.Stop()
	ops := []Op{PutOp(l.lease, nil, IfPresent(), TTL(l.ttl)), CheckOp(l.key(lockHolder), l.token)}
	for wait := l.ttl/3 - time.Since(sent); ; {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		case <-doneOf(l.store):
			return
		}
		began := time.Now()
		_, err := l.store.MultiPut(ctx, ops)
		switch {
		case err == nil:
			sent = began
			deadline.Reset(left())
			wait = l.ttl/3 - time.Since(sent)
		case errors.Is(err, ErrVersionMismatch) || !l.mayRetry(err):
			return
		default:
			wait = backoff.EqualJitter(l.ttl / 20)
		}
	}
}

// lockState accesses the stored state of one lock.
type lockState struct {
	store   WatchStore
	primary string
	ttl     time.Duration
}

func newLockState(ctx context.Context, store WatchStore, name string, o LockOptions) (lockState, error) {
	s := lockState{store: store, primary: LockPrefix + name, ttl: cmp.Or(o.TTL, DefaultLockTTL)}
	err := s.key("").Validate()
	switch {
	case ctx == nil:
		err = errNilContext()
	case store == nil || name == "":
		err = invalidf("a lock needs a store and a name")
	case s.ttl < minLockTTL || s.ttl > maxLockTTL:
		err = invalidf("LockOptions.TTL is %v; it must be between %v and %v", o.TTL, minLockTTL, maxLockTTL)
	}
	if err != nil {
		return s, refused("lock", Key{}, err)
	}
	return s, nil
}

func (s lockState) key(secondary string) Key { return K(s.primary, secondary) }

// mayRetry reports whether a step that failed with err may succeed later.
func (s lockState) mayRetry(err error) bool {
	select {
	case <-doneOf(s.store):
		return false
	default:
		return Retryable(err) || errors.Is(err, ErrIndeterminate) || errors.Is(err, ErrVersionMismatch)
	}
}

// lockView is a snapshot of a lock. first, the entry of the first waiter, is set only if there is no lease.
type lockView struct{ holder, lease, first Item }

func (s lockState) read(ctx context.Context) (v lockView, _ error) {
	items, err := s.scan(ctx, lockHolder, "", Limit(2))
	for _, item := range items {
		switch {
		case item.Key.Secondary == lockHolder:
			v.holder = item
		case strings.HasPrefix(item.Key.Secondary, lockQueue):
			v.first = item
			return v, nil
		default:
			v.lease = item
			return v, nil
		}
	}
	return v, err
}

// scan returns the items with secondaries in [from, to).
func (s lockState) scan(ctx context.Context, from, to string, opts ...ReadOption) (items []Item, _ error) {
	for item, err := range s.store.RangeScan(ctx, Primary(s.primary).Between(from, to), opts...) {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// take acquires a lock that was seen free with the given holder key, and removes a queue entry unless that is zero.
// It returns ErrVersionMismatch if another process was faster.
func (s lockState) take(ctx context.Context, holder Item, entry Key) (*Lock, error) {
	id := NewRequestID()
	l := &Lock{lockState: s, lease: s.key(lockLease + id.String()), releaseID: id, stopped: make(chan struct{})}
	ops := []Op{PutOp(s.key(lockHolder), []byte(id.String()), IfVersion(holder.Version)), PutOp(l.lease, nil, TTL(s.ttl))}
	if holder.Exists() {
		ops = append(ops, DeleteOp(s.key(lockLease+string(holder.Value)), IfAbsent()))
	}
	if !entry.IsZero() {
		ops = append(ops, DeleteOp(entry))
	}
	sent := time.Now()
	timely, cancel := context.WithTimeout(ctx, s.ttl/2) // a later response would leave too little time to renew
	defer cancel()
	results, err := s.store.MultiPut(timely, ops)
	if errors.Is(err, ErrIndeterminate) {
		s.discard(ctx, l.lease)
	}
	if err != nil {
		return nil, err
	}
	held, stop := context.WithCancel(context.WithoutCancel(ctx))
	l.token, l.lost, l.stop = results[0].Version, held.Done(), stop
	go l.renew(held, sent)
	return l, nil
}

// discard removes a key even if ctx has ended. If that fails, the key is treated like that of a crashed process.
func (s lockState) discard(ctx context.Context, key Key) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lockCleanup)
	defer cancel()
	_, _ = s.store.Delete(ctx, key)
}

// lockWaiter is one call of AcquireLock.
//
// Waiters do not renew their entries while the queue moves, so the cost of an acquisition does not depend on how long it waits.
// Only when the first waiter leaves the lock free do the others rewrite their entries, and then remove those that were not
// rewritten. A waiter that was merely slow restores its entry in the same place.
type lockWaiter struct {
	lockState
	entry Key // in the queue; zero until the waiter has a ticket

	stalled      Key // the first entry, when the lock was last seen free
	stalledSince time.Time
	rewritten    Version // of the first rewrite of entry during this stall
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
	if len(queue) == 0 || queue[0].Key != w.entry || time.Until(queue[0].ExpiresAt) < lockEntryTTL/2 {
		if _, err := w.enqueue(ctx); err != nil || len(queue) == 0 || queue[0].Key != w.entry {
			return nil, err
		}
	}
	seen, err := w.read(ctx)
	switch {
	case err != nil:
		return nil, err
	case seen.first.Key == w.entry:
		return w.take(ctx, seen.holder, w.entry)
	case len(queue) > 1:
		if err := w.checkStall(ctx, seen.first.Key); err != nil {
			return nil, err
		}
		awaitChange(ctx, w.store, queue[1], lockProbe)
	case seen.lease.Exists():
		awaitChange(ctx, w.store, seen.lease, lockProbe)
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
	_, err = w.enqueue(ctx)
	return nil, err
}

func (w *lockWaiter) enqueue(ctx context.Context) (Version, error) {
	return w.store.Put(ctx, w.entry, nil, TTL(lockEntryTTL))
}

// checkStall handles crashed waiters. first is the first entry if the lock is free, and zero if it is held.
func (w *lockWaiter) checkStall(ctx context.Context, first Key) error {
	if first.IsZero() || first != w.stalled {
		w.stalled, w.stalledSince, w.rewritten = first, time.Now(), 0
	}
	if time.Since(w.stalledSince) < lockProbe {
		return nil
	}
	version, err := w.enqueue(ctx)
	if err != nil {
		return err
	}
	// Every live waiter notices the stall within one probe, and rewrites its entry at each later one.
	if w.rewritten = cmp.Or(w.rewritten, version); time.Since(w.stalledSince) < 3*lockProbe {
		return nil
	}
	ahead, err := w.scan(ctx, lockQueue, w.entry.Secondary)
	if err != nil {
		return err
	}
	var ops []Op
	for _, item := range ahead {
		if item.Version < w.rewritten {
			ops = append(ops, DeleteOp(item.Key, IfVersion(item.Version)))
		}
	}
	for batch := range slices.Chunk(ops, lockPurgeBatch) {
		if _, err := w.store.MultiPut(ctx, batch, Independent()); err != nil {
			return err
		}
	}
	return nil
}
