package api_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// A loop that writes between the pages of its Find ends, and gets each row once.
func TestFindLoopMeetsEachRowOnce(t *testing.T) {
	testkit.CITier(t)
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

// In a transaction, Find shows the rows as they were when its loop began, as RangeScan does.
func TestFindInATransactionIgnoresTheWritesOfItsLoop(t *testing.T) {
	const rows = 200
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{Shards: 2})
	people := peopleIn(c, byAge)
	putPeople(c, people, 0, rows)
	errDone := errors.New("done")
	for _, limit := range []int{0, rows - 10} {
		_, err := c.Update(ctx, func(tx *cache.Tx) error {
			people := people.In(tx)
			for n := range 20 { // their entries stay, so a Find with a limit needs a second scan
				check(tx.Delete(personKey(n)))
			}
			must(people.Put(ctx, personKey(150), person{City: "Oslo", Age: 150, Email: "before the loop"}))
			next := 20
			for m, err := range people.Find(ctx, byAge, cache.Primary("Oslo"), cache.Limit(limit)) {
				check(err)
				if m.Key != personKey(next) || m.Value.Email == "in the loop" || (m.Value.Email == "before the loop") != (next == 150) {
					t.Fatalf("limit %d: got %v with %q, want %v", limit, m.Key, m.Value.Email, personKey(next))
				}
				for n := next + 1; n < rows && next == 20; n++ {
					must(people.Put(ctx, personKey(n), person{City: "Oslo", Age: n + n%2*rows, Email: "in the loop"}))
				}
				if got := must(people.Get(ctx, personKey(rows-1))); got.Value.Email != "in the loop" {
					t.Fatalf("the loop does not see its own write: %+v", got)
				}
				next++
			}
			if next != rows {
				t.Errorf("limit %d: the loop has ended before row %d", limit, next)
			}
			return errDone
		})
		if !errors.Is(err, errDone) {
			t.Fatal(err)
		}
	}
}

// A scan of a table with a secondary prefix skips the other keys of each primary, also on a node without replicas.
func TestScanOfATableSkipsOtherKeys(t *testing.T) {
	if testkit.Simulate(t, TestScanOfATableSkipsOtherKeys) {
		return
	}
	ctx, network := t.Context(), cachetest.NewNetwork(t)
	member := network.Open(t.TempDir())
	schema := peopleSchema()
	schema.SecondaryPrefix = "m\xff"
	var want []cache.Key
	for n := range 12 {
		var ops []cache.Op
		for i := range n * n * 3 {
			ops = append(ops, cache.PutOp(cache.K(personKey(n).Primary, fmt.Sprint([]string{"a", "m", "n"}[i%3], i)), nil))
		}
		for i := range n % 3 {
			want = append(want, cache.K(personKey(n).Primary, fmt.Sprint(schema.SecondaryPrefix, i)))
			ops = append(ops, cache.PutOp(want[len(want)-1], []byte("{}")))
		}
		must(member.MultiPut(ctx, append(ops, cache.PutOp(personKey(n), nil))))
	}
	for _, c := range []*cache.Cache{member, network.WithoutReplicas(member, cache.Options{})} {
		counter := &itemCounter{Store: c}
		people := must(cache.NewIndexedTable(counter, schema))
		for _, reverse := range []bool{false, true} {
			var opts []cache.ReadOption
			if reverse {
				opts = append(opts, cache.Reverse())
			}
			var got []cache.Key
			counter.items = 0
			for row, err := range people.RangeScan(ctx, cache.All(), opts...) {
				check(err)
				got = append(got, row.Key)
			}
			if reverse {
				slices.Reverse(got)
			}
			if !slices.Equal(got, want) || counter.items != len(want) {
				t.Errorf("reverse %t: the scan has read %d items, and yielded %v", reverse, counter.items, got)
			}
		}
	}
}

// itemCounter counts the items that scans read.
type itemCounter struct {
	cache.Store
	items int
}

func (s *itemCounter) RangeScan(ctx context.Context, r cache.Range, opts ...cache.ReadOption) iter.Seq2[cache.Item, error] {
	return func(yield func(cache.Item, error) bool) {
		for item, err := range s.Store.RangeScan(ctx, r, opts...) {
			s.items++
			if !yield(item, err) {
				return
			}
		}
	}
}
