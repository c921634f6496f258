package readcache

import (
	"log/slog"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/records"
)

func TestKeysWithTheSameHash(t *testing.T) {
	c := New(1<<20, slog.New(slog.DiscardHandler))
	defer c.Close()
	key, other := base.K("a", ""), newSlot(cacheKey{base.K("b", ""), 1}, &Entry{Value: []byte("b")})
	c.entries.Set(c.hash(1, key), other)

	touched := []Touch{{Key: key, Shard: 1, Len: 1}}
	c.Begin(touched)
	c.End(touched, []byte("a"), true)
	if got := other.entry.Load().Value; string(got) != "b" {
		t.Errorf("a write has changed the value of the other key to %q", got)
	}
	found, ticket := c.Get(1, key)
	if found != nil {
		t.Fatalf("read the value %q of the other key", found.Value)
	}
	c.Offer(ticket, 1, key, records.Record{Version: 1, Value: []byte("a")})
	if found, _ = c.Get(1, key); found == nil || string(found.Value) != "a" {
		t.Errorf("read %+v after Offer", found)
	}
}
