package api_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

type person struct {
	Email string
	City  string
	Age   int
	Tags  []string
}

var (
	byEmail = cache.UniqueIndex[person]{Name: "email", Values: func(p person) []string { return []string{p.Email} }}
	byAge   = cache.OrderedIndex[person]{Name: "age", Keys: func(p person) []cache.Key {
		return []cache.Key{cache.K(p.City, cache.Tuple(p.Age))}
	}}
	byTag = cache.OrderedIndex[person]{Name: "tag", Keys: func(p person) (keys []cache.Key) {
		for _, tag := range p.Tags {
			keys = append(keys, cache.K("tags", tag))
		}
		return keys
	}}
)

func peopleSchema(indexes ...cache.Index[person]) cache.Schema[person] {
	return cache.Schema[person]{Name: "people", PrimaryPrefix: "person/", Codec: cache.StrictJSON[person](), Indexes: indexes}
}

func peopleIn(s cache.Store, indexes ...cache.Index[person]) *cache.IndexedTable[person] {
	return must(cache.NewIndexedTable(s, peopleSchema(indexes...)))
}

func personKey(n int) cache.Key { return cache.K(fmt.Sprintf("person/%08d", n), "") }

func somePerson(n int) person {
	return person{Email: fmt.Sprintf("p%d@example.com", n), City: "Oslo", Age: n}
}

// putPeople writes the people from first to before end, in transactions.
func putPeople(c *cache.Cache, table *cache.IndexedTable[person], first, end int) {
	for ; first < end; first += 200 {
		must(c.Update(context.Background(), func(tx *cache.Tx) (err error) {
			for n := first; n < min(first+200, end) && err == nil; n++ {
				_, err = table.In(tx).Put(tx.Context(), personKey(n), somePerson(n))
			}
			return err
		}))
	}
}

func agesOf(matches iter.Seq2[cache.Match[person], error]) (ages []int) {
	for m, err := range matches {
		check(err)
		ages = append(ages, m.Value.Age)
	}
	return ages
}

func wantAges(t *testing.T, matches iter.Seq2[cache.Match[person], error], want ...int) {
	t.Helper()
	if got := agesOf(matches); !slices.Equal(got, want) {
		t.Errorf("found the ages %v, want %v", got, want)
	}
}

// wantIndexError requires a write or lookup that was refused with a kind, and with some words.
func wantIndexError(t *testing.T, err, kind error, words ...string) {
	t.Helper()
	detail, ok := errors.AsType[*cache.Error](err)
	if !ok || !errors.Is(err, kind) || detail.Outcome != cache.OutcomeNotApplied || detail.Op == "" || detail.Shard != -1 {
		t.Errorf("got %v (%#v), want %v", err, detail, kind)
		return
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("%q lacks %q", err, word)
		}
	}
}

func wantEntries(t *testing.T, c *cache.Cache, want int64) {
	t.Helper()
	wantKeysUnder(t, c, cache.TablePrefix+"e", want)
}

func TestInvalidSchemasAreRefused(t *testing.T) {
	c := cachetest.Open(t, cache.Options{})
	for want, change := range map[string]func(*cache.Schema[person]){
		"Name must be":           func(s *cache.Schema[person]) { s.Name = "a\nb" },
		"PrimaryPrefix is empty": func(s *cache.Schema[person]) { s.PrimaryPrefix = "" },
		"covers reserved keys":   func(s *cache.Schema[person]) { s.PrimaryPrefix = "_" },
		"at most 200 bytes":      func(s *cache.Schema[person]) { s.SecondaryPrefix = strings.Repeat("x", 201) },
		"Codec is nil":           func(s *cache.Schema[person]) { s.Codec = nil },
		"index 1 needs a Name":   func(s *cache.Schema[person]) { s.Indexes = append(s.Indexes, nil) },
		"two indexes":            func(s *cache.Schema[person]) { s.Indexes = append(s.Indexes, byEmail) },
		"no Keys function":       func(s *cache.Schema[person]) { s.Indexes[0] = cache.OrderedIndex[person]{Name: "x"} },
		"no Values function":     func(s *cache.Schema[person]) { s.Indexes[0] = cache.UniqueIndex[person]{Name: "x"} },
		"at most 32":             func(s *cache.Schema[person]) { s.Indexes = slices.Repeat(s.Indexes, 33) },
	} {
		schema := peopleSchema(byEmail)
		change(&schema)
		wantIndexError(t, second(cache.NewIndexedTable(c, schema)), cache.ErrInvalid, want)
	}
	wantIndexError(t, second(cache.NewIndexedTable(nil, peopleSchema())), cache.ErrInvalid, "nil")
	wantIndexError(t, second(cache.NewIndexedTable(cache.Remote(c), peopleSchema())), cache.ErrInvalid, "remote")
}

