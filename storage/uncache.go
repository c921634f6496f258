package storage

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/keyenc"
)

const (
	// fewCached is the number of read cache entries up to which checking them all is cheaper than listing a range in the engine.
	fewCached = 1024
	// maxListedBytes bounds the records that are read to list a range.
	maxListedBytes = 4 << 20
)

// recordRange is a range of the records of one shard.
type recordRange struct {
	shard base.ShardID
	keys  base.Range
}

// uncacheRanges removes the ranges that are about to be deleted from the read cache, and keeps all other entries. The caller must
// have called s.enter and s.reads.BeginAll, so that nothing is inserted meanwhile.
func (s *Store) uncacheRanges(ranges []recordRange) {
	var large []recordRange
	for _, r := range ranges {
		if s.reads.Len() <= fewCached || !s.uncacheByKey(r) {
			large = append(large, r)
		}
	}
	if len(large) == 0 {
		return
	}
	s.reads.RemoveIf(func(shard base.ShardID, key base.Key) bool {
		return slices.ContainsFunc(large, func(r recordRange) bool { return r.shard == shard && r.keys.Contains(key) })
	})
}

// uncacheByKey lists the keys of a range in the engine, and removes each from the read cache. It returns false if the range is too
// large or unreadable.
func (s *Store) uncacheByKey(r recordRange) bool {
	lower, upper := keyenc.AppendRecordKey(nil, r.shard, r.keys.Start), keyenc.AppendRangeEnd(nil, r.shard, r.keys.End)
	it, err := newIterator(s.db, nil, lower, upper)
	if err != nil {
		return false
	}
	defer func() { _ = it.Close() }()
	// With a cancelled context the iterator gives up after keysPerCheck keys, live or deleted.
	bounded, cancel := context.WithCancel(context.Background())
	cancel()
	listed := 0
	ok, err := it.First(bounded, lower, upper, false)
	for ; ok; ok, err = it.Next(bounded) {
		_, key, err := keyenc.DecodeRecordKey(it.Key())
		value := it.LazyValue()
		if listed += value.Len(); err != nil || listed > maxListedBytes {
			return false
		}
		s.reads.Remove(r.shard, key)
	}
	return err == nil && it.Error() == nil
}
