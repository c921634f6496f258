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

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// openWithPeople returns a cache with small batches, and people who were written without an indexed table.
func openWithPeople(t *testing.T, rows int) *cache.Cache {
	c := cachetest.Open(t, cache.Options{Shards: 4, Limits: cache.LimitOptions{MaxBatchOps: 10}})
	for n := range rows {
		must(cache.NewTable(c, cache.JSON[person]()).Put(t.Context(), personKey(n), somePerson(n)))
	}
	return c
}

// openUnguarded returns a cache whose upgrade from 0.6.0 is not finalized, so that writes can bypass its tables.
func openUnguarded(t *testing.T, limits cache.LimitOptions) *cache.Cache {
	return cachetest.Open(t, cachetest.WithFormat(t, base.Format060, cache.Options{Dir: t.TempDir(), NodeID: "n", Shards: 4, Limits: limits}))
}

// stopAt returns a context that ends once a job has passed a number of rows and entries, and the option that ends it.
func stopAt(t *testing.T, keys int64) (context.Context, cache.IndexOption) {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	return ctx, cache.OnIndexProgress(func(p cache.IndexProgress) {
		if p.Rows+p.Entries >= keys {
			cancel()
		}
	})
}

// firstProgress returns an option that stores the first report of a job.
func firstProgress(first *cache.IndexProgress) cache.IndexOption {
	return cache.OnIndexProgress(func(p cache.IndexProgress) {
		if *first == (cache.IndexProgress{}) {
			*first = p
		}
	})
}

func wantIndexes(t *testing.T, c *cache.Cache, want string) {
	t.Helper()
	var got []string
	for _, table := range must(c.Admin().Tables(t.Context())) {
		indexes := []string{}
		for _, index := range table.Indexes {
			state := string(index.State)
			if index.Unverified {
				state += " unverified"
			}
			indexes = append(indexes, fmt.Sprintf("{%s %t %s %d}", index.Name, index.Unique, state, index.BuiltRows))
		}
		got = append(got, fmt.Sprint(table.Name, indexes, table.Error))
	}
	if strings.Join(got, " ") != want {
		t.Errorf("the tables are %q, want %q", got, want)
	}
}

func TestIndexIsAddedAndDropped(t *testing.T) {
	ctx, c := t.Context(), openWithPeople(t, 100)
	older, newer := peopleIn(c), peopleIn(c, byEmail, byAge)
	lookup := func() error { return second(newer.Lookup(ctx, byEmail, somePerson(99).Email)) }
	wantIndexError(t, lookup(), cache.ErrIndexNotReady, "call Build")
	must(older.Put(ctx, personKey(100), somePerson(100)))
	wantIndexes(t, c, "people[]")
	must(newer.Put(ctx, personKey(101), somePerson(101)))
	wantIndexError(t, second(newer.Repair(ctx)), cache.ErrIndexNotReady, "call Build")
	wantIndexes(t, c, "people[{age false declared 0} {email true declared 0}]")

	interrupted, stop := stopAt(t, 50)
	if err := newer.Build(interrupted, stop); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	wantIndexes(t, c, "people[{email true building 40} {age false building 40}]")
	wantIndexError(t, lookup(), cache.ErrIndexNotReady, "resume")
	wantIndexError(t, second(older.Delete(ctx, personKey(1))), cache.ErrSchemaMismatch, `index "age"`, "Drop")
	wantIndexError(t, peopleIn(c, byTag).Build(ctx), cache.ErrSchemaMismatch)
	var first cache.IndexProgress
	check(newer.Build(ctx, firstProgress(&first)))
	if first.Rows != 50 {
		t.Errorf("the second build begins with %+v", first)
	}
	check(lookup())
	wantIndexes(t, c, "people[{email true ready 0} {age false ready 0}]")
	wantKeysUnder(t, c, cache.TablePrefix, 1+2*102)

	check(older.Drop(ctx, "email"))
	wantIndexError(t, lookup(), cache.ErrIndexNotReady)
	wantIndexError(t, older.Drop(ctx, "email"), cache.ErrNotFound, `no index "email"`)
	must(newer.Put(ctx, personKey(102), somePerson(1)))
	wantEntries(t, c, 103)
	wantIndexError(t, newer.Build(ctx), cache.ErrDuplicate, "person/00000102", "person/00000001")
	check(newer.DropAll(ctx))
	wantKeysUnder(t, c, cache.TablePrefix, 0)
	wantKeysUnder(t, c, "person/", 103)
}