func TestLargestSchemaWorks(t *testing.T) {
	ctx, schema := t.Context(), peopleSchema()
	schema.PrimaryPrefix = strings.Repeat("\x01", 200)
	schema.SecondaryPrefix = strings.Repeat("\x00", 200)
	for i := range 32 {
		schema.Indexes = append(schema.Indexes, cache.UniqueIndex[person]{Name: fmt.Sprintf("%064d", i), Values: byEmail.Values})
	}
	table := must(cache.NewIndexedTable(cachetest.Open(t, cache.Options{}), schema))
	key := cache.K(strings.Repeat("\x01", cache.MaxPrimaryBytes), strings.Repeat("\x00", cache.MaxSecondaryBytes))
	row := person{Email: strings.Repeat("long", 10_000)}
	must(table.Put(ctx, key, row))
	if got := must(table.Lookup(ctx, schema.Indexes[31].(cache.UniqueIndex[person]), row.Email)); got.Key != key {
		t.Errorf("found %v", got.Key)
	}
}

func TestNewIndexedTableNeedsNoBuild(t *testing.T) {
	ctx, people := t.Context(), peopleIn(cachetest.Open(t, cache.Options{}), byEmail, byAge)
	wantIndexError(t, second(people.Lookup(ctx, byEmail, "ann@example.com")), cache.ErrNotFound)
	wantAges(t, people.Find(ctx, byAge, cache.Primary("")))
	must(people.Repair(ctx))
	version := must(people.Put(ctx, personKey(1), person{Email: "ann@example.com", Age: 30}))
	if got := must(people.Lookup(ctx, byEmail, "ann@example.com")); got.Key != personKey(1) || got.Version != version || got.Value.Age != 30 {
		t.Errorf("found %+v", got)
	}
	wantAges(t, people.Find(ctx, byAge, cache.Primary("")), 30)

	err := second(people.Put(ctx, personKey(2), person{Email: "ann@example.com"}))
	wantIndexError(t, err, cache.ErrDuplicate, "put person/00000002", `"email"`, "person/00000001")
	want := cache.DuplicateError{Table: "people", Index: "email", Key: personKey(2), Other: personKey(1)}
	if got, ok := errors.AsType[*cache.DuplicateError](err); !ok || *got != want || strings.Contains(err.Error(), "ann@") || cache.Retryable(err) {
		t.Errorf("%v: %+v", err, got)
	}
	if old := must(people.Delete(ctx, personKey(1))); old != version {
		t.Errorf("deleted version %d, want %d", old, version)
	}
	must(people.Put(ctx, personKey(2), person{Email: "ann@example.com"}))
}

func TestIndexedTableRefusesBadCalls(t *testing.T) {
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{})
	people, outside := peopleIn(c, byEmail, byAge), cache.K("other/1", "")
	putPeople(c, people, 0, 3)
	var cursor string
	for m := range people.Find(ctx, byAge, cache.Primary("Oslo")) {
		cursor = m.Cursor()
	}
	find := func(r cache.Range, opts ...cache.ReadOption) error { return drain(people.Find(ctx, byAge, r, opts...)) }
	for _, test := range []struct {
		err  error
		want string
	}{
		{second(people.Put(ctx, outside, person{})), `primary prefix "person/"`},
		{second(people.Delete(ctx, outside)), "outside"},
		{second(people.Get(ctx, outside)), "outside"},
		{second(people.MultiGet(ctx, []cache.Key{personKey(1), outside})), "outside"},
		{second(people.Update(ctx, outside, func(*cache.Entry[person]) error { return nil })), "outside"},
		{second(people.Update(ctx, personKey(1), nil)), "nil"},
		{second(people.Lookup(ctx, byEmail, "x", cache.Stale(time.Second))), "Stale"},
		{second(people.Lookup(ctx, cache.UniqueIndex[person]{Name: "age"}, "x")), "Schema.Indexes"},
		{drain(people.Find(ctx, byTag, cache.Primary("x"))), "Schema.Indexes"},
		{find(cache.All()), "one primary"},
		{find(cache.Primary("Oslo"), cache.After(personKey(1))), "After"},
		{find(cache.Primary("Oslo"), cache.From(cache.Item{Key: personKey(1)}.Cursor())), "belongs to a scan"},
		{find(cache.Primary("Rome"), cache.From(cursor)), "another index or primary"},
		{drain(people.RangeScan(ctx, cache.All(), cache.From(cursor))), "belongs to an index"},
		{drain(people.RangeScan(ctx, cache.All().Prefix("x"))), "Prefix"},
		{people.Build(ctx, cache.Pace(0)), "Pace"},
		{people.Build(ctx, cache.CheckOnly()), "only to Repair"},
		{people.Build(ctx, nil), "nil"},
		{c.View(ctx, func(tx *cache.Tx) error { return people.In(tx).Build(ctx) }), "inside"},
		{peopleIn(struct{ cache.Store }{c}).Drop(ctx, "age"), "DeleteRange"},
	} {
		wantIndexError(t, test.err, cache.ErrInvalid, test.want)
	}
	check(people.Drop(ctx, "age"))
	check(people.Build(ctx))
	wantIndexError(t, find(cache.Primary("Oslo"), cache.From(cursor)), cache.ErrInvalid, "rebuilt")
}

