package loadgen

import (
	"context"
	"strconv"

	"github.com/distributedcache/cache"
)

// KeyUpdater is implemented by a store that has transactions of its own. A store other than the cache cannot implement
// [cache.Store.Update], because it cannot create a [cache.Tx].
type KeyUpdater interface {
	// UpdateKey atomically replaces the value of key with the result of change, and retries after conflicts.
	UpdateKey(ctx context.Context, key cache.Key, change func(old []byte) ([]byte, error)) error
}

func counterKey() cache.Key { return cache.K("counter", "") }

func increment(old []byte) ([]byte, error) {
	n, err := strconv.ParseInt(string(old), 10, 64)
	return strconv.AppendInt(nil, n+1, 10), err
}

// updateCounter increments the shared counter in a read-modify-write transaction.
func (c *client) updateCounter(ctx context.Context, opts ...cache.TxOption) error {
	if other, ok := c.store.(KeyUpdater); ok {
		return other.UpdateKey(ctx, counterKey(), increment)
	}
	_, err := c.store.Update(ctx, func(tx *cache.Tx) error {
		item, err := tx.Get(counterKey())
		if err != nil {
			return err
		}
		next, err := increment(item.Value)
		if err != nil {
			return err
		}
		return tx.Put(counterKey(), next)
	}, opts...)
	return err
}
