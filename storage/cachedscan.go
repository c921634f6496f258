package storage

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/storage/internal/keyenc"
	"github.com/distributedcache/cache/storage/internal/records"
	"github.com/distributedcache/cache/storage/internal/scancache"
)

// This file connects MergedScan with the scan cache. A fill is a read from the engine that adds pages to the cache. A failed fill
// only costs performance, so its errors are ignored.

const (
	// fillTimeout limits the delay that a fill adds to the scan that runs it, for example in a range with many deleted keys.
	fillTimeout = 50 * time.Millisecond
	// fillBytesPerShard limits how much a fill reads from each shard.
	fillBytesPerShard = 32 << 10
)

// addCached adds the next items from the scan cache to the page. finished is true if the page is complete, and more is then
// whether further items may follow. Otherwise the remaining items are not cached, and the scan stops using the cache.
func (ms *MergedScan) addCached(sc *Scanner) (finished, more bool, err error) {
	p, cache := sc.page, ms.sn.s.scans
	if !p.SetBounds(ms.req) {
		return true, false, nil
	}
	var last []byte // the engine key of the last item added
	var invalid error
	add := func(key []byte, record Record) bool {
		if record.Expired(ms.req.Now) {
			return true
		}
		if more = p.Full(ms.req); more {
			return false
		}
		if invalid = p.AddKey(key); invalid != nil {
			return false
		}
		p.AddItem(record.Head(), record.Value, ms.req.KeysOnly)
		last = key
		return true
	}
	position, upper := scancache.Position(p.Lower), scancache.Position(p.Upper)
	for !more && bytes.Compare(position, upper) < 0 {
		view, found := cache.Find(ms.shards, position, ms.sn.scanMoment)
		if !found {
			more = p.Full(ms.req)
			break
		}
		if err := cmp.Or(view.Each(position, upper, ms.sn.fetch, add), invalid); err != nil {
			return true, false, err
		}
		if view.NeedsRefresh() {
			ms.refresh(view)
		}
		position = view.Upper()
	}
	if last != nil {
		if _, ms.req.After, err = keyenc.DecodeRecordKey(last); err != nil {
			return true, false, err
		}
	}
	if more || bytes.Compare(position, upper) >= 0 {
		cache.Hit(len(ms.shards), p.Len())
		return true, more, nil
	}
	ms.cached = false
	ms.m.missed = append(poison.Reset(ms.m.missed), position...)
	return false, false, nil
}

// fetch implements scancache.Fetch.
func (sn *Snapshot) fetch(key []byte) ([]byte, bool, error) { return sn.s.readEntry(sn.snap, key) }

// refresh rewrites a cached page, so that scans stop reading its stale keys from the engine.
func (ms *MergedScan) refresh(view scancache.View) {
	fill := ms.sn.s.scans.BeginRefresh(ms.shards, view)
	if fill == nil {
		return
	}
	defer fill.Close()
	if fresh, err := ms.sn.s.NewSnapshot(); err == nil {
		defer func() { _ = fresh.Close() }()
		fill.Refresh(view, fresh.fetch)
	}
}

// noteMiss reports a miss to the scan cache, and runs a fill if the cache allows one. It is called after each merge, but acts only
// after the first one that follows a miss.
func (ms *MergedScan) noteMiss(ctx context.Context, p *records.Page) {
	s, lower := ms.sn.s, ms.m.missed
	defer func() { ms.m.missed = poison.Reset(lower) }()
	if len(lower) == 0 || !s.scans.Miss(len(ms.shards), p.Len()) {
		return
	}
	fill := s.scans.BeginFill(ms.shards, lower, scancache.Position(p.Upper))
	if fill == nil {
		return
	}
	defer fill.Close()
	fresh, err := s.NewSnapshot()
	if err != nil {
		return
	}
	defer func() { _ = fresh.Close() }()
	ctx, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()
	if complete, err := fresh.readInto(ctx, fill, ms.shards, lower); err == nil {
		fill.Insert(complete)
	}
}

// readInto adds the first records of the fill's key range to the fill, and reports whether it has read the whole range.
func (sn *Snapshot) readInto(ctx context.Context, fill *scancache.Fill, shards []base.ShardID, lower []byte) (complete bool, err error) {
	ms, sc := sn.ScanShards(shards, PageRequest{MaxItems: scancache.FillItems, MaxBytes: fillBytesPerShard}), sn.Scan()
	defer ms.Close()
	defer func() { err = cmp.Or(err, sc.Close()) }()
	p, m := sc.builder(), ms.m
	p.Lower = append(append(poison.Reset(p.Lower), 0, 0), lower...) // two bytes for the shard, which readRun sets
	p.Upper = append(append(poison.Reset(p.Upper), 0, 0), fill.Upper()...)
	if err := ms.read(ctx, sc); err != nil {
		return false, err
	}
	count, more := m.countFinal(0)
	for _, k := range m.sorted[:count] {
		e := &m.entries[k.entry]
		if !fill.Add(m.key(k), Record{Version: e.head.Version, ExpiresAt: e.head.ExpiresAt, Value: m.value(e)}) {
			break
		}
	}
	return !more, sn.validAll(shards)
}
