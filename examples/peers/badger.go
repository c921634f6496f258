package main

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/distributedcache/cache"
)

// badgerStore is Badger with synced writes. Badger syncs once per transaction, however many commit at the same time, so
// concurrent puts share a transaction here, the way bbolt's Batch does it.
type badgerStore struct {
	cache.Store // nil
	db          *badger.DB
	writers     int // a group is committed once it has this many puts

	mu   sync.Mutex // protects open and its writes
	open *putGroup
}

// putGroup is a set of puts that are committed together.
type putGroup struct {
	writes []cache.WriteRequest
	commit func() // has an effect only once
	done   chan struct{}
	err    error // set before done is closed
}

// groupDelay is how long a group waits for missing writers, which happens only at the end of a measurement. It is bbolt's default.
const groupDelay = 10 * time.Millisecond

func openBadger(dir string) (localStore, error) {
	db, err := badger.Open(badger.DefaultOptions(dir).WithSyncWrites(true).WithDetectConflicts(false).WithLogger(nil))
	return &badgerStore{db: db}, err
}

// Close implements localStore.
func (s *badgerStore) Close() error { return s.db.Close() }

// expectWriters must not be called during a put.
func (s *badgerStore) expectWriters(n int) { s.writers = n }

func (s *badgerStore) write(writes []cache.WriteRequest) error {
	return s.db.Update(func(tx *badger.Txn) error {
		for i := range writes {
			if err := tx.Set(flatKey(writes[i].Key), writes[i].Value); err != nil {
				return err
			}
		}
		return nil
	})
}

// Put implements cache.Store. It returns once its group is synced.
func (s *badgerStore) Put(_ context.Context, key cache.Key, value []byte, _ ...cache.WriteOption) (cache.Version, error) {
	put := cache.WriteRequest{Key: key, Value: value}
	if s.writers <= 1 {
		return 0, s.write([]cache.WriteRequest{put})
	}
	s.mu.Lock()
	if s.open == nil {
		s.open = s.newGroup()
		defer time.AfterFunc(groupDelay, s.open.commit).Stop()
	}
	g := s.open
	g.writes = append(g.writes, put)
	full := len(g.writes) >= s.writers
	s.mu.Unlock()
	if full {
		g.commit()
	}
	<-g.done
	return 0, g.err
}

func (s *badgerStore) newGroup() *putGroup {
	g := &putGroup{writes: make([]cache.WriteRequest, 0, s.writers), done: make(chan struct{})}
	g.commit = sync.OnceFunc(func() {
		s.mu.Lock()
		s.open = nil
		s.mu.Unlock()
		g.err = s.write(g.writes)
		close(g.done)
	})
	return g
}

// MultiPut implements cache.Store for batches of puts.
func (s *badgerStore) MultiPut(_ context.Context, ops []cache.Op, _ ...cache.TxOption) ([]cache.Result, error) {
	writes, err := cache.DescribeOps(ops...)
	if err != nil {
		return nil, err
	}
	return nil, s.write(writes)
}

// Get implements cache.Store.
func (s *badgerStore) Get(_ context.Context, key cache.Key, _ ...cache.ReadOption) (cache.Item, error) {
	item := cache.Item{Key: key}
	err := s.db.View(func(tx *badger.Txn) error {
		found, err := tx.Get(flatKey(key))
		if err == nil {
			item.Value, err = found.ValueCopy(nil)
		}
		return err
	})
	if errors.Is(err, badger.ErrKeyNotFound) {
		err = cache.ErrNotFound
	}
	return item, err
}

// RangeScan implements cache.Store.
func (s *badgerStore) RangeScan(_ context.Context, r cache.Range, opts ...cache.ReadOption) iter.Seq2[cache.Item, error] {
	return flatScan(r, opts, func(start []byte, visit visitor) error {
		return s.db.View(func(tx *badger.Txn) error {
			it := tx.NewIterator(badger.IteratorOptions{}) // prefetching would start a goroutine for each value
			defer it.Close()
			for it.Seek(start); it.Valid(); it.Next() {
				item := it.Item()
				if value, err := item.ValueCopy(nil); err != nil || !visit(item.Key(), value) {
					return err
				}
			}
			return nil
		})
	})
}
