package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/node"
)

const (
	// LockPrefix starts the primaries under which a [Lock] keeps its keys.
	LockPrefix = base.LockPrefix // "_lock/"
	// DefaultLockTTL is the default of [LockOptions].TTL.
	DefaultLockTTL = 10 * time.Second

	minLockTTL, maxLockTTL = 100 * time.Millisecond, 24 * time.Hour
	// lockHolderMargin is how long the holder key outlasts its lease: far longer than a prepared batch may take to commit.
	lockHolderMargin = 30 * time.Second
)

// The secondaries of a lock's primary, in key order. Processes of different releases share them.
//
// The lock is held while a lease exists. The token is the version of the write that created it.
// The holder key outlasts the lease: it tells the next holder which lease to write to, and that write waits for any
// cross-shard batch that has passed its Guard but is not yet committed. The queue only determines whose turn it is.
const (
	lockHolder = "holder" // the value is the ID of the latest lease
	lockLease  = "lease/" // followed by a random ID
	lockQueue  = "queue/" // followed by the waiter's position as 16 hexadecimal digits, a slash and a random ID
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
// Renewals can outlast the request that acquired the lock, so they do not get the values of its
// context, such as a tracing span. Only [InDrill] carries over. If the first renewal fails without
// them, as in a wrapper that reads credentials from the context, it and all later ones get them.
//
// A process can be paused for longer than any TTL. Add [Lock.Guard] to the batches that the
// lock protects, and pass [Lock.Token] to external systems.
//
// [Cache.Close] cannot know that the holder has stopped its work. It closes [Lock.Lost], and lets
// the lock expire a fifth of the TTL later. Call Release first to free it at once.
//
// The keys of a lock have the primary [LockPrefix] + name. A [Session] needs [MayRead] and
// [MayWrite] on that primary.
type Lock struct {
	lockState
	lease     Key
	token     Version
	releaseID RequestID // also the ID of the lease

	lost     <-chan struct{}
	stop     context.CancelFunc // closes lost and stops the renewals
	stopped  chan struct{}      // closed when the renewals have ended
	released atomic.Bool
}

// AcquireLock blocks until it holds the named lock or ctx is done. The context applies only
// to waiting. The caller must call [Lock.Release].
//
// Waiters are served in order of arrival, and a release wakes only the next one. A waiter that
// crashes leaves the queue within 7 seconds. AcquireLock keeps waiting while the cluster is
// unavailable. If it fails, the caller does not hold the lock.
func AcquireLock(ctx context.Context, s WatchStore, name string, o LockOptions) (*Lock, error) {
	state, err := newLockState(ctx, s, name, o)
	if err != nil {
		return nil, err
	}
	ctx, done := delayClose(ctx, s)
	defer done()
	w := lockWaiter{lockState: state}
	for failures := 0; ; {
		l, err := w.step(ctx)
		switch {
		case l != nil:
			return l, nil
		case isClosing(ctx):
			err = refused("lock", w.key(""), ErrClosed)
		case ctx.Err() != nil:
			err = refused("lock", w.key(""), base.ContextEndedError(ctx))
		case err == nil:
			failures = 0
			continue
		case w.mayRetry(err):
			backoff.Sleep(ctx, backoff.EqualJitter(backoff.Delay(leasePoll/10, lockProbe/2, failures)))
			failures++
			continue
		}
		if !w.entry.IsZero() {
			discard(ctx, s, w.entry)
		}
		return nil, err
	}
}

// TryLock is like [AcquireLock], but returns [ErrLocked] instead of waiting for another holder,
// and does not retry after an error. If the lock is free and has waiters, TryLock gives
// them up to two seconds to take it.
func TryLock(ctx context.Context, s WatchStore, name string, o LockOptions) (*Lock, error) {
	state, err := newLockState(ctx, s, name, o)
	if err != nil {
		return nil, err
	}
	seen, err := state.yieldToWaiters(ctx)
	if err != nil {
		return nil, err
	}
	if !seen.lease.Exists() {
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

// GuardTx is [Lock.Guard] for [Cache.Update]: the transaction succeeds only if the lock is still
// held at the commit, even if it writes nothing. Otherwise Update returns [ErrVersionMismatch],
// and so does GuardTx if the loss is already known. The request ID then stays unused, so the
// next holder can retry with it. Renewals do not make the transaction run again.
//
// A [Session] needs [MayRead] on the lock's primary. In a View, GuardTx returns [ErrInvalid].
func (l *Lock) GuardTx(tx *Tx) error {
	if tx == nil {
		return refused("guard", l.key(""), invalidf("the transaction is nil"))
	}
	held := base.Cond{Kind: base.CondPresent}
	var lost error
	select {
	case <-l.lost:
		held = base.Cond{Kind: base.CondVersion, Version: 1} // fails the commit even if the caller ignores the error
		lost = fmt.Errorf("%w: the lock is no longer held", ErrVersionMismatch)
	default:
	}
	return node.TxError(tx.Context(), "guard", l.key(""), cmp.Or(tx.tx.Require(l.lease, held), lost))
}

// Lost returns a channel that is closed when the holder must stop its work: renewal has failed,
// the cache was closed, or Release was called. If renewals go unanswered, it is closed a fifth
// of the TTL before the lock can expire.
func (l *Lock) Lost() <-chan struct{} { return l.lost }

// Release stops renewing the lock and frees it for the next waiter. It returns
// [ErrVersionMismatch] if the lock had already expired, and never affects a later holder. After
// any other error, call Release again or let the lock expire. Once Release has succeeded,
// further calls do nothing.
//
// Release keeps trying for two seconds after ctx has ended, so it can be deferred with the
// context of a request.
func (l *Lock) Release(ctx context.Context) error {
	if ctx == nil {
		return refused("unlock", l.key(""), errNilContext())
	}
	ctx, cancel := outlast(ctx)
	defer cancel()
	l.stop()
	select {
	case <-l.stopped:
	case <-ctx.Done():
	}
	if l.released.Load() {
		return nil
	}
	ops := []Op{DeleteOp(l.lease, IfPresent()), DeleteOp(l.key(lockHolder))}
	_, err := l.store.MultiPut(ctx, ops, WithRequestID(l.releaseID))
	switch {
	case err == nil:
		l.released.Store(true)
	case errors.Is(err, ErrVersionMismatch):
		return refused("unlock", l.key(""), fmt.Errorf("%w: the lock was lost before it was released", ErrVersionMismatch))
	}
	return err
}

// keep renews the lease, and shortens it if the cache is closed first.
func (l *Lock) keep(held context.Context, renewer *lockRenewer, sent time.Time) {
	defer close(l.stopped)
	l.renew(held, renewer, sent)
	if isClosing(held) {
		ctx, cancel := cleanupContext(held)
		defer cancel()
		_ = renewer.write(ctx, l.expireAfter(l.ttl/5)) // if this fails, the whole TTL applies
	}
}

// expireAfter returns a batch that sets the remaining time of the lock, and fails if it is no longer held.
func (l *Lock) expireAfter(ttl time.Duration) []Op {
	return []Op{
		PutOp(l.lease, nil, IfPresent(), TTL(ttl)),
		PutOp(l.key(lockHolder), []byte(l.releaseID.String()), IfPresent(), TTL(ttl+lockHolderMargin)),
	}
}

// renew extends the lease until ctx ends or the lock is lost. sent is when the write that took the lock was sent.
func (l *Lock) renew(ctx context.Context, renewer *lockRenewer, sent time.Time) {
	defer l.stop()
	// The remaining time counts from when the write was sent, because its response may be delayed. A fifth of the TTL allows for clock skew.
	left := func() time.Duration { return l.ttl - l.ttl/5 - time.Since(sent) }
	deadline := time.AfterFunc(left(), l.stop) // fires even if a write hangs
	defer deadline.Stop()
	ops := l.expireAfter(l.ttl)
	for wait := l.ttl/3 - time.Since(sent); ; {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		case <-doneOf(l.store):
			return
		}
		began := time.Now()
		err := renewer.write(ctx, ops)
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

// lockView is a snapshot of a lock's keys. first is the queue entry of the first waiter, and is set only if there is no lease.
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
	id := base.GenerateRequestID()
	l := &Lock{lockState: s, lease: s.key(lockLease + id.String()), releaseID: id, stopped: make(chan struct{})}
	ops := []Op{
		PutOp(s.key(lockHolder), []byte(id.String()), IfVersion(holder.Version), TTL(s.ttl+lockHolderMargin)),
		PutOp(l.lease, nil, TTL(s.ttl)),
	}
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
		discard(ctx, s.store, l.lease)
	}
	if err != nil {
		return nil, err
	}
	open, done := delayClose(node.Detach(ctx), s.store)
	held, stop := context.WithCancel(open)
	l.token, l.lost, l.stop = results[0].Version, held.Done(), stop
	go func() {
		defer done()
		l.keep(held, newLockRenewer(ctx, s.store), sent)
	}()
	return l, nil
}

const (
	// lockProbe is the longest time between two reads by a waiter.
	lockProbe = 2 * time.Second
	// A queue entry expires after lockEntryTTL, and its waiter rewrites it after lockEntryRenewal.
	lockEntryTTL, lockEntryRenewal = 7 * time.Second, 4 * time.Second
)

// lockWaiter is one call of AcquireLock.
//
// Its queue entry expires unless it is renewed, so crashed waiters leave the queue whether or not anybody is watching.
// A waiter that was merely slow restores its entry in the same place.
type lockWaiter struct {
	lockState
	entry   Key // the waiter's key in the queue; zero until it has joined
	renewAt time.Time
}

// step makes one attempt to take the lock. If it returns neither a lock nor an error, it has updated the queue or waited for a change,
// and the caller should call it again.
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
		awaitChange(ctx, s.store, seen.first, time.Until(deadline))
	}
}