// A checkpoint says nothing about an index that was added after it.
func TestBuildOfAFurtherIndexStartsAgain(t *testing.T) {
	ctx, c := t.Context(), openWithPeople(t, 60)
	interrupted, stop := stopAt(t, 50)
	wantError(t, "Build", peopleIn(c, byEmail).Build(interrupted, stop), cache.ErrUnavailable)
	people := peopleIn(c, byEmail, byAge)
	check(people.Build(ctx))
	wantAges(t, people.Find(ctx, byAge, cache.Primary("Oslo"), cache.Limit(2)), 0, 1)
}

func TestDropEndsABuild(t *testing.T) {
	ctx, c := t.Context(), openWithPeople(t, 60)
	people := peopleIn(c, byAge)
	err := people.Build(ctx, cache.OnIndexProgress(func(cache.IndexProgress) { check(people.Drop(ctx, "age")) }))
	wantIndexError(t, err, cache.ErrIndexNotReady, "dropped during the build")
	wantKeysUnder(t, c, cache.TablePrefix, 1)
}

// failingDeleter is a cache whose range deletions fail.
type failingDeleter struct{ *cache.Cache }

func (failingDeleter) DeleteRange(context.Context, cache.Range, ...cache.WriteOption) error {
	return cache.ErrClosed
}

func TestDropResumes(t *testing.T) {
	ctx, c := t.Context(), openWithPeople(t, 5)
	people := peopleIn(c, byAge)
	check(people.Build(ctx))
	if err := peopleIn(failingDeleter{c}).Drop(ctx, "age"); !errors.Is(err, cache.ErrClosed) {
		t.Fatal(err)
	}
	wantIndexes(t, c, "people[{age false dropping 0}]")
	must(peopleIn(c).Put(ctx, personKey(1), person{}))

	next, stop := iter.Pull2(c.Watch(ctx, cache.All(), cache.Limit(1)))
	defer stop()
	next()
	check(people.Drop(ctx, "age"))
	wantEntries(t, c, 0)
	must(c.Put(ctx, personKey(9), nil))
	for e, err, ok := next(); ok; e, err, ok = next() {
		expected := e.Kind == cache.EventCurrent || e.Item.Key == personKey(9)
		if err != nil || !expected {
			t.Errorf("a watch of all keys sees %+v: %v", e, err)
		}
	}
}

func TestRepairFixesWhatBypassedTheTable(t *testing.T) {
	ctx, c := t.Context(), openUnguarded(t, cache.LimitOptions{})
	people, plain := peopleIn(c, byEmail, byAge), cache.NewTable(c, cache.JSON[person]())
	putPeople(c, people, 0, 30)
	must(plain.Put(ctx, personKey(1), somePerson(100)))
	must(c.Touch(ctx, personKey(2), cache.TTL(time.Hour)))
	must(c.Delete(ctx, personKey(3)))
	want := cache.IndexProgress{Rows: 29, Entries: 60, Added: 4, Removed: 4}
	if report := must(people.Repair(ctx, cache.CheckOnly())); report.IndexProgress != want {
		t.Errorf("the check reports %+v, want %+v", report, want)
	}
	want.Entries += 2
	if report := must(people.Repair(ctx)); report.IndexProgress != want {
		t.Errorf("the repair reports %+v, want %+v", report, want)
	}
	must(people.Lookup(ctx, byEmail, somePerson(100).Email))

	changed := cache.UniqueIndex[person]{Name: "email", Values: func(p person) []string { return []string{strings.ToUpper(p.Email)} }}
	if report := must(peopleIn(c, changed, byAge).Repair(ctx)); report.Added != 29 || report.Removed != 29 {
		t.Errorf("after a change of the function: %+v", report)
	}
	for n := range 120 {
		must(plain.Put(ctx, personKey(200+n), somePerson(5)))
	}
	report, err := people.Repair(ctx)
	wantIndexError(t, err, cache.ErrDuplicate, "120 of the rows", "person/00000200")
	if report.Unindexed != 120 || len(report.Problems) != 100 || len(agesOf(people.Find(ctx, byAge, cache.Primary("Oslo")))) != 149 {
		t.Errorf("with duplicates: %d rows, %d problems", report.Unindexed, len(report.Problems))
	}
	must(people.Delete(ctx, personKey(200)))
	if got := must(people.Lookup(ctx, byEmail, somePerson(5).Email)); got.Key != personKey(5) {
		t.Errorf("after the deletion of a duplicate, its value belongs to %v", got.Key)
	}
}

