package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// WatchStore is a [Store] that can be watched. [*Cache] and [*Session] implement it.
type WatchStore interface {
	Store
	Watcher
}

var (
	_ WatchStore = (*Cache)(nil)
	_ WatchStore = (*Session)(nil)
)

const (
	// LoaderPrefix starts the primaries under which a [Loader] keeps its leases.
	LoaderPrefix = base.LoaderPrefix // "_loader/"
	// DefaultLoadTimeout is the default of [LoaderOptions].Timeout.
	DefaultLoadTimeout = 10 * time.Second

	// leaseMargin is how long a lease outlasts the load timeout, and so the time allowed for storing the result.
	leaseMargin = 5 * time.Second
)

// LoaderOptions configure a [Loader]. No duration may be negative.
type LoaderOptions struct {
	// TTL is how long a loaded value is kept. Zero keeps it until it is invalidated.
	TTL time.Duration
	// NegativeTTL is how long an [ErrNotFound] from the source is remembered. Zero
	// asks the source again on the next Get.
	NegativeTTL time.Duration
	// Timeout bounds one load: [DefaultLoadTimeout] by default, a day at most. If the loading
	// process crashes, another one takes over after Timeout plus 5 seconds.
	Timeout time.Duration
	// BypassAfter, if set, limits how long Get waits for each response of the cache. If the cache
	// is slower, unavailable or overloaded, Get calls the source and returns its result uncached.
	// Each process then loads for itself, and the permissions of a [Session] are not checked.
	// Zero returns the cache's error instead, which protects the source.
	BypassAfter time.Duration
}

// LoaderStats counts the work of one [Loader] since it was created.
type LoaderStats struct {
	// Loads is the number of calls of the source.
	Loads int64
	// Uncached is how many of their results the cache failed to store, or was bypassed for.
	Uncached int64
	// LastCacheError is the cause of the latest uncached result.
	LastCacheError error
}

// Loader is a read-through cache in front of a slow source, such as a database or
// another service. On a miss, one caller in the whole cluster loads the value and
// the others wait for it. Create one Loader per source and share it: it is safe for
// concurrent use and needs no closing.
//
// Callers in one process share a load. Processes coordinate through a lease, stored
// under the primary [LoaderPrefix] + key.Primary and the key's own secondary. (If that
// primary would be too long, its end is replaced by a hash.) A remembered
// [ErrNotFound] is stored there too, so neither appears in scans of the key's primary.
// A [Session] needs [MayRead] and [MayWrite] on the keys, which also covers their leases.
//
// A Put or a [Loader.Invalidate] on any node during a load wins: the loaded value is not
// stored. A running load cannot see a plain Delete, nor a Put whose value is already
// gone again. After changing the source, call Invalidate.
//
// A Put ends a remembered ErrNotFound, which does not return when the value expires or is deleted.
// It can also be forgotten early, such as when a node restarts.
type Loader struct {
	store   WatchStore
	load    func(context.Context, Key) ([]byte, error)
	opts    LoaderOptions
	invalid error // set if the arguments of NewLoader were invalid

	mu      sync.Mutex // protects stats, flights and their counters; no other lock is taken while it is held
	flights map[Key]*flight
	stats   LoaderStats
}

// LoaderPanicError is returned by [Loader.Get] if the load function panicked.
type LoaderPanicError struct {
	Value any    // the argument of panic, or nil after runtime.Goexit
	Stack []byte // the stack trace of the load function
}

// Error describes the panic, without the stack.
func (e *LoaderPanicError) Error() string {
	return fmt.Sprintf("the load function panicked: %v", e.Value)
}