// A refused write leaves nothing in a transaction that commits all the same.
func TestRefusedIndexedWritesLeaveNothing(t *testing.T) {
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{Limits: cache.LimitOptions{MaxBatchOps: 8, MaxValueBytes: 5000}})
	people := peopleIn(c, byEmail, byTag)
	refuse := func(key cache.Key, row person, kind error, word string, opts ...cache.WriteOption) {
		t.Helper()
		version := must(c.Update(ctx, func(tx *cache.Tx) error {
			wantIndexError(t, second(people.In(tx).Put(ctx, key, row, opts...)), kind, word)
			return nil
		}))
		if version != 0 {
			t.Errorf("a write that failed with %q has left something", word)
		}
	}
	many := person{Email: "new", Tags: strings.Split("abcdefgh", "")}
	refuse(personKey(1), many, cache.ErrTooLarge, "operations") // not even the record
	must(people.Put(ctx, personKey(1), person{Email: "ann", Tags: []string{"old"}}))
	refuse(personKey(1), many, cache.ErrTooLarge, "operations")
	refuse(personKey(1), person{City: strings.Repeat("x", 5000)}, cache.ErrTooLarge, "value")
	refuse(personKey(1), person{Tags: []string{"a", strings.Repeat("x", 3061)}}, cache.ErrTooLarge, `index "tag"`)
	refuse(personKey(1), person{Email: "new"}, cache.ErrVersionMismatch, "want absent", cache.IfAbsent())
	refuse(personKey(2), person{Email: "ann", Tags: []string{"a"}}, cache.ErrDuplicate, "email")
	wantEntries(t, c, 2)

	longest := strings.Repeat("x", cache.MaxSecondaryBytes-4-len("00000001"))
	must(people.Put(ctx, personKey(1), person{Age: 1, Tags: []string{longest}}))
	wantAges(t, people.Find(ctx, byTag, cache.Primary("tags").Between(longest, longest+strings.Repeat("\x00", 5000))), 1)
}

func TestIndexedWritesWithRequestIDs(t *testing.T) {
	ctx, people := t.Context(), peopleIn(cachetest.Open(t, cache.Options{}), byEmail)
	id := cache.WithRequestID(cache.NewRequestID())
	first := must(people.Put(ctx, personKey(1), somePerson(1), id, cache.IfAbsent(), cache.TTL(time.Hour)))
	if again := must(people.Put(ctx, personKey(1), somePerson(1), id, cache.IfAbsent(), cache.TTL(time.Hour))); again != first {
		t.Errorf("the retry returns version %d, want %d", again, first)
	}
	for _, err := range []error{
		second(people.Put(ctx, personKey(1), somePerson(2), id, cache.IfAbsent(), cache.TTL(time.Hour))),
		second(people.Put(ctx, personKey(2), somePerson(1), id, cache.IfAbsent(), cache.TTL(time.Hour))),
		second(people.Delete(ctx, personKey(1), id)),
		second(people.Update(ctx, personKey(1), func(*cache.Entry[person]) error { return nil }, id)),
	} {
		wantIndexError(t, err, cache.ErrRequestReused)
	}
	for _, n := range []int{1, 2} {
		id := cache.WithRequestID(cache.NewRequestID())
		old := must(people.Delete(ctx, personKey(n), id))
		must(people.Put(ctx, personKey(n), somePerson(n)))
		if again := must(people.Delete(ctx, personKey(n), id)); (again != 0) != (old != 0) || (old != 0) != (n == 1) {
			t.Errorf("deleting row %d returns version %d, and its retry %d", n, old, again)
		}
		must(people.Get(ctx, personKey(n)))
	}
}

