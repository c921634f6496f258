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

// Store holds the calls of a cache that builds, repairs and drops need. They pass through the application's wrapper or session.
type Store struct {
	View        func(ctx context.Context, fn func(*Tx) error) error
	Update      func(ctx context.Context, fn func(*Tx) error) error
	Scan        func(ctx context.Context, r base.Range) iter.Seq2[base.Item, error]
	DeleteRange func(ctx context.Context, r base.Range) error
}

// get reads a key. A missing one has version 0.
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