// NewLoader returns a Loader that caches the results of load in s. Invalid arguments
// make its methods return [ErrInvalid].
//
// load runs on its own goroutine. Its context carries the values of the first caller's
// context and ends after o.Timeout or when the [Cache] is closed, but not when callers
// give up. It reports a missing key with an error that wraps [ErrNotFound].
func NewLoader(s WatchStore, load func(context.Context, Key) ([]byte, error), o LoaderOptions) *Loader {
	l := &Loader{store: s, load: load, opts: o, flights: make(map[Key]*flight)}
	l.opts.Timeout = min(cmp.Or(o.Timeout, DefaultLoadTimeout), 24*time.Hour) // the lease needs a finite TTL
	switch {
	case s == nil || load == nil:
		l.invalid = invalidf("NewLoader needs a store and a load function")
	case o.TTL < 0 || o.NegativeTTL < 0 || o.Timeout < 0 || o.BypassAfter < 0:
		l.invalid = invalidf("LoaderOptions %+v: a duration cannot be negative", o)
	}
	return l
}

// Stats returns the Loader's counters. A rising Uncached means that the cache is not protecting the source.
func (l *Loader) Stats() LoaderStats {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stats
}

// Get returns the value at key, loading and storing it if the cache has none. The
// value belongs to the caller. A hit costs one [Cache.Get].
//
// An error of the source is returned unchanged to every caller in this process that is
// waiting for the key, and a panic as a [*LoaderPanicError]. Neither is cached, and a
// waiter in another process then loads the key itself. A load that exceeds the timeout
// returns [ErrUnavailable]. A value that cannot be stored, for example because it is too large
// or the disk is full, is returned uncached and counted in [Loader.Stats].
//
// When ctx ends, Get returns. The load continues for the other callers and the cache.
func (l *Loader) Get(ctx context.Context, key Key) ([]byte, error) {
	if err := l.check(ctx, "load", key); err != nil {
		return nil, err
	}
	for retried := false; ; {
		item, err := l.read(ctx, key)
		switch {
		case err == nil:
			return item.Value, nil
		case errors.Is(err, ErrNotFound):
			err = nil
		case ctx.Err() != nil || !l.mayBypass(err):
			return nil, err
		}
		f, ticket := l.join(ctx, key, err)
		select {
		case <-f.done:
		case <-ctx.Done():
			l.leave(f)
			return nil, refused("load", key, base.ContextEndedError(ctx))
		}
		switch {
		case f.err == errAbandoned: // earlier callers abandoned the flight just as this caller joined, so try again
		case ticket <= f.validFor || retried: // a second flight is always current, because it started after this call did
			return slices.Clone(f.value), f.err
		default:
			retried = true
		}
	}
}

// Invalidate removes the value at key and a remembered [ErrNotFound], and keeps any
// load that is running, on any node, from storing its result. A Get that starts after
// Invalidate has returned never receives the result of such a load.
func (l *Loader) Invalidate(ctx context.Context, key Key) error {
	if err := l.check(ctx, "invalidate", key); err != nil {
		return err
	}
	if _, err := l.store.MultiPut(ctx, []Op{DeleteOp(key), DeleteOp(base.LeaseKey(key))}); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.flights, key) // later callers need not wait for a result that they cannot use
	return nil
}

func (l *Loader) check(ctx context.Context, op string, key Key) error {
	err := cmp.Or(l.invalid, key.Validate())
	if ctx == nil {
		err = errNilContext()
	}
	if err != nil {
		return refused(op, key, err)
	}
	return nil
}

// bounded returns the context for one call of the cache, limited by BypassAfter if that is set.
func (l *Loader) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if l.opts.BypassAfter == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, l.opts.BypassAfter)
}

func (l *Loader) read(ctx context.Context, key Key) (Item, error) {
	ctx, cancel := l.bounded(ctx)
	defer cancel()
	return l.store.Get(ctx, key)
}

// takeLease creates the lease for loading key, if neither the key nor a lease exists. It is not interrupted when ctx ends, because
// the outcome would be unknown, and the lease might be left in place.
func (l *Loader) takeLease(ctx context.Context, key Key) ([]Result, error) {
	ctx, cancel := l.bounded(context.WithoutCancel(ctx))
	defer cancel()
	lease := PutOp(base.LeaseKey(key), []byte(base.LeaseLoading), IfAbsent(), TTL(l.opts.Timeout+leaseMargin))
	return l.store.MultiPut(ctx, []Op{CheckOp(key, 0), lease})
}

