package recovery

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/sololog"
	"github.com/distributedcache/cache/shard"
	"github.com/distributedcache/cache/storage"
)

// TestRollForwardMatchesAMap replays overlapping parts of a random history, as a restore does with a base that has some of its changes.
func TestRollForwardMatchesAMap(t *testing.T) {
	const shards, primaries, secondaries, versions = 3, 8, 30, 3000
	rng := testkit.Rand(t)
	key := func(p, s int) base.Key { return base.K(fmt.Sprint("p", p), fmt.Sprintf("%02d", s)) }
	large := make([]byte, 4*rollWindowBytes/(versions/10)) // so that windows fill up
	var history []storage.Change
	want := map[base.Key]storage.Record{}
	for v := base.Version(1); v <= versions; v++ {
		p, s := rng.IntN(primaries), rng.IntN(secondaries)
		c := storage.Change{Kind: base.EventPut, Version: v, Key: key(p, s)}
		switch draw := rng.IntN(100); {
		case draw == 0:
			c.Kind, c.End = base.EventDeleteRange, key(p+rng.IntN(2), s+10)
			maps.DeleteFunc(want, func(k base.Key, _ storage.Record) bool { return base.Range{Start: c.Key, End: c.End}.Contains(k) })
		case draw < 20:
			c.Kind = []base.EventKind{base.EventDelete, base.EventExpire}[draw%2]
			delete(want, c.Key)
		default:
			c.Record = storage.Record{Version: v, ExpiresAt: uint64(rng.IntN(2) * (versions + draw)), Value: large[:draw]}
			if draw >= 90 {
				c.Record.Value = large
			}
			want[c.Key] = c.Record
		}
		history = append(history, c)
	}
	store, err := storage.Open(storage.Config{Shards: shards})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	for _, part := range [][]storage.Change{history[:versions-100], history[versions-300:]} {
		err := RollForward(testkit.Context(t), store, func(yield func([]storage.Change, error) bool) {
			for segment := range slices.Chunk(part, 50) {
				if !yield(segment, nil) {
					return
				}
			}
		}, part[len(part)-1].Version+7)
		if err != nil {
			t.Fatal(err)
		}
	}
	for i := range primaries * secondaries {
		k := key(i/secondaries, i%secondaries)
		got, err := store.Space(shard.Of(k.Primary, shards)).Get(k)
		if err != nil || got.Head() != want[k].Head() || len(got.Value) != len(want[k].Value) {
			t.Fatalf("%v: %+v with %d bytes, want %+v with %d: %v", k, got.Head(), len(got.Value), want[k].Head(), len(want[k].Value), err)
		}
	}
	if head, err := sololog.LoadHead(store); err != nil || head.Clock() != versions+7 {
		t.Errorf("the clock is %d: %v", head.Clock(), err)
	}
}