func TestRepairResumesOnlyOnRequest(t *testing.T) {
	ctx, c := t.Context(), openWithPeople(t, 60)
	people := peopleIn(c, byAge)
	check(people.Build(ctx))
	for _, test := range []struct {
		stopAt int64
		opts   []cache.IndexOption
		want   cache.IndexProgress
	}{
		{50, nil, cache.IndexProgress{Rows: 10}},
		{50, []cache.IndexOption{cache.Resume()}, cache.IndexProgress{Rows: 50}},
		{110, []cache.IndexOption{cache.Resume()}, cache.IndexProgress{Rows: 60, Entries: 50}},
	} {
		interrupted, stop := stopAt(t, test.stopAt)
		wantError(t, "Repair", second(people.Repair(interrupted, stop)), cache.ErrUnavailable)
		var first cache.IndexProgress
		report := must(people.Repair(ctx, append(test.opts, firstProgress(&first))...))
		if first != test.want || report.IndexProgress != (cache.IndexProgress{Rows: 60, Entries: 60}) {
			t.Errorf("after %d keys, a repair begins with %+v and ends with %+v", test.stopAt, first, report)
		}
		wantKeysUnder(t, c, cache.TablePrefix, 61)
	}
}

// Two builds can give a row more entries than one transaction can delete.
func TestRowsWithManyEntries(t *testing.T) {
	ctx, c := t.Context(), openWithPeople(t, 0)
	other := cache.OrderedIndex[person]{Name: "other", Keys: byTag.Keys}
	must(peopleIn(c, byTag).Put(ctx, personKey(1), person{Tags: strings.Split("abcdefgh", "")}))
	people := peopleIn(c, byTag, other)
	check(people.Build(ctx))
	must(people.Repair(ctx))
	must(people.Delete(ctx, personKey(1)))
	if report := must(people.Repair(ctx)); report.Removed != 7 {
		t.Errorf("%+v", report)
	}
	check(errors.Join(people.Drop(ctx, "other"), c.Admin().SuspendIndexes(ctx, "people")))
	must(cache.NewTable(c, cache.JSON[person]()).Put(ctx, personKey(2), person{Tags: strings.Split("abcdefghijk", "")}))
	wantIndexError(t, people.Build(ctx), cache.ErrTooLarge, "person/00000002")
}

func TestOverwrittenRecordCanBeReplaced(t *testing.T) {
	ctx, c := t.Context(), openWithPeople(t, 5)
	people := peopleIn(c, byAge)
	check(people.Build(ctx))
	for item := range c.RangeScan(ctx, cache.PrimaryPrefix(cache.TablePrefix+"r")) {
		must(c.Put(ctx, item.Key, []byte("text")))
	}
	wantIndexError(t, second(people.Put(ctx, personKey(1), person{})), cache.ErrSchemaMismatch, "DropAll, Build and Repair")
	if tables := must(c.Admin().Tables(ctx)); len(tables) != 1 || tables[0].Error == "" {
		t.Errorf("%+v", tables)
	}
	check(errors.Join(people.DropAll(ctx), people.Build(ctx), second(people.Repair(ctx))))
	wantKeysUnder(t, c, cache.TablePrefix, 6)
}

func TestEvictionOfAllKeysKeepsIndexes(t *testing.T) {
	if testkit.Simulate(t, TestEvictionOfAllKeysKeepsIndexes) {
		return
	}
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{Shards: 2, Eviction: []cache.EvictionRule{{All: true, MaxBytes: 20_000}}})
	people := peopleIn(c, byEmail, byAge)
	putPeople(c, people, 0, 600)
	time.Sleep(time.Minute)
	var left []int
	for row, err := range people.RangeScan(ctx, cache.All()) {
		check(err)
		left = append(left, must(people.Lookup(ctx, byEmail, row.Value.Email)).Value.Age)
	}
	if len(left) == 0 || len(left) == 600 || !slices.Equal(left, agesOf(people.Find(ctx, byAge, cache.Primary("Oslo")))) {
		t.Errorf("the index does not list the %d rows that are left", len(left))
	}
	must(people.Repair(ctx))
	wantEntries(t, c, int64(2*len(left)))
}

