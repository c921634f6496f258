package main

import (
	"bytes"
	"context"
	"iter"
	"path/filepath"

	bolt "go.etcd.io/bbolt"

	"github.com/distributedcache/cache"
)

// boltStore is bbolt with one bucket and synced writes. The free list has the faster settings that etcd uses.
type boltStore struct {
	cache.Store // nil
	db          *bolt.DB
}

var boltBucket = []byte("data")

func openBolt(dir string) (localStore, error) {
	db, err := bolt.Open(filepath.Join(dir, "db"), 0o600, &bolt.Options{NoFreelistSync: true, FreelistType: bolt.FreelistMapType})
	return &boltStore{db: db}, err
}

// Close implements localStore.
func (s *boltStore) Close() error { return s.db.Close() }

// expectWriters makes a batch commit once all writers have joined it, instead of after 10 ms. It must not be called during a put.
func (s *boltStore) expectWriters(n int) { s.db.MaxBatchSize = n }

// Put implements cache.Store.
func (s *boltStore) Put(_ context.Context, key cache.Key, value []byte, _ ...cache.WriteOption) (cache.Version, error) {
	put := func(tx *bolt.Tx) error { return tx.Bucket(boltBucket).Put(flatKey(key), value) }
	if s.db.MaxBatchSize == 1 {
		return 0, s.db.Update(put)
	}
	return 0, s.db.Batch(put)
}

// MultiPut implements cache.Store for batches of puts. The first one creates the bucket.
func (s *boltStore) MultiPut(_ context.Context, ops []cache.Op, _ ...cache.TxOption) ([]cache.Result, error) {
	writes, err := cache.DescribeOps(ops...)
	if err != nil {
		return nil, err
	}
	return nil, s.db.Update(func(tx *bolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists(boltBucket)
		for i := 0; i < len(writes) && err == nil; i++ {
			err = bucket.Put(flatKey(writes[i].Key), writes[i].Value)
		}
		return err
	})
}

// Get implements cache.Store.
func (s *boltStore) Get(_ context.Context, key cache.Key, _ ...cache.ReadOption) (cache.Item, error) {
	item := cache.Item{Key: key}
	err := s.db.View(func(tx *bolt.Tx) error {
		if item.Value = bytes.Clone(tx.Bucket(boltBucket).Get(flatKey(key))); item.Value == nil {
			return cache.ErrNotFound
		}
		return nil
	})
	return item, err
}

// RangeScan implements cache.Store.
func (s *boltStore) RangeScan(_ context.Context, r cache.Range, opts ...cache.ReadOption) iter.Seq2[cache.Item, error] {
	return flatScan(r, opts, func(start []byte, visit visitor) error {
		return s.db.View(func(tx *bolt.Tx) error {
			c := tx.Bucket(boltBucket).Cursor()
			for key, value := c.Seek(start); key != nil && visit(key, bytes.Clone(value)); {
				key, value = c.Next()
			}
			return nil
		})
	})
}
