package replication

import (
	"slices"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/eviction"
)

// TestEvictionSparesWhatChangedAfterTheScan changes some victims between the scan and the command that removes them.
func TestEvictionSparesWhatChangedAfterTheScan(t *testing.T) {
	ctx, h := t.Context(), newSolo(t)
	put := func(primary, secondary string) base.Item {
		w := base.Write{Kind: base.WritePut, Key: base.K(primary, secondary)}
		version, err := h.Write(ctx, &w, base.RequestID{})
		if err != nil {
			t.Fatal(err)
		}
		return base.Item{Key: w.Key, Version: version}
	}
	var names []string // of primaries on shard 0
	for name := "p"; len(names) < 4; name += "p" {
		if h.ShardOf(base.K(name, "")) == 0 {
			names = append(names, name)
		}
	}
	var victims []eviction.Victim
	for _, name := range names[:3] {
		victims = append(victims, eviction.Victim{Items: []base.Item{put(name, "a"), put(name, "b")}, Whole: true})
	}
	victims = append(victims, eviction.Victim{Items: []base.Item{put(names[3], "a")}}, eviction.Victim{Items: []base.Item{put(names[3], "b")}})
	put(names[0], "c")
	put(names[1], "b")
	put(names[3], "a")
	if err := h.EvictionShards().Evict(ctx, 0, victims); err != nil {
		t.Fatal(err)
	}
	for i, v := range victims {
		want := slices.Contains([]int{2, 4}, i)
		for _, item := range v.Items {
			if now, err := h.Get(ctx, 0, item.Key, base.ReadOptions{}); err != nil || now.Exists() == want || v.Removed != want {
				t.Errorf("%v: exists %v, reported as removed %v, error %v; want removed %v", item.Key, now.Exists(), v.Removed, err, want)
			}
		}
	}
}

// A scan takes the metered writes for measured, so it has to see them.
func TestEvictionMetersOnlyVisibleWrites(t *testing.T) {
	h, key := newSolo(t), base.K("p", "")
	shards, seen := h.EvictionShards(), 0
	shards.Meter(func(shard base.ShardID, _ string, _ int) {
		err := shards.Scan(t.Context(), shard, base.All(), func(*base.Item, int64) error {
			seen++
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
	if _, err := h.Write(t.Context(), &base.Write{Key: key}, base.RequestID{}); err != nil || seen != 1 {
		t.Errorf("a scan saw %d of 1 metered writes: %v", seen, err)
	}
}