func TestIndexesAreInBackups(t *testing.T) {
	ctx, c, backup := t.Context(), cachetest.Open(t, cache.Options{Dir: t.TempDir(), Shards: 2}), t.TempDir()+"/backup"
	putPeople(c, peopleIn(c, byEmail), 0, 3)
	check(drain(c.Admin().Backup(ctx, backup)))
	opts := cache.Options{Dir: t.TempDir() + "/restored"}
	check(cache.Restore(ctx, backup, opts))
	must(peopleIn(cachetest.Open(t, opts), byEmail).Lookup(ctx, byEmail, somePerson(2).Email))
}

// Writers append two rows for each key that a job handles: at the end of the table, or in the middle.
func TestJobsEndBesideAscendingInserts(t *testing.T) {
	const rows, last = 60, 1_000_000
	repair := func(people *cache.IndexedTable[person], ctx context.Context, opts ...cache.IndexOption) error {
		return second(people.Repair(ctx, opts...))
	}
	for place, first := range map[string]int{"at the end": last + 1, "in the middle": rows} {
		for name, job := range map[string]func(*cache.IndexedTable[person], context.Context, ...cache.IndexOption) error{
			"Build": (*cache.IndexedTable[person]).Build, "Repair": repair,
		} {
			c := openWithPeople(t, rows)
			must(cache.NewTable(c, cache.JSON[person]()).Put(t.Context(), personKey(last), somePerson(last)))
			people, inserted := peopleIn(c, byAge), 0
			if name == "Repair" {
				check(people.Build(t.Context(), cache.Pace(1)))
			}
			ctx, giveUp := context.WithCancel(t.Context())
			err := job(people, ctx, cache.Pace(1), cache.OnIndexProgress(func(p cache.IndexProgress) {
				for ; inserted < 2*int(p.Rows+p.Entries); inserted++ {
					must(people.Put(t.Context(), personKey(first+inserted), somePerson(first+inserted)))
				}
				if inserted > 100*rows {
					giveUp()
				}
			}))
			giveUp()
			if err != nil {
				t.Fatalf("%s has not ended after %d inserts %s: %v", name, inserted, place, err)
			}
			if found := len(agesOf(people.Find(t.Context(), byAge, cache.Primary("Oslo")))); found != rows+1+inserted {
				t.Errorf("after %s and inserts %s, the index has %d of %d rows", name, place, found, rows+1+inserted)
			}
		}
	}
}

func TestIndexFunctionThatPanics(t *testing.T) {
	const secret = "p3@example.com"
	ctx, c := t.Context(), openWithPeople(t, 5)
	fragile := cache.UniqueIndex[person]{Name: "fragile", Values: func(p person) []string {
		if p.Email == secret {
			panic(p.Email)
		}
		return []string{p.Email[:2]}
	}}
	people := peopleIn(c, fragile)
	err := people.Build(ctx)
	wantIndexError(t, err, cache.ErrDecode, "person/00000003", `"fragile" panicked at`, "indexedjobs_test.go")
	if strings.Contains(err.Error(), secret) {
		t.Errorf("%q shows a field of the row", err)
	}
	if report, _ := people.Repair(ctx); report.Unindexed != 1 {
		t.Errorf("the repair reports %+v", report)
	}
	must(people.Delete(ctx, personKey(3)))
	check(people.Build(ctx))
	wantIndexError(t, second(people.Put(ctx, personKey(1), person{})), cache.ErrInvalid, "slice bounds out of range")

	// Another program stores a row on which the function of this one panics.
	robust := cache.UniqueIndex[person]{Name: "fragile", Values: func(p person) []string { return []string{p.Email[:2]} }}
	must(peopleIn(c, robust).Put(ctx, personKey(3), somePerson(3)))
	wantIndexError(t, second(people.Lookup(ctx, fragile, "p3")), cache.ErrDecode, "person/00000003")
	wantIndexError(t, second(people.Put(ctx, personKey(8), person{Email: "p3"})), cache.ErrDecode, "person/00000003")
	must(people.Put(ctx, personKey(3), person{Email: "p3"}))
}
