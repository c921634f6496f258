package replication

import (
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// primariesOnSixNodes returns a cluster in which the first node has some of the shards, and its keys in order. Each shard has one
// large primary and two small ones.
func primariesOnSixNodes(t *testing.T) (c *cluster, keys []base.Key) {
	const nodes = 6
	c = newClusterOn(t, nodes, func(id base.ShardID) []int {
		at := int(id) % 2 * 3
		return []int{at, at + 1, at + 2}
	})
	h, ctx := c.hostOf(0), testkit.Context(t)
	for _, id := range h.AllShards {
		for n, rows := range []int{1, 40, 3} {
			var writes []base.Write
			for row := range rows {
				key := base.K(keyOn(h, id, n).Primary, fmt.Sprintf("%02d", row))
				keys, writes = append(keys, key), append(writes, base.Write{Key: key})
			}
			if _, err := h.MultiWrite(ctx, writes, base.RequestID{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := h.Barrier(ctx); err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(keys, base.Key.Compare)
	return c, keys
}

func collectKeys(items iter.Seq2[base.Item, error]) (keys []base.Key, _ error) {
	for it, err := range items {
		if err != nil {
			return keys, err
		}
		keys = append(keys, it.Key)
	}
	return keys, nil
}

// Scans that start inside a primary return the same keys whether that primary is local or not, and whether or not it fills the limit.
func TestScansThatStartInsideAPrimary(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestScansThatStartInsideAPrimary) {
		return
	}
	c, keys := primariesOnSixNodes(t)
	h, ctx, rnd := c.hostOf(0), testkit.Context(t), testkit.Rand(t)
	for range 150 {
		at := rnd.IntN(len(keys))
		ro := base.ReadOptions{After: keys[at], Limit: 1 + rnd.IntN(30), Reverse: rnd.IntN(2) == 0}
		want := keys[at+1:]
		if ro.Reverse {
			want = slices.Clone(keys[:at])
			slices.Reverse(want)
		}
		want = want[:min(len(want), ro.Limit)]
		if got, err := collectKeys(h.Scan(ctx, base.All(), ro)); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%+v: got %v, %v; want %v", ro, got, err, want)
		}
		var got []base.Key
		err := h.View(ctx, base.DefaultLimits(), 0, func(tx *Tx) (err error) {
			got, err = collectKeys(tx.RangeScan(base.All(), ro))
			return err
		})
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("%+v in a view: got %v, %v; want %v", ro, got, err, want)
		}
	}
}

// A local primary that fills the limit needs no other node. A caller that reads past the limit still gets their items.
func TestScanOfALocalPrimaryAsksNoOtherNode(t *testing.T) {
	if testkit.Simulate(t, TestScanOfALocalPrimaryAsksNoOtherNode) {
		return
	}
	c, keys := primariesOnSixNodes(t)
	h, ctx := c.hostOf(0), testkit.Context(t)
	at := slices.Index(keys, base.K(keyOn(h, 0, 1).Primary, "05"))
	r, ro := base.Range{Start: keys[at]}, base.ReadOptions{Limit: 10}
	v, err := h.ViewRange(ctx, h.AllShards, r, ro)
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	var got []base.Key
	for it, err := range v.Scan(ctx, h.AllShards, r, ro) {
		if got = append(got, it.Key); err != nil {
			t.Fatal(err)
		}
		if asked := v.Watermarks.Any(); asked != (len(got) > ro.Limit) {
			t.Fatalf("item %d: other nodes were asked: %v", len(got), asked)
		}
	}
	if want := keys[at : at+35+ro.Limit]; len(got) < len(want) || !slices.Equal(got[:len(want)], want) {
		t.Errorf("got %v, want it to begin with %v", got, want)
	}
}
