package storage

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage/internal/keyenc"
)

// fillShards fills shards 0 to 3 and returns what all of them hold. Each primary is on one of them; some
// have many keys.
func fillShards(t *testing.T, s *Store, r *rand.Rand) pageModel {
	var model pageModel
	for i := range 300 {
		primary, rows := fmt.Sprintf("p%03d", r.IntN(1000)), 1
		if r.IntN(30) == 0 {
			rows = r.IntN(200)
		}
		if r.IntN(5) == 0 {
			primary += "\x00"
		}
		if slices.ContainsFunc(model, func(it base.Item) bool { return it.Key.Primary == primary }) {
			continue
		}
		mustWrite(t, s, func(b *Batch) {
			shard := base.ShardID(r.IntN(4))
			for row := range rows {
				rec := Record{Version: base.Version(i + 1), Value: testkit.Bytes(r, r.IntN(100))}
				if r.IntN(5) == 0 {
					rec.ExpiresAt = 1 + r.Uint64N(100)
				}
				it := base.Item{Key: base.K(primary, fmt.Sprintf("%03d", row)), Value: rec.Value, Version: rec.Version}
				if rec.ExpiresAt != 0 {
					it.ExpiresAt = base.Version(rec.ExpiresAt).Time()
				}
				b.Put(shard, it.Key, rec)
				model = append(model, it)
			}
		})
	}
	slices.SortFunc(model, func(a, b base.Item) int { return a.Key.Compare(b.Key) })
	return model
}

func allOf(n int) []base.ShardID {
	shards := make([]base.ShardID, n)
	for i := range shards {
		shards[i] = base.ShardID(i)
	}
	return shards
}

// shardWith returns the shard on which fillShards has put a primary.
func shardWith(t *testing.T, sn *Snapshot, primary string) base.ShardID {
	for _, id := range allOf(4) {
		if head, err := sn.Head(id, base.K(primary, "000")); err == nil && head.Exists() {
			return id
		}
	}
	t.Fatalf("no shard has %q", primary)
	return 0
}

// TestMergedScanAgainstModel: each page is the beginning of what is left of the range, and together they
// have all of it.
func TestMergedScanAgainstModel(t *testing.T) {
	s, r := openMem(t), testkit.Rand(t)
	model := fillShards(t, s, r)
	sn, err := s.NewSnapshot()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sn.Close() })
	for range 300 {
		req := PageRequest{Reverse: r.IntN(2) == 0, KeysOnly: r.IntN(4) == 0, Now: r.Uint64N(100)}
		if r.IntN(3) == 0 {
			req.MaxBytes = 1 + r.IntN(20_000)
		}
		if r.IntN(2) == 0 {
			req.Range = base.Range{Start: model[r.IntN(len(model))].Key, End: model[r.IntN(len(model))].Key}
		}
		if r.IntN(4) == 0 {
			req.After = model[r.IntN(len(model))].Key
		}
		want, _ := model.page(PageRequest{Range: req.Range, After: req.After, Reverse: req.Reverse, KeysOnly: req.KeysOnly, Now: req.Now})
		ms := sn.ScanShards(allOf(4), req)
		if first := base.FirstPrimary(req.Range, req.Reverse); first != "" && r.IntN(4) > 0 {
			ms.StartIn(shardWith(t, sn, first))
		}
		for page, more := 0, true; more; page++ {
			var got []base.Item
			maxItems := r.IntN(200)
			if got, more, err = ms.Page(t.Context(), maxItems); err != nil {
				t.Fatal(err)
			}
			most := len(want)
			if maxItems > 0 {
				most = min(most, maxItems)
			}
			diff := diffPages(got, want[:min(len(got), len(want))])
			if diff != "" || len(got) < most && (req.MaxBytes == 0 || len(got) == 0) || len(got) > most {
				t.Fatalf("page %d of %+v: %d items, want %d: %s", page, req, len(got), most, diff)
			}
			want = want[len(got):]
		}
		if ms.Close(); len(want) > 0 {
			t.Fatalf("%+v: %d items are missing", req, len(want))
		}
	}
}

// TestMergedScanReadsLittle: what the engine reads for a page over many shards is its items, one more of
// each shard, and a margin.
func TestMergedScanReadsLittle(t *testing.T) {
	cfg := memConfig(nil)
	cfg.Dir, cfg.Shards = "", 30
	s, r := mustOpen(t, cfg), testkit.Rand(t)
	for i := range 10 {
		mustWrite(t, s, func(b *Batch) {
			for j := range 1000 {
				b.Put(base.ShardID(r.IntN(30)), base.K(fmt.Sprintf("%05d", 1000*i+j), ""), Record{Version: 1})
			}
		})
	}
	sn, err := s.NewSnapshot()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sn.Close() })
	for _, items := range []int{10, 100, 1000} {
		const pages = 50
		before := s.ScanSteps()
		for range pages {
			from := r.IntN(9000)
			ms := sn.ScanShards(allOf(30), PageRequest{Range: base.Range{Start: base.K(fmt.Sprintf("%05d", from), "")}})
			got, _, err := ms.Page(t.Context(), items)
			if err != nil || len(got) != items || got[items-1].Key.Primary != fmt.Sprintf("%05d", from+items-1) {
				t.Fatalf("%d items, %v", len(got), err)
			}
			ms.Close()
		}
		steps := int(s.ScanSteps()-before) / pages
		t.Logf("%d items: %d steps", items, steps)
		if most := items + items/4 + 30; steps > most {
			t.Errorf("the engine made %d steps for %d items, want at most %d", steps, items, most)
		}
	}
}

