package reads

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

// otherNode leads all groups. What it has at a key is the time, in milliseconds; each answer takes one.
type otherNode struct {
	transport.Router
	asked int
	began time.Time
	down  bool
	ttl   time.Duration // of the item, from each answer on
}

func (o *otherNode) Leader(base.GroupID) string { return "other" }
func (o *otherNode) Reader(base.GroupID) string { return "other" }

func (o *otherNode) now() int { return int(time.Since(o.began) / time.Millisecond) }

func (o *otherNode) AskNode(ctx context.Context, _ string, request []byte) ([]byte, error) {
	return o.Ask(ctx, nil, request)
}

func (o *otherNode) Ask(_ context.Context, _ func() base.GroupID, request []byte) ([]byte, error) {
	q, err := transport.DecodeRequest(request)
	if err != nil {
		return nil, err
	}
	if o.down {
		return nil, fmt.Errorf("%w: the other node is down", base.ErrUnavailable)
	}
	if o.asked++; !q.Read.Stale {
		return nil, fmt.Errorf("%w: an answer that is remembered must be asked for as a stale one", base.ErrInvalid)
	}
	time.Sleep(time.Millisecond)
	old := o.now() - int(q.Read.MaxStale/time.Millisecond) // as old as it may be
	item := base.Item{Key: q.Keys[0], Version: 1, Value: []byte(strconv.Itoa(max(old, 0)))}
	if o.ttl > 0 {
		item.ExpiresAt = time.Now().Add(o.ttl)
	}
	return (&transport.Page{Items: []base.Item{item}, Watermarks: []transport.DeleteWatermark{{Shard: q.Shard}}}).Append(nil), nil
}

func newNearReader(t *testing.T) (*Reader, *otherNode) {
	store, err := storage.Open(storage.Config{Shards: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	o := &otherNode{began: time.Now()}
	r := &Reader{Store: store, Log: new(bench), Now: time.Now, Near: NewNearCache(), Shards: []*Shard{NewShard(store, 0)}}
	r.Shards[0].SetGroup(new(Group))
	r.Remote = transport.NewClient(o, func(base.ShardID) base.GroupID { return 0 }, 0)
	return r, o
}

// TestNearCacheIsNeverTooOld: a value from another node is never older than the read allows, and few reads ask for it.
func TestNearCacheIsNeverTooOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, o := newNearReader(t)
		key, allowed := base.K("config", "limits"), 100*time.Millisecond
		for range 10_000 {
			it, err := r.Get(t.Context(), 0, key, base.ReadOptions{Stale: true, MaxStale: allowed})
			if err != nil {
				t.Fatal(err)
			}
			if n, _ := strconv.Atoi(string(it.Value)); o.now()-n > int(allowed/time.Millisecond)+1 {
				t.Fatalf("at %d ms a read has the value of %d ms", o.now(), n)
			}
			time.Sleep(100 * time.Microsecond)
		}
		if seconds := time.Since(o.began).Seconds(); float64(o.asked) > 21*seconds {
			t.Errorf("%d requests in %.1f s", o.asked, seconds)
		}
		o.down = true
		time.Sleep(allowed)
		if it, err := r.Get(t.Context(), 0, key, base.ReadOptions{Stale: true, MaxStale: allowed}); err == nil {
			t.Errorf("cut off, a read still has %q", it.Value)
		}
		if it, err := r.Get(t.Context(), 0, key, base.ReadOptions{Stale: true, MaxStale: time.Hour}); err != nil || !it.Exists() {
			t.Errorf("a read that may be an hour old has %v, %v", it, err)
		}
	})
}

// TestNearCacheSeesOwnWrites: what this node has written is never hidden by an older answer, also by one that was on its way.
func TestNearCacheSeesOwnWrites(t *testing.T) {
	key, other, c := base.K("a", ""), base.K("b", ""), NewNearCache()
	r := &Reader{Near: c}
	answer := func(key base.Key) *nearItem {
		return &nearItem{base.Item{Key: key, Version: 1, Value: []byte("old")}, time.Now(), 0}
	}
	has := func(key base.Key) bool { _, found := c.get(key, time.Hour, time.Now()); return found }
	c.endFetch(key, c.beginFetch(key), answer(key))
	c.endFetch(other, c.beginFetch(other), answer(other))
	if !has(key) || !has(other) {
		t.Fatal("answers are not remembered")
	}
	r.Wrote(key)
	if has(key) || !has(other) {
		t.Error("a write drops its key, and no other")
	}
	asked := c.beginFetch(key)
	r.Wrote(key)
	c.endFetch(key, asked, answer(key))
	if has(key) {
		t.Error("an answer from before the write is remembered")
	}
	r.WroteRange(base.All())
	if has(other) || c.entries.Load() != 0 || c.bytes != 0 {
		t.Errorf("%d answers with %d bytes are left", c.entries.Load(), c.bytes)
	}
	for i := range 10 * maxNearBytes / (100 << 10) {
		key := base.K("large", strconv.Itoa(i))
		big := answer(key)
		big.item.Value = make([]byte, 100<<10)
		c.endFetch(key, c.beginFetch(key), big)
	}
	if c.bytes > maxNearBytes || c.bytes < maxNearBytes/2 {
		t.Errorf("%d bytes are remembered", c.bytes)
	}
}

// An item whose remembered expiry has passed is asked for again: it may have been renewed.
func TestNearCacheAfterAnExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, o := newNearReader(t)
		o.ttl = 10 * time.Second
		for range 30 {
			if it, err := r.Get(t.Context(), 0, base.K("lease", ""), base.ReadOptions{Stale: true, MaxStale: time.Minute}); err != nil || it.Version == 0 {
				t.Fatalf("at %d ms: %+v, %v", o.now(), it, err)
			}
			time.Sleep(time.Second)
		}
		if o.asked != 3 {
			t.Errorf("asked %d times", o.asked)
		}
	})
}
