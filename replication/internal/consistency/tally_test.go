package consistency

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func openStore(t *testing.T, shards int) *storage.Store {
	store := must(storage.Open(storage.Config{Dir: "/data", FS: vfs.NewMem(), Shards: shards, DiskReserveBytes: -1}))
	t.Cleanup(func() { _ = store.Close() })
	return store
}

func keyOf(i int) base.Key { return base.K(fmt.Sprintf("a\x00%05d", i), "") }

// fault is how a replica has an item; a zero record is absent.
type fault struct {
	replica, item int
	record        storage.Record
}

// tallyOf compares replicas, named by their numbers, that have the items from 1 on but for some faults.
func tallyOf(t *testing.T, replicas, absent, items int, faults []fault) (_ *tally, pieces int) {
	store := openStore(t, replicas) // each shard plays a replica
	b := store.NewBatch()
	defer b.Release()
	var nodes []string
	for r := range replicas {
		nodes = append(nodes, fmt.Sprint(r))
		for i := range items {
			b.Put(base.ShardID(r), keyOf(i+1), storage.Record{Version: 1, Value: []byte("100")})
		}
	}
	for _, f := range faults {
		if b.Delete(base.ShardID(f.replica), keyOf(f.item)); f.record.Exists() {
			b.Put(base.ShardID(f.replica), keyOf(f.item), f.record)
		}
	}
	must(0, b.Apply())
	snap := must(store.NewSnapshot())
	defer snap.Close()
	got := newTally(0, nodes, &base.Comparison{})
	got.next.bytes = 8 << 10
	for _, node := range nodes[replicas-absent:] {
		got.skip(node, "down")
	}
	for ; got.more(); pieces++ {
		var digests []storage.Digest
		for _, node := range got.nodes {
			digests = append(digests, must(snap.Digest(base.ShardID(slices.Index(nodes, node)), got.next.after, got.next.items, got.next.bytes)))
		}
		got.add(digests)
	}
	got.finish()
	return got, pieces
}

// Each kind of difference is found at any place, and no other.
func TestDifferencesAreFound(t *testing.T) {
	testkit.CITier(t)
	rng := testkit.Rand(t)
	kinds := []storage.Record{{Version: 1, Value: []byte("101")}, {Version: 2, Value: []byte("100")}, {Version: 1, ExpiresAt: 5, Value: []byte("100")}, {Version: 1}, {}}
	for range testkit.Sized(200, 10) {
		items := rng.IntN([]int{4, 2000}[rng.IntN(2)])
		var faults []fault
		want := base.Comparison{Items: int64(items)}
		for _, item := range slices.Sorted(slices.Values(rng.Perm(items + 2)[:min(items+2, rng.IntN(6))])) {
			f := fault{rng.IntN(3), item, kinds[0]}
			if item >= 1 && item <= items {
				f.record = kinds[rng.IntN(len(kinds))]
				want.Items--
			}
			faults = append(faults, f)
			want.Differences = append(want.Differences, base.Difference{Key: keyOf(item), Outvoted: true, Nodes: []string{fmt.Sprint(f.replica)}})
		}
		got, pieces := tallyOf(t, 3, 0, items, faults)
		if want.Bytes = got.result.Bytes; !reflect.DeepEqual(*got.result, want) || pieces > 10+50*len(faults) {
			t.Fatalf("%d items with %+v: %+v after %d pieces", items, faults, *got.result, pieces)
		}
	}
}

func TestVerdicts(t *testing.T) {
	wrong, other := storage.Record{Version: 2}, storage.Record{Version: 3}
	var emptied []fault
	for i := range 30 {
		emptied = append(emptied, fault{item: i + 1})
	}
	for name, c := range map[string]struct {
		replicas, absent int
		faults           []fault
		verdicts         string // by replica: same, disputed, outvoted, or none
		skipped          int
	}{
		"equal":                        {3, 0, nil, "sss", 0},
		"a single replica":             {1, 0, nil, "-", 1},
		"one is down":                  {3, 1, nil, "ss-", 1},
		"a minority clears no replica": {5, 3, nil, "-----", 3},
		"two against three":            {5, 0, []fault{{0, 1, wrong}, {4, 1, wrong}}, "ossso", 0},
		"two against two":              {4, 0, []fault{{0, 1, wrong}, {1, 1, wrong}}, "dddd", 0},
		"one against two of five":      {5, 2, []fault{{0, 1, wrong}}, "ddd--", 2},
		"all differ":                   {3, 0, []fault{{0, 1, wrong}, {1, 1, other}}, "ddd", 0},
		"an empty replica":             {3, 0, emptied, "oss", 1},
	} {
		got, _ := tallyOf(t, c.replicas, c.absent, 30, c.faults)
		verdicts := slices.Repeat([]byte("-"), c.replicas)
		for node, v := range got.verdicts {
			verdicts[node[0]-'0'] = "sdo"[v]
		}
		if string(verdicts) != c.verdicts || len(got.result.Skipped) != c.skipped || len(got.result.Differences) > maxDifferences {
			t.Errorf("%s: verdicts %s, want %s; %+v", name, verdicts, c.verdicts, *got.result)
		}
	}
}