// JSON replaces invalid UTF-8, so two different strings are stored alike.
func TestIndexesUseTheStoredValue(t *testing.T) {
	ctx, people := t.Context(), peopleIn(cachetest.Open(t, cache.Options{}), byEmail)
	must(people.Put(ctx, personKey(1), person{Email: "j\xf6rg"}))
	wantIndexError(t, second(people.Put(ctx, personKey(2), person{Email: "j\xfcrg"})), cache.ErrDuplicate)
	must(people.Lookup(ctx, byEmail, "j\ufffdrg"))
}

// newerPerson has a field that the codec of person refuses.
type newerPerson struct {
	person
	Newer int
}

func TestRowsThatDoNotDecode(t *testing.T) {
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{})
	people := peopleIn(c, byEmail, byAge)
	putPeople(c, people, 0, 4)
	newerRows := must(cache.NewIndexedTable(c, cache.Schema[newerPerson]{
		Name: "people", PrimaryPrefix: "person/", Codec: cache.JSON[newerPerson](), Indexes: []cache.Index[newerPerson]{
			cache.UniqueIndex[newerPerson]{Name: "email", Values: func(p newerPerson) []string { return byEmail.Values(p.person) }},
			cache.OrderedIndex[newerPerson]{Name: "age", Keys: func(p newerPerson) []cache.Key { return byAge.Keys(p.person) }},
		},
	}))
	for _, n := range []int{1, 2} {
		must(newerRows.Put(ctx, personKey(n), newerPerson{person: somePerson(n), Newer: 1}))
	}
	var found []string
	for m, err := range people.Find(ctx, byAge, cache.Primary("Oslo")) {
		found = append(found, fmt.Sprint(m.Key == personKey(len(found)) && m.Cursor() != "", errors.Is(err, cache.ErrDecode)))
	}
	if want := []string{"true false", "true true", "true true", "true false"}; !slices.Equal(found, want) {
		t.Errorf("found %q, want %q", found, want)
	}
	wantIndexError(t, second(people.Lookup(ctx, byEmail, somePerson(1).Email)), cache.ErrDecode, "person/00000001")
	wantIndexError(t, second(people.Put(ctx, personKey(9), somePerson(1))), cache.ErrDecode, "put person/00000009", "person/00000001")
	newer := peopleIn(c, byEmail, byAge, byTag)
	wantIndexError(t, newer.Build(ctx), cache.ErrDecode, "person/00000001")
	report, err := newer.Repair(ctx)
	if !errors.Is(err, cache.ErrDecode) || report.Unindexed != 2 || len(report.Problems) != 2 || report.Removed != 0 {
		t.Errorf("%+v: %v", report, err)
	}
	must(newer.Put(ctx, personKey(1), somePerson(7)))
	must(newer.Delete(ctx, personKey(2)))
	check(newer.Build(ctx))
	wantAges(t, newer.Find(ctx, byAge, cache.Primary("Oslo")), 0, 3, 7)
}

func TestEntriesExpireWithTheirRows(t *testing.T) {
	if testkit.Simulate(t, TestEntriesExpireWithTheirRows) {
		return
	}
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{Shards: 2})
	people := peopleIn(c, byEmail, byAge)
	for n := range 4 {
		must(people.Put(ctx, personKey(n), somePerson(n), cache.TTL(time.Second)))
	}
	must(people.Put(ctx, personKey(1), somePerson(11), cache.KeepTTL()))
	must(people.Put(ctx, personKey(2), somePerson(2)))
	must(people.Update(ctx, personKey(3), func(e *cache.Entry[person]) error {
		e.ExpiresAt = e.ExpiresAt.Add(time.Hour)
		return nil
	}))
	time.Sleep(2 * time.Second)
	wantAges(t, people.Find(ctx, byAge, cache.Primary("Oslo")), 2, 3)
	wantEntries(t, c, 4)
	must(people.Put(ctx, personKey(5), somePerson(0)))
}

