package main

import (
	"context"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/distributedcache/cache"
)

// etcdKey joins the two parts of a key. No workload has a zero byte in a primary.
func etcdKey(key cache.Key) string {
	if key.Secondary == "" {
		return key.Primary
	}
	return key.Primary + "\x00" + key.Secondary
}

// Put implements cache.Store. A TTL needs a lease, which is a second write.
func (n *etcdNode) Put(ctx context.Context, key cache.Key, value []byte, opts ...cache.WriteOption) (cache.Version, error) {
	w, err := cache.DescribePut(key, value, opts...)
	if err != nil {
		return 0, err
	}
	var with []clientv3.OpOption
	if w.TTL > 0 {
		lease, err := n.client.Grant(ctx, int64(math.Ceil(w.TTL.Seconds())))
		if err != nil {
			return 0, err
		}
		with = append(with, clientv3.WithLease(lease.ID))
	}
	_, err = n.client.Put(ctx, etcdKey(key), string(value), with...)
	return 0, err
}

// Delete implements cache.Store. A version is etcd's modification revision.
func (n *etcdNode) Delete(ctx context.Context, key cache.Key, opts ...cache.WriteOption) (cache.Version, error) {
	w, err := cache.DescribeDelete(key, opts...)
	if err != nil {
		return 0, err
	}
	txn := n.client.Txn(ctx)
	if w.IfVersion != nil {
		txn = txn.If(clientv3.Compare(clientv3.ModRevision(etcdKey(key)), "=", int64(*w.IfVersion)))
	}
	res, err := txn.Then(clientv3.OpDelete(etcdKey(key))).Commit()
	if err == nil && !res.Succeeded {
		err = cache.ErrVersionMismatch
	}
	return 0, err
}

// Get implements cache.Store.
func (n *etcdNode) Get(ctx context.Context, key cache.Key, _ ...cache.ReadOption) (cache.Item, error) {
	res, err := n.client.Get(ctx, etcdKey(key))
	if err == nil && len(res.Kvs) == 0 {
		err = cache.ErrNotFound
	}
	return cache.Item{}, err
}

// RangeScan implements cache.Store for the scans of loadgen: over numbered keys, or over one queue.
func (n *etcdNode) RangeScan(ctx context.Context, r cache.Range, opts ...cache.ReadOption) iter.Seq2[cache.Item, error] {
	return func(yield func(cache.Item, error) bool) {
		read, err := cache.DescribeRead(opts...)
		if err != nil {
			yield(cache.Item{}, err)
			return
		}
		end := r.Start.Primary + "\x01"
		// End the range where the scan ends. With a longer range and a limit, etcd counts all keys and is ten times slower.
		var first int
		if _, err := fmt.Sscanf(r.Start.Primary, "key/%d", &first); err == nil {
			end = fmt.Sprintf("key/%09d", first+read.Limit)
		}
		res, err := n.client.Get(ctx, r.Start.Primary, clientv3.WithRange(end), clientv3.WithLimit(int64(read.Limit)))
		if err != nil {
			yield(cache.Item{}, err)
			return
		}
		for _, kv := range res.Kvs {
			if !yield(cache.Item{Key: cache.K(string(kv.Key), ""), Value: kv.Value, Version: cache.Version(kv.ModRevision)}, nil) {
				return
			}
		}
	}
}

// MultiPut implements cache.Store. A batch above etcd's limit is split into several transactions; only the preload has such batches.
func (n *etcdNode) MultiPut(ctx context.Context, ops []cache.Op, _ ...cache.TxOption) ([]cache.Result, error) {
	writes, err := cache.DescribeOps(ops...)
	if len(writes) > 0 && writes[0].Kind == "add" {
		return nil, n.add(ctx, writes)
	}
	for some := range slices.Chunk(writes, int(embed.DefaultMaxTxnOps)) {
		var batch []clientv3.Op
		for _, w := range some {
			if w.Kind == "delete" {
				batch = append(batch, clientv3.OpDelete(etcdKey(w.Key)))
			} else {
				batch = append(batch, clientv3.OpPut(etcdKey(w.Key), string(w.Value)))
			}
		}
		if _, err := n.client.Txn(ctx).Then(batch...).Commit(); err != nil {
			return nil, err
		}
	}
	return nil, err
}

// add applies additions atomically. etcd has no atomic add, so this is an optimistic transaction of its client library.
func (n *etcdNode) add(ctx context.Context, adds []cache.WriteRequest) error {
	var keys []string
	for _, w := range adds {
		keys = append(keys, etcdKey(w.Key))
	}
	_, err := concurrency.NewSTM(n.client, func(tx concurrency.STM) error {
		for i, w := range adds {
			balance, _ := strconv.ParseInt(tx.Get(keys[i]), 10, 64) // a missing key counts as 0
			if balance += w.Delta; w.Min != nil && balance < *w.Min {
				return fmt.Errorf("the balance of %v is too low", w.Key)
			}
			tx.Put(keys[i], strconv.FormatInt(balance, 10))
		}
		return nil
	}, concurrency.WithAbortContext(ctx), concurrency.WithPrefetch(keys...))
	return err
}

// UpdateKey implements loadgen.KeyUpdater.
func (n *etcdNode) UpdateKey(ctx context.Context, key cache.Key, change func(old []byte) ([]byte, error)) error {
	_, err := concurrency.NewSTM(n.client, func(tx concurrency.STM) error {
		next, err := change([]byte(tx.Get(etcdKey(key))))
		tx.Put(etcdKey(key), string(next))
		return err
	}, concurrency.WithAbortContext(ctx))
	return err
}
