package readcache

import (
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/records"
)

func TestKeysWithTheSameHash(t *testing.T) {
	c := New(1 << 20)
	defer c.Close()
	key := base.K("a", "")
	other := address{c.hash(1, key), 1, base.K("b", "")}
	c.ring(other.hash).set(other, records.Head{Version: 1}, []byte("b"), true)

	touched := []Touch{{Key: key, Shard: 1, Len: 1}}
	c.Begin(touched)
	c.End(touched, []byte("a"), true)
	if got, _ := c.ring(other.hash).get(other, true); string(got.Value) != "b" {
		t.Errorf("a write has changed the value of the other key to %q", got.Value)
	}
	found, ticket := c.Get(1, key, true)
	if found.Found {
		t.Fatalf("read the value %q of the other key", found.Value)
	}
	c.Offer(ticket, 1, key, records.Record{Version: 1, Value: []byte("a")})
	if found, _ = c.Get(1, key, true); !found.Found || string(found.Value) != "a" {
		t.Errorf("read %+v after Offer", found)
	}
}