// lockRenewer sends the writes that renew a lock, normally without the context values of the request that acquired the lock. Another
// implementation of Store may need those values, for credentials or a tenant, so it gets them if its first renewal fails without them.
type lockRenewer struct {
	store   Store
	request context.Context // the acquiring context, used only for its values; nil once they are known to be unnecessary
	needed  bool            // a renewal has failed without the values and succeeded with them
}

func newLockRenewer(request context.Context, s Store) *lockRenewer {
	if nodeOf(s) != nil {
		return &lockRenewer{store: s}
	}
	return &lockRenewer{store: s, request: context.WithoutCancel(request)}
}

func (r *lockRenewer) write(ctx context.Context, ops []Op) error {
	switch {
	case r.request == nil:
		_, err := r.store.MultiPut(ctx, ops)
		return err
	case !r.needed && r.tryDetached(ctx, ops) == nil:
		r.request = nil
		return nil
	}
	_, err := r.store.MultiPut(withValues{ctx, r.request}, ops)
	r.needed = r.needed || err == nil
	return err
}

// tryDetached tries a renewal without the request's context values. It converts a panic to an error, because a store may type-assert
// a value that is missing.
func (r *lockRenewer) tryDetached(ctx context.Context, ops []Op) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic without the values of the context: %v", cause)
		}
	}()
	_, err = r.store.MultiPut(ctx, ops)
	return err
}

// withValues is a context that also has the values of another one.
type withValues struct {
	context.Context
	values context.Context
}

// Value implements context.Context.
func (c withValues) Value(key any) any {
	if value := c.Context.Value(key); value != nil {
		return value
	}
	return c.values.Value(key)
}
