package api_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
)

// byCityAndAll gives each row the same secondary in two groups.
var byCityAndAll = cache.OrderedIndex[person]{Name: "both", Keys: func(p person) []cache.Key {
	return []cache.Key{cache.K(p.City, cache.Tuple(p.Age)), cache.K("", cache.Tuple(p.Age))}
}}

func TestFindAnyMergesRangesAndResumesAnywhere(t *testing.T) {
	const rows = 300 // so that there are several pages
	c, ctx := cachetest.Open(t, cache.Options{Shards: 4}), t.Context()
	people := peopleIn(c, byCityAndAll)
	ranges := []cache.Range{
		cache.Primary("Oslo").Between(cache.Tuple(50), ""), cache.Primary(""), cache.Primary("Oslo").Between("", cache.Tuple(20)), cache.Primary("Rome"),
	}
	type hit struct{ age, row, inRange int }
	var hits []hit
	for n := range rows {
		p := person{City: []string{"Oslo", "Rome", "Bern"}[n%3], Age: n * 7 % 100}
		must(people.Put(ctx, personKey(n), p))
		for i, r := range ranges {
			if slices.ContainsFunc(byCityAndAll.Keys(p), r.Contains) {
				hits = append(hits, hit{p.Age, n, i})
			}
		}
	}
	slices.SortFunc(hits, func(a, b hit) int { return cmp.Or(a.age-b.age, a.row-b.row, a.inRange-b.inRange) })
	var want []string
	for _, h := range hits {
		want = append(want, fmt.Sprint(personKey(h.row), ranges[h.inRange].Start.Primary))
	}
	var cursor string
	for _, direction := range [][]cache.ReadOption{nil, {cache.Reverse()}} {
		for _, limit := range []int{0, 1, 7} {
			var got []string
			cursor = ""
			for before := -1; len(got) > before; {
				before = len(got)
				for m, err := range people.FindAny(ctx, byCityAndAll, ranges, append(direction, cache.Limit(limit), cache.From(cursor))...) {
					check(err)
					got, cursor = append(got, fmt.Sprint(m.Key, m.IndexKey.Primary)), m.Cursor()
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("with %d options and limit %d, the matches are %q, want %q", len(direction), limit, got, want)
			}
		}
		slices.Reverse(want)
	}
	wantIndexError(t, drain(people.FindAny(ctx, byCityAndAll, ranges[:3], cache.From(cursor))), cache.ErrInvalid, "cursor")
	wantIndexError(t, drain(people.Find(ctx, byCityAndAll, ranges[0], cache.From(cursor))), cache.ErrInvalid, "cursor")
	wantIndexError(t, drain(people.FindAny(ctx, byCityAndAll, append(ranges, cache.Primary("Oslo")))), cache.ErrInvalid, "overlap")
	wantIndexError(t, drain(people.FindAny(ctx, byCityAndAll, slices.Repeat(ranges, 17))), cache.ErrInvalid, "at most 64")
	wantIndexError(t, drain(people.FindAny(ctx, byCityAndAll, []cache.Range{cache.All()})), cache.ErrInvalid, "one primary")
	wantAges(t, people.FindAny(ctx, byCityAndAll, nil))
}

func TestCountSkipsStaleEntriesAndSeesItsTransaction(t *testing.T) {
	onEachTopology(t, func(t *testing.T, c *cache.Cache) {
		ctx, people, oslo := t.Context(), peopleIn(c, byAge), cache.Primary("Oslo")
		wantCount := func(table *cache.IndexedTable[person], r cache.Range, want int64) {
			t.Helper()
			if got, err := table.Count(ctx, byAge, r); err != nil || got != want {
				t.Errorf("%v has %d rows, want %d: %v", r, got, want, err)
			}
		}
		wantCount(people, oslo, 0)
		putPeople(c, people, 0, 300)
		must(c.Delete(ctx, personKey(3)))
		wantCount(people, oslo, 299)
		wantCount(people, oslo.Between("", cache.Tuple(10)), 9)
		must(c.Update(ctx, func(tx *cache.Tx) error {
			must(people.In(tx).Put(ctx, personKey(300), somePerson(300)))
			wantCount(people.In(tx), oslo, 300)
			return nil
		}))
		wantIndexError(t, second(people.Count(ctx, byTag, oslo)), cache.ErrInvalid, "declares no")
	})
}