// viewCounter counts the pages of a Find.
type viewCounter struct {
	cache.Store
	views int
}

func (s *viewCounter) View(ctx context.Context, fn func(*cache.Tx) error, opts ...cache.TxOption) error {
	s.views++
	return s.Store.View(ctx, fn, opts...)
}

func TestFindReadsBoundedPages(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFindReadsBoundedPages) { // so that the cache does not remove the stale entries meanwhile
		return
	}
	const stale, rows = 20_000, 20_600
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{})
	counter := &viewCounter{Store: c}
	people := peopleIn(counter, byAge)
	putPeople(c, people, 0, rows)
	check(c.DeleteRange(ctx, cache.Range{End: personKey(stale)}))
	want := func(views, first, count int, opts ...cache.ReadOption) {
		t.Helper()
		counter.views = 0
		got := agesOf(people.Find(ctx, byAge, cache.Primary("Oslo"), opts...))
		if len(got) != count || got[0] != first || len(slices.Compact(got)) != count || counter.views != views {
			t.Errorf("%d rows from %d in %d views, want %d from %d in %d", len(got), got[0], counter.views, count, first, views)
		}
	}
	want(2, stale, 1, cache.Limit(1))
	want(4, stale, 600)
	want(1, rows-1, 256, cache.Reverse(), cache.Limit(256))
	want(2, rows-1, 257, cache.Reverse(), cache.Limit(257))
	for n := rows - 10; n < rows; n++ {
		must(people.Put(ctx, personKey(n), person{City: "Oslo", Age: n, Email: strings.Repeat("x", 900<<10)}))
	}
	want(2, rows-1, 10, cache.Reverse(), cache.Limit(10))
}

// A loop that moves its rows further along the index meets each of them once.
func TestFindInATransactionIgnoresItsOwnMoves(t *testing.T) {
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{})
	people := peopleIn(c, byAge)
	putPeople(c, people, 0, 300)
	for _, limit := range []int{0, 1000} {
		visits := 0
		must(c.Update(ctx, func(tx *cache.Tx) error {
			for m, err := range people.In(tx).Find(ctx, byAge, cache.Primary("Oslo"), cache.Limit(limit)) {
				check(err)
				visits++
				m.Value.Age += 1000
				must(people.In(tx).Put(ctx, m.Key, m.Value))
			}
			return nil
		}))
		if visits != 300 {
			t.Errorf("limit %d: %d visits of 300 rows", limit, visits)
		}
	}
}

func TestIndexedTableSeesOnlyItsRows(t *testing.T) {
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{})
	schema := peopleSchema(byEmail)
	schema.SecondaryPrefix = "row"
	people := must(cache.NewIndexedTable(c, schema))
	row := func(n int) cache.Key { return cache.K(personKey(n).Primary, "row") }
	next, stop := iter.Pull2(people.Watch(ctx, cache.All(), cache.Limit(4)))
	defer stop()
	next()
	for n := range 3 {
		must(c.Update(ctx, func(tx *cache.Tx) error {
			must(people.In(tx).Put(ctx, row(n), somePerson(n)))
			return errors.Join(tx.Put(personKey(n), nil), tx.Put(cache.K(row(n).Primary, "z"), nil), tx.Put(cache.K("other", "row"), nil))
		}))
	}
	for r, want := range map[cache.Range]int{cache.All(): 2, cache.Primary(row(1).Primary): 1, cache.Primary("other"): 0} {
		if got := primariesBy(people.RangeScan(ctx, r, cache.Limit(2)), func(e cache.Entry[person]) string { return e.Key.Secondary }); !slices.Equal(got, slices.Repeat([]string{"row"}, want)) {
			t.Errorf("a scan of %v yields %q", r, got)
		}
	}
	// With a request ID, a deletion is one event for the whole range.
	check(c.DeleteRange(ctx, cache.Primary(row(0).Primary).Prefix("z"), cache.WithRequestID(cache.NewRequestID())))
	check(c.DeleteRange(ctx, cache.Primary(row(1).Primary), cache.WithRequestID(cache.NewRequestID())))
	var events []string
	for e, err, ok := next(); ok; e, err, ok = next() {
		check(err)
		if e.Kind != cache.EventCurrent {
			events = append(events, fmt.Sprint(e.Value.Age, e.Removes(row(1)), e.More))
		}
	}
	if want := []string{"0 false false", "1 false false", "2 false false", "0 true false"}; !slices.Equal(events, want) {
		t.Errorf("got the events %q, want %q", events, want)
	}
}

