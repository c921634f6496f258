package api_test

import (
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
)

// A loop that writes between the pages of its Find ends, and gets each row once.
func TestFindLoopMeetsEachRowOnce(t *testing.T) {
	const rows = 600
	for name, step := range map[string]func(people *cache.IndexedTable[person], m cache.Match[person], sign int){
		"moves it past the end": func(people *cache.IndexedTable[person], m cache.Match[person], sign int) {
			m.Value.Age += sign * 2 * rows
			must(people.Put(t.Context(), m.Key, m.Value))
		},
		"moves it among later rows": func(people *cache.IndexedTable[person], m cache.Match[person], sign int) {
			m.Value.Age += sign * rows / 2
			must(people.Put(t.Context(), m.Key, m.Value))
		},
		"appends another": func(people *cache.IndexedTable[person], m cache.Match[person], sign int) {
			m.Value.Age += sign * 2 * rows
			must(people.Put(t.Context(), cache.K(m.Key.Primary+"+", ""), m.Value))
		},
		"rewrites the entries of later rows": func(people *cache.IndexedTable[person], m cache.Match[person], sign int) {
			if later := m.Value.Age + sign*rows/2; later >= 0 && later < rows {
				must(people.Put(t.Context(), personKey(later), somePerson(later), cache.TTL(time.Hour)))
			}
		},
	} {
		for sign, opts := range map[int][]cache.ReadOption{1: nil, -1: {cache.Reverse()}} {
			c := cachetest.Open(t, cache.Options{Shards: 2})
			people := peopleIn(c, byAge)
			putPeople(c, people, 0, rows)
			visits, seen := 0, map[cache.Key]bool{}
			for m, err := range people.Find(t.Context(), byAge, cache.Primary("Oslo"), append(opts, cache.Limit(2*rows))...) {
				check(err)
				visits++
				seen[m.Key] = true
				step(people, m, sign)
			}
			if visits != rows || len(seen) != rows {
				t.Errorf("a loop in direction %d that %s makes %d visits to %d of %d rows", sign, name, visits, len(seen), rows)
			}
		}
	}
}

// A row with several keys is yielded for each one that it had when the loop first met it.
func TestFindLoopKeepsTheOtherKeysOfARow(t *testing.T) {
	const rows = 300
	ctx, people := t.Context(), peopleIn(cachetest.Open(t, cache.Options{Shards: 2}), byTag)
	for n := range rows {
		must(people.Put(ctx, personKey(n), person{Tags: []string{"a", "c"}}))
	}
	visits := map[string]int{}
	for m, err := range people.Find(ctx, byTag, cache.Primary("tags")) {
		check(err)
		visits[m.IndexKey.Secondary]++
		must(people.Put(ctx, m.Key, person{Tags: []string{"a", "b", "c"}}, cache.TTL(time.Hour)))
	}
	if len(visits) != 2 || visits["a"] != rows || visits["c"] != rows {
		t.Errorf("the visits by tag are %v", visits)
	}
}

func TestFindInTheEmptyGroup(t *testing.T) {
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{Shards: 2})
	people, group := peopleIn(c, byAge), cache.Primary("")
	for n := range 5 {
		must(people.Put(ctx, personKey(n), person{Age: n}))
	}
	wantAges(t, people.Find(ctx, byAge, group.Between(cache.Tuple(1), cache.Tuple(4))), 1, 2, 3)
	wantAges(t, people.Find(ctx, byAge, group.Between(cache.Tuple(3), "")), 3, 4)
	wantAges(t, people.Find(ctx, byAge, group.Between("", cache.Tuple(4)).Between(cache.Tuple(2), ""), cache.Reverse()), 3, 2)
	wantAges(t, people.Find(ctx, byAge, group.Prefix(cache.Tuple(2))), 2)
	for _, r := range []cache.Range{group.Prefix("a"), group.Between("", "a")} {
		wantError(t, "a scan of "+r.String(), drain(c.RangeScan(ctx, r)), cache.ErrInvalid)
	}
}
