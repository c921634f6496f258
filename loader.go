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
	// leasePoll is how often a waiter reads the lease if it cannot watch it.
	leasePoll = 100 * time.Millisecond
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
// A [Session] needs [MayRead] and [MayWrite] on both the keys and their leases, for
// example on PrimaryPrefix("rates/") and PrimaryPrefix(LoaderPrefix + "rates/").
//
// A Put or a [Loader.Invalidate] on any node during a load wins: the loaded value is not
// stored. A running load cannot see a plain Delete, nor a Put whose value is already
// gone again. After changing the source, call Invalidate.
type Loader struct {
	store   WatchStore
	load    func(context.Context, Key) ([]byte, error)
	opts    LoaderOptions
	invalid error // of the arguments of NewLoader

	mu      sync.Mutex // protects flights and their counters; a leaf
	flights map[Key]*flight
}

// LoaderPanicError is returned by [Loader.Get] if the load function panicked.
type LoaderPanicError struct {
	Value any    // the argument of panic, or nil after runtime.Goexit
	Stack []byte // of the load function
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
	case o.TTL < 0 || o.NegativeTTL < 0 || o.Timeout < 0:
		l.invalid = invalidf("LoaderOptions %+v: a duration cannot be negative", o)
	}
	return l
}

// Get returns the value at key, loading and storing it if the cache has none. The
// value belongs to the caller. A hit costs one [Cache.Get].
//
// An error of the source is returned unchanged to every caller in this process that is
// waiting for the key, and a panic as a [*LoaderPanicError]. Neither is cached, and a
// waiter in another process then loads the key itself. A load that exceeds the timeout
// returns [ErrUnavailable]. If the loaded value cannot be stored, Get returns that error.
//
// When ctx ends, Get returns. The load continues for the other callers and the cache.
func (l *Loader) Get(ctx context.Context, key Key) ([]byte, error) {
	if err := l.check(ctx, "load", key); err != nil {
		return nil, err
	}
	for retried := false; ; {
		item, err := l.store.Get(ctx, key)
		if !errors.Is(err, ErrNotFound) {
			return item.Value, err
		}
		f, ticket := l.join(ctx, key)
		select {
		case <-f.done:
		case <-ctx.Done():
			l.leave(f)
			return nil, refused("load", key, base.GivenUp(ctx))
		}
		switch {
		case f.err == errAbandoned: // by earlier callers, just as this one joined
		case ticket <= f.validFor || retried: // any second flight started after this call did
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

// flight resolves one miss for all callers in this process. Its goroutine ends when the
// load does, or, while another process holds the lease, when the last caller has left.
type flight struct {
	joined, waiting int                // callers; protected by Loader.mu
	abandon         context.CancelFunc // stops waiting for another process

	done  chan struct{} // closed when the fields below are final
	value []byte
	err   error
	// validFor is how many callers had joined when the result was last known to be current.
	// A later one may have seen an Invalidate that the result predates.
	validFor int
}

// errAbandoned ends a flight that all its callers had left. It never reaches a caller.
var errAbandoned = errors.New("load abandoned")

// join adds the caller to the flight for key, starting one if needed. ticket is its position among the callers, from 1.
func (l *Loader) join(ctx context.Context, key Key) (f *flight, ticket int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f = l.flights[key]; f == nil {
		wanted, abandon := context.WithCancel(context.WithoutCancel(ctx))
		f = &flight{abandon: abandon, done: make(chan struct{})}
		l.flights[key] = f
		go l.fly(wanted, key, f)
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

// fly runs a flight. wanted ends when no caller is waiting.
func (l *Loader) fly(wanted context.Context, key Key, f *flight) {
	defer close(f.done)
	defer f.abandon()
	f.value, f.err = l.resolve(wanted, key, f)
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
func (l *Loader) resolve(wanted context.Context, key Key, f *flight) ([]byte, error) {
	// Cancellation must not interrupt a write: its outcome would be unknown, and the lease might stay behind.
	ctx, lease := context.WithoutCancel(wanted), base.LeaseKey(key)
	for wanted.Err() == nil {
		f.validFor = l.callers(f)
		items, err := l.store.MultiGet(wanted, []Key{key, lease})
		switch {
		case err != nil && wanted.Err() != nil:
			return nil, errAbandoned
		case err != nil:
			return nil, err
		case items[0].Exists():
			return items[0].Value, nil
		case string(items[1].Value) == base.LeaseNotFound:
			return nil, refused("load", key, ErrNotFound)
		case items[1].Exists():
			awaitChange(wanted, l.store, items[1], l.opts.Timeout+leaseMargin)
			continue
		}
		results, err := l.store.MultiPut(ctx, []Op{
			CheckOp(key, 0), PutOp(lease, []byte(base.LeaseLoading), IfAbsent(), TTL(l.opts.Timeout+leaseMargin)),
		})
		if err == nil {
			return l.loadAndStore(ctx, key, results[1].Version, f)
		}
		if !errors.Is(err, ErrVersionMismatch) {
			return nil, err
		}
	}
	return nil, errAbandoned
}

// awaitChange returns when the lease of another process may have changed, or after longest.
func awaitChange(ctx context.Context, w Watcher, lease Item, longest time.Duration) {
	// The event of an expiry can be seconds late. The bounds allow for clocks that differ.
	ctx, cancel := context.WithTimeout(ctx, min(max(time.Until(lease.ExpiresAt), leasePoll), longest))
	defer cancel()
	held := false
	for e, err := range w.Watch(ctx, OneKey(lease.Key), Snapshot(), KeysOnly()) {
		if err != nil { // watches may be disabled; any other cause shows in the next read
			break
		}
		if held = e.Kind == EventCurrent && held || e.Kind == EventPut && e.Item.Version == lease.Version; !held {
			return
		}
	}
	pause(ctx, leasePoll)
}

// pause returns after d, or when ctx ends.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// doneOf returns the channel of [Cache.Done] for the cache behind s, or nil if s is another implementation.
func doneOf(s Store) <-chan struct{} {
	switch s := s.(type) {
	case *Cache:
		return s.Done()
	case *Session:
		return s.node.Done()
	}
	return nil
}

// loadAndStore calls the source under the lease with the given version, and ends that lease.
func (l *Loader) loadAndStore(ctx context.Context, key Key, token Version, f *flight) ([]byte, error) {
	beforeLoad := l.callers(f)
	value, loadErr := l.callSource(ctx, key)

	ctx, cancel := context.WithTimeout(ctx, leaseMargin)
	defer cancel()
	lease := base.LeaseKey(key)
	release := func() { _, _ = l.store.Delete(ctx, lease, IfVersion(token)) } // if this fails, the lease expires
	ops := []Op{CheckOp(key, 0), DeleteOp(lease, IfVersion(token))}
	switch {
	case loadErr == nil && l.opts.TTL > 0:
		ops[0] = PutOp(key, value, IfAbsent(), TTL(l.opts.TTL))
	case loadErr == nil:
		ops[0] = PutOp(key, value, IfAbsent())
	case !errors.Is(loadErr, ErrNotFound):
		release()
		return nil, loadErr
	case l.opts.NegativeTTL > 0:
		ops[1] = PutOp(lease, []byte(base.LeaseNotFound), IfVersion(token), TTL(l.opts.NegativeTTL))
	}
	f.validFor = l.callers(f)
	_, err := l.store.MultiPut(ctx, ops)
	if err == nil {
		return value, loadErr
	}
	release()
	if !errors.Is(err, ErrVersionMismatch) {
		return nil, err
	}
	// A Put or an Invalidate has won, or the lease has expired.
	if item, err := l.store.Get(ctx, key); !errors.Is(err, ErrNotFound) {
		return item.Value, err
	}
	f.validFor = beforeLoad
	return value, loadErr
}

// callSource runs the load function. It returns at the timeout even if the function ignores its context.
func (l *Loader) callSource(ctx context.Context, key Key) ([]byte, error) {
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
	return nil, refused("load", key, fmt.Errorf("%w: the source did not respond within LoaderOptions.Timeout (%v): %w", ErrUnavailable, l.opts.Timeout, ctx.Err()))
}