func TestTablesCannotShareRows(t *testing.T) {
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{})
	put := func(name, primary, secondary string) error {
		schema := cache.Schema[person]{Name: name, PrimaryPrefix: primary, SecondaryPrefix: secondary, Codec: cache.JSON[person]()}
		return second(must(cache.NewIndexedTable(c, schema)).Put(ctx, cache.K(primary, secondary), person{}))
	}
	var creators errgroup.Group
	for n := range 50 {
		creators.Go(func() error { return put("tenant", fmt.Sprintf("t/%d/", n), "a/") })
	}
	check(creators.Wait())
	check(put("other", "t/", "b/"))
	wantIndexError(t, put("renamed", "t/1/", "a/"), cache.ErrSchemaMismatch, `belong to table "tenant"`)
	for _, prefixes := range [][2]string{{"t/", "a/"}, {"t/1/x", "a/"}, {"t/1/", "a"}, {"t/1/", "a/b"}} {
		wantIndexError(t, put("tenant", prefixes[0], prefixes[1]), cache.ErrSchemaMismatch, `overlaps table "tenant"`, "cachectl tables drop")
	}
}

// A unique index must not go unenforced in silence, because its table could not be recognized as new.
func TestNewTableAmongManyOtherKeys(t *testing.T) {
	testkit.CITier(t)
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{})
	var ops []cache.Op
	for n := range 10_000 {
		ops = append(ops, cache.PutOp(personKey(n), nil))
	}
	for batch := range slices.Chunk(ops, 1000) {
		must(c.MultiPut(ctx, batch))
	}
	schema := peopleSchema(byEmail)
	schema.SecondaryPrefix = "row"
	people, key := must(cache.NewIndexedTable(c, schema)), cache.K("person/", "row")
	wantIndexError(t, second(people.Put(ctx, key, person{})), cache.ErrIndexNotReady, "call Build")
	check(people.Build(ctx))
	must(people.Put(ctx, key, person{}))
}

func TestIndexedTablesWaitForFinalization(t *testing.T) {
	ctx := t.Context()
	c := cachetest.Open(t, cachetest.WithFormat(t, 7, cache.Options{Dir: t.TempDir(), NodeID: "n", Shards: 2}))
	people := peopleIn(c, byEmail)
	wantIndexError(t, second(people.Put(ctx, personKey(1), person{})), cache.ErrUnavailable, "upgrade finalize")
	wantIndexError(t, people.Build(ctx), cache.ErrUnavailable, "upgrade finalize")
	check(people.DropAll(ctx))
	wantKeysUnder(t, c, cache.TablePrefix, 0)
	check(c.Admin().FinalizeUpgrade(ctx))
	must(people.Put(ctx, personKey(1), person{}))
}