// mayBypass reports whether an error of the cache permits a load without a lease.
func (l *Loader) mayBypass(err error) bool {
	if errors.Is(err, ErrNoSpace) || errors.Is(err, ErrQuota) {
		return true
	}
	return l.opts.BypassAfter > 0 && (Retryable(err) || errors.Is(err, ErrIndeterminate) || errors.Is(err, context.DeadlineExceeded))
}

// flight is one load in progress, which resolves a miss for all callers in this process. Its goroutine exits when the load ends, or,
// while another process holds the lease, when the last caller has left.
type flight struct {
	joined, waiting int                // the callers that have ever joined, and those still waiting; protected by Loader.mu
	abandon         context.CancelFunc // stops waiting for another process

	done  chan struct{} // closed when the fields below are final
	value []byte
	err   error
	// validFor is how many callers had joined when the result was last known to be current. A caller that joined later may have
	// started after an Invalidate that makes the result stale, so it tries again.
	validFor int
}

// errAbandoned ends a flight that all its callers had left. It never reaches a caller.
var errAbandoned = errors.New("load abandoned")

// join adds the caller to the flight for key, starting one if needed. ticket is its position among the callers, from 1.
// If cacheErr is set, a new flight bypasses the cache.
func (l *Loader) join(ctx context.Context, key Key, cacheErr error) (f *flight, ticket int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f = l.flights[key]; f == nil {
		wanted, abandon := context.WithCancel(context.WithoutCancel(ctx))
		f = &flight{abandon: abandon, done: make(chan struct{})}
		l.flights[key] = f
		go l.fly(wanted, key, f, cacheErr)
	}
	f.joined++
	f.waiting++
	return f, f.joined
}

func (l *Loader) leave(f *flight) {
	l.mu.Lock()
	f.waiting--
	last := f.waiting == 0
	l.mu.Unlock()
	if last {
		f.abandon()
	}
}

// callers returns how many callers have joined the flight so far.
func (l *Loader) callers(f *flight) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return f.joined
}