// Abbreviations never contradict the order of their keys, whatever the pivot is.
func TestAbbreviationsKeepTheOrder(t *testing.T) {
	r := testkit.Rand(t)
	for range 200 {
		var m merge
		m.begin(1, r.IntN(2) == 0)
		prefix := strings.Repeat("p", []int{0, 20, maxPivotBytes - 2}[r.IntN(3)])
		var keys [][]byte
		for range 30 {
			key := testkit.Key(r)
			key.Primary = prefix + key.Primary
			keys = append(keys, keyenc.AppendRecordKey(nil, base.ShardID(r.IntN(300)), key))
		}
		for _, a := range keys {
			for _, b := range keys {
				if m.abbreviate(a) < m.abbreviate(b) && !m.before(a, b) {
					t.Fatalf("reverse %v, pivot %q: the abbreviation of %q is less than that of %q", m.reverse, m.pivot, a, b)
				}
			}
		}
	}
}

// Keys with a long common prefix have different abbreviations, so that they need no comparison.
func TestAbbreviationsSkipACommonPrefix(t *testing.T) {
	var m merge
	seen := map[uint64]bool{}
	for i := range 1000 {
		key := base.K(fmt.Sprintf("customer/account/%012d", 123_456+i*7%1000), "")
		seen[m.abbreviate(keyenc.AppendRecordKey(nil, 0, key))] = true
	}
	if len(seen) != 1000 {
		t.Errorf("1000 keys have %d abbreviations", len(seen))
	}
}

func TestMergedScanEnds(t *testing.T) {
	s := openMem(t)
	for i := range 4 {
		mustPut(t, s, base.ShardID(i), base.K(strings.Repeat("k", i+1), ""), 1, "v")
	}
	sn, err := s.NewSnapshot()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sn.Close() })
	end := s.replaced.begin(2)
	_, _, err = sn.ScanShards(allOf(4), PageRequest{}).Page(t.Context(), 0)
	wantErr(t, "a page with a shard that was replaced", err, base.ErrUnavailable)
	end()
	ms := sn.ScanShards(allOf(2), PageRequest{})
	if items, more, err := ms.Page(t.Context(), 0); err != nil || more || len(items) != 2 {
		t.Errorf("%d items of the shards that were not, more %v, %v", len(items), more, err)
	}
	ms.Close()
	if items, more, err := ms.Page(t.Context(), 0); err != nil || more || len(items) != 0 {
		t.Errorf("%d items after Close, more %v, %v", len(items), more, err)
	}
	mustClose(t, s)
	_, _, err = sn.ScanShards(allOf(2), PageRequest{}).Page(t.Context(), 0)
	wantErr(t, "a page of a closed store", err, base.ErrClosed)
}

// TestMergedScanOfLargeValues: what is read ahead of large values is kept for the next pages.
func TestMergedScanOfLargeValues(t *testing.T) {
	s := openMem(t)
	const n, size = 80, 64 << 10
	for i := range n {
		mustPut(t, s, base.ShardID(i%4), base.K(fmt.Sprintf("%03d", i), ""), 1, strings.Repeat(string(rune('a'+i%20)), size))
	}
	sn, err := s.NewSnapshot()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sn.Close() })
	for _, reverse := range []bool{false, true} {
		before := s.ScanSteps()
		ms, got := sn.ScanShards(allOf(4), PageRequest{Reverse: reverse, MaxBytes: 3 * size}), []base.Item(nil)
		for more := true; more; {
			var page []base.Item
			if page, more, err = ms.Page(t.Context(), 100); err != nil {
				t.Fatal(err)
			}
			got = append(got, page...)
		}
		ms.Close()
		for i, it := range got {
			if reverse {
				i = n - 1 - i
			}
			if it.Key.Primary != fmt.Sprintf("%03d", i) || string(it.Value) != strings.Repeat(string(rune('a'+i%20)), size) {
				t.Fatalf("item %d is %v with %d bytes", i, it.Key, len(it.Value))
			}
		}
		if steps := s.ScanSteps() - before; len(got) != n || steps > n {
			t.Errorf("%d items of %d in %d steps, want no item read twice", len(got), n, steps)
		}
	}
}
