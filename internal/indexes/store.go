package indexes

import (
	"context"
	"errors"
	"iter"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// Tx is a transaction.
type Tx = replication.Tx

// Store holds the functions of a cache that are needed for work that spans several transactions. For an application's call, they
// pass through its wrapper or session.
type Store struct {
	View        func(ctx context.Context, fn func(*Tx) error) error
	PinnedView  func(ctx context.Context, fn func(*Tx) error) error
	Commit      func(ctx context.Context, fn func(*Tx) error) (base.Version, error)
	Scan        func(ctx context.Context, r base.Range, ro base.ReadOptions) iter.Seq2[base.Item, error]
	DeleteRange func(ctx context.Context, r base.Range) error
}

// Update is like Commit, but does not return the version.
func (s Store) Update(ctx context.Context, fn func(*Tx) error) error {
	_, err := s.Commit(ctx, fn)
	return err
}

// get reads a key. For a missing key it returns an item with version 0, and no error.
func get(tx *Tx, key base.Key) (base.Item, error) {
	item, err := tx.Get(key)
	if errors.Is(err, base.ErrNotFound) {
		return base.Item{Key: key}, nil
	}
	return item, err
}

func deletion(key base.Key) base.Write { return base.Write{Kind: base.WriteDelete, Key: key} }

// expiryOf returns when an item expires, or 0 if it does not.
func expiryOf(item base.Item) base.Version {
	if item.ExpiresAt.IsZero() {
		return 0
	}
	return base.VersionAt(item.ExpiresAt)
}

// HostStore returns the Store for the cache's own background work, which has the permissions of the process.
func HostStore(h *replication.Host) Store {
	limits := base.DefaultLimits()
	return Store{
		View: func(ctx context.Context, fn func(*Tx) error) error { return h.View(ctx, limits, 0, fn) },
		Commit: func(ctx context.Context, fn func(*Tx) error) (base.Version, error) {
			return h.Update(ctx, limits, base.TxOptions{}, fn)
		},
		Scan:        h.Scan,
		DeleteRange: func(ctx context.Context, r base.Range) error { return h.DeleteRange(ctx, r, base.RequestID{}) },
	}
}

// lastKey returns the key at which a scan of r would end, or the zero key if r is empty.
func (s Store) lastKey(ctx context.Context, r base.Range, ro base.ReadOptions) (base.Key, error) {
	if r.Empty() {
		return base.Key{}, nil
	}
	ro.Reverse = !ro.Reverse
	ro.KeysOnly = true
	ro.Limit = 1
	for item, err := range s.Scan(ctx, r, ro) {
		return item.Key, err
	}
	return base.Key{}, nil
}