// fly runs a flight to completion. The context wanted ends when no caller is waiting any more.
func (l *Loader) fly(wanted context.Context, key Key, f *flight, cacheErr error) {
	defer close(f.done)
	defer f.abandon()
	open, done := delayClose(context.WithoutCancel(wanted), l.store)
	defer done()
	defer context.AfterFunc(open, f.abandon)()
	switch {
	case isClosing(open):
		f.err = refused("load", key, ErrClosed)
	case cacheErr != nil:
		f.value, f.err = l.bypass(open, key, f, cacheErr)
	default:
		f.value, f.err = l.resolve(open, wanted, key, f)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.flights[key] == f {
		delete(l.flights, key)
	}
	if f.err != nil && !errors.Is(f.err, ErrNotFound) { // a failure cannot be stale
		f.validFor = f.joined
	}
}

// resolve returns the value that another process has stored, or takes the lease and loads it.
// ctx ends when the cache closes.
func (l *Loader) resolve(ctx, wanted context.Context, key Key, f *flight) ([]byte, error) {
	lease := base.LeaseKey(key)
	for wanted.Err() == nil {
		f.validFor = l.callers(f)
		timely, cancel := l.bounded(wanted)
		items, err := l.store.MultiGet(timely, []Key{key, lease}) // the node omits a not-found marker that a later value has outdated
		cancel()
		switch {
		case err != nil && wanted.Err() != nil:
			return nil, errAbandoned
		case err != nil:
			return l.bypass(ctx, key, f, err)
		case items[0].Exists():
			return items[0].Value, nil
		case string(items[1].Value) == base.LeaseNotFound:
			return nil, refused("load", key, ErrNotFound)
		case items[1].Exists():
			awaitChange(wanted, l.store, items[1], l.opts.Timeout+leaseMargin)
			continue
		}
		results, err := l.takeLease(ctx, key)
		if err == nil {
			return l.loadAndStore(ctx, key, results[1].Version, f)
		}
		if !errors.Is(err, ErrVersionMismatch) {
			return l.bypass(ctx, key, f, err)
		}
	}
	return nil, errAbandoned
}

// bypass calls the source without a lease if cacheErr permits that, and otherwise returns cacheErr.
func (l *Loader) bypass(ctx context.Context, key Key, f *flight, cacheErr error) ([]byte, error) {
	if !l.mayBypass(cacheErr) {
		return nil, cacheErr
	}
	f.validFor = l.callers(f)
	value, err := l.callSource(ctx, key)
	if err == nil || errors.Is(err, ErrNotFound) {
		l.countUncached(cacheErr)
	}
	return value, err
}

func (l *Loader) countUncached(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stats.Uncached++
	l.stats.LastCacheError = cause
}

// loadAndStore calls the source under the lease with the given version, and ends that lease.
func (l *Loader) loadAndStore(ctx context.Context, key Key, token Version, f *flight) ([]byte, error) {
	beforeLoad := l.callers(f)
	value, loadErr := l.callSource(ctx, key)

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaseMargin)
	defer cancel()
	lease := base.LeaseKey(key)
	ops := []Op{CheckOp(key, 0), DeleteOp(lease, IfVersion(token))}
	switch {
	case loadErr == nil && l.opts.TTL > 0:
		ops[0] = PutOp(key, value, IfAbsent(), TTL(l.opts.TTL))
	case loadErr == nil:
		ops[0] = PutOp(key, value, IfAbsent())
	case !errors.Is(loadErr, ErrNotFound):
		discard(ctx, l.store, lease, IfVersion(token))
		return nil, loadErr
	case l.opts.NegativeTTL > 0:
		ops[1] = PutOp(lease, []byte(base.LeaseNotFound), IfVersion(token), TTL(l.opts.NegativeTTL))
	}
	f.validFor = l.callers(f)
	timely, stop := l.bounded(ctx)
	defer stop()
	_, err := l.store.MultiPut(timely, ops)
	if err == nil {
		return value, loadErr
	}
	if !discard(ctx, l.store, lease, IfVersion(token)) { // an Invalidate may have won
		f.validFor = beforeLoad
	}
	switch {
	case errors.Is(err, ErrPermission), errors.Is(err, ErrUnauthenticated), errors.Is(err, ErrSchemaMismatch):
		return nil, err
	case errors.Is(err, ErrVersionMismatch): // a Put or an Invalidate has won, or the lease has expired
		f.validFor = beforeLoad
	default:
		l.countUncached(err)
	}
	beforeRead := l.callers(f)
	if item, err := l.read(ctx, key); err == nil {
		f.validFor = beforeRead
		return item.Value, nil
	}
	return value, loadErr
}

// callSource runs the load function. It returns at the timeout even if the function ignores its context.
func (l *Loader) callSource(ctx context.Context, key Key) ([]byte, error) {
	l.mu.Lock()
	l.stats.Loads++
	l.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, l.opts.Timeout)
	defer cancel()
	type result struct {
		value []byte
		err   error
	}
	loaded := make(chan result, 1)
	go func() {
		returned := false
		defer func() {
			if !returned {
				loaded <- result{err: &LoaderPanicError{Value: recover(), Stack: debug.Stack()}}
			}
		}()
		value, err := l.load(ctx, key)
		returned = true
		loaded <- result{value, err}
	}()
	select {
	case r := <-loaded:
		if r.err == nil {
			return r.value, nil
		}
		if ctx.Err() == nil {
			return nil, r.err
		}
	case <-ctx.Done():
	case <-doneOf(l.store):
		return nil, refused("load", key, ErrClosed)
	}
	if isClosing(ctx) {
		return nil, refused("load", key, ErrClosed)
	}
	return nil, refused("load", key, fmt.Errorf("%w: the source did not respond within LoaderOptions.Timeout (%v): %w", ErrUnavailable, l.opts.Timeout, ctx.Err()))
}