func TestIndexesHaveThePermissionsOfAllTheirRows(t *testing.T) {
	const readWrite = cache.MayRead | cache.MayWrite
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{})
	rows, vip, stored := cache.PrimaryPrefix("person/"), cache.OneKey(personKey(7)), cache.PrimaryPrefix(cache.TablePrefix)
	roles := 0
	as := func(rules ...cache.Rule) *cache.Session {
		roles++
		name := fmt.Sprint("role", roles)
		check(c.Admin().PutRole(ctx, cache.Role{Name: name, Rules: rules}))
		return must(c.AsPrincipal(ctx, cache.Principal{Name: "ann", Roles: []string{name}}))
	}
	for n, owner := range []*cache.Session{
		as(cache.Rule{Range: rows, Allow: readWrite}),
		as(cache.Rule{Allow: readWrite}, cache.Rule{Range: cache.PrimaryPrefix("secret/"), Deny: readWrite}),
	} {
		people := peopleIn(owner, byEmail, byAge)
		must(people.Put(ctx, personKey(n), somePerson(n)))
		for _, err := range []error{people.Drop(ctx, "age"), people.DropAll(ctx), owner.Admin().SuspendIndexes(ctx, "people")} {
			wantError(t, "a change of the indexes by a writer", err, cache.ErrPermission)
		}
		operator := as(cache.Rule{Range: rows, Allow: readWrite}, cache.Rule{Allow: cache.MayOperate})
		check(errors.Join(peopleIn(operator).Drop(ctx, "age"), people.Build(ctx), second(people.Repair(ctx))))
		wantIndexError(t, drain(owner.RangeScan(ctx, stored)), cache.ErrPermission)
	}
	reader := peopleIn(as(cache.Rule{Range: rows, Allow: cache.MayRead}), byEmail, byAge)
	wantAges(t, reader.Find(ctx, byAge, cache.Primary("Oslo")), 0, 1)
	must(reader.Repair(ctx, cache.CheckOnly()))
	wantIndexError(t, reader.Drop(ctx, "age"), cache.ErrPermission, "MayOperate")
	readingOperator := peopleIn(as(cache.Rule{Range: rows, Allow: cache.MayRead}, cache.Rule{Allow: cache.MayOperate}))
	wantIndexError(t, readingOperator.Drop(ctx, "age"), cache.ErrPermission, "MayWrite", `"person/"`)

	var keys []cache.Key
	for item := range c.RangeScan(ctx, stored) {
		keys = append(keys, item.Key)
	}
	writer := as(cache.Rule{Allow: readWrite})
	for _, key := range keys {
		for _, err := range []error{
			second(writer.Delete(ctx, key)), writer.DeleteRange(ctx, cache.Primary(key.Primary)),
			second(writer.MultiPut(ctx, []cache.Op{cache.PutOp(key, nil)})),
			second(writer.MultiPut(ctx, []cache.Op{cache.DeleteRangeOp(cache.Primary(key.Primary))})),
		} {
			wantError(t, "a writer's change of "+key.String(), err, cache.ErrPermission)
		}
	}
	for _, s := range []*cache.Session{
		as(cache.Rule{Allow: readWrite}, cache.Rule{Range: vip, Deny: readWrite}),
		as(cache.Rule{Range: cache.PrimaryPrefix("person/0"), Allow: readWrite}, cache.Rule{Range: stored, Allow: readWrite}),
		as(cache.Rule{Allow: readWrite}, cache.Rule{Range: stored, Deny: readWrite}),
	} {
		people := peopleIn(s, byEmail, byAge)
		must(people.Get(ctx, personKey(1)))
		wantIndexError(t, second(people.Lookup(ctx, byEmail, "x")), cache.ErrPermission, "MayRead", `whole primary prefix "person/"`)
		wantIndexError(t, second(people.Put(ctx, personKey(1), person{})), cache.ErrPermission, "put person/00000001", `"person/"`)
		for _, key := range keys {
			for _, err := range []error{
				second(s.Get(ctx, key)), second(s.Delete(ctx, key)), drain(s.RangeScan(ctx, cache.Primary(key.Primary))),
				drain(s.Watch(ctx, cache.Primary(key.Primary))), s.DeleteRange(ctx, cache.Primary(key.Primary)), second(s.Count(ctx, stored)),
			} {
				wantError(t, key.String(), err, cache.ErrPermission)
			}
		}
		wantError(t, "Tables", second(s.Admin().Tables(ctx)), cache.ErrPermission)
	}
	if tables := must(as(cache.Rule{Allow: cache.MayMonitor}).Admin().Tables(ctx)); len(tables) != 1 || len(keys) != 5 {
		t.Errorf("%d keys, and the tables %+v", len(keys), tables)
	}
}

// All writes of a table read its record, but those that contend for different rows must not wait for one another.
func TestHotRowsOfATableAreIndependent(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestHotRowsOfATableAreIndependent) {
		return
	}
	const callersPerRow, updates = 4, 10
	c := cachetest.NewNetwork(t).Cluster(3)[0]
	people := peopleIn(c, byEmail, byAge)
	putPeople(c, people, 0, 8)
	took := func(rows int, opts ...cache.TxOption) time.Duration {
		began := time.Now()
		var callers errgroup.Group
		for i := range rows * callersPerRow {
			callers.Go(func() (err error) {
				for n := 0; n < updates && err == nil; n++ {
					_, err = people.Update(t.Context(), personKey(i%rows), func(e *cache.Entry[person]) error {
						e.Value.Age++
						return nil
					}, opts...)
				}
				return err
			})
		}
		check(callers.Wait())
		return time.Since(began)
	}
	for _, opts := range [][]cache.TxOption{nil, {cache.Pipelined()}} {
		one, eight := took(1, opts...), took(8, opts...)
		t.Logf("%d options: one row takes %v of simulated time, and eight take %v", len(opts), one, eight)
		if eight > 3*one {
			t.Error("the rows are updated one at a time")
		}
	}
}
