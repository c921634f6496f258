package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/callopt"
)

const (
	// swapAttempts is the default of [MaxAttempts].
	swapAttempts = 64
	// The delay after a lost compare-and-set grows from minSwapDelay to maxSwapDelay.
	minSwapDelay = time.Millisecond
	maxSwapDelay = 250 * time.Millisecond
)

var errRemoteTx = fmt.Errorf("%w: a remote store cannot run a transaction function; use Table.Update, or MultiPut with conditions", ErrInvalid)

// RemoteStore is a [WatchStore] without View and Update, which run inside a node.
// The HTTP client in examples/client implements it.
type RemoteStore interface {
	Get(ctx context.Context, key Key, opts ...ReadOption) (Item, error)
	MultiGet(ctx context.Context, keys []Key, opts ...ReadOption) ([]Item, error)
	RangeScan(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[Item, error]
	Put(ctx context.Context, key Key, value []byte, opts ...WriteOption) (Version, error)
	Delete(ctx context.Context, key Key, opts ...WriteOption) (Version, error)
	MultiPut(ctx context.Context, ops []Op, opts ...TxOption) ([]Result, error)
	Outcome(ctx context.Context, id RequestID) (Outcome, Version, error)
	Watcher
}

// Remote adapts a client for use with [Table], [Loader] and [Lock]. These need the same
// permissions as in a [Session]. They store the same keys as on an embedded node, so a
// remote and an embedded Lock of the same name exclude each other, for example. Remote
// returns nil if c is nil.
//
// View and Update return [ErrInvalid]. [Table.Update] uses compare-and-set instead. It
// returns ErrInvalid for [WithRequestID], because each of its attempts is a separate write.
// After [ErrIndeterminate], pass the ID in the [Error] to Outcome.
//
// Closing the client does not stop the renewal of a lock. Call [Lock.Release].
func Remote(c RemoteStore) WatchStore {
	if c == nil {
		return nil
	}
	return remoteStore{c}
}

type remoteStore struct{ RemoteStore }

func (remoteStore) View(context.Context, func(*Tx) error, ...TxOption) error {
	return refused("view", Key{}, errRemoteTx)
}

func (remoteStore) Update(context.Context, func(*Tx) error, ...TxOption) (Version, error) {
	return 0, refused("update", Key{}, errRemoteTx)
}

// compareAndSet is Update for a store without transactions.
func (t *Table[T]) compareAndSet(ctx context.Context, key Key, fn func(*Entry[T]) error, to base.TxOptions) (Version, error) {
	if !to.RequestID.IsZero() {
		return 0, refused("update", key, invalidf("a remote Table.Update cannot have a request id; use Get, and Put with IfVersion and the id"))
	}
	if to.Pinned {
		return 0, refused("update", key, callopt.PinnedWrite())
	}
	to.Repeats(false)
	attempts := cmp.Or(to.MaxAttempts, swapAttempts)
	for attempt := range attempts {
		if attempt > 0 {
			backoff.Sleep(ctx, backoff.EqualJitter(backoff.Delay(minSwapDelay, maxSwapDelay, attempt-1)))
		}
		e, err := t.Get(ctx, key)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return 0, err
		}
		e.Key = key
		read := e.Version
		if err := fn(&e); err != nil {
			return 0, err
		}
		version, err := t.Put(ctx, key, e.Value, IfVersion(read), ExpiresAt(e.ExpiresAt))
		if !errors.Is(err, ErrVersionMismatch) {
			return version, err
		}
	}
	return 0, refused("update", key, fmt.Errorf("%w: the key changed during each of %d attempts; retry, or use Add for a counter", ErrConflict, attempts))
}
