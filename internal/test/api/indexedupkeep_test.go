package api_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestEntriesOfDeletedRowsAreRemoved(t *testing.T) {
	onEachTopology(t, func(t *testing.T, c *cache.Cache) {
		ctx, people := t.Context(), peopleIn(c, byEmail, byAge)
		putPeople(c, people, 0, 50)
		wantRows := func(rows int64, removal error) {
			t.Helper()
			check(removal)
			time.Sleep(70 * time.Second)
			wantEntries(t, c, 2*rows)
		}
		wantRows(49, second(c.Delete(ctx, personKey(2))))
		wantRows(48, c.DeleteRange(ctx, cache.Primary(personKey(3).Primary)))
		wantRows(2, c.DeleteRange(ctx, cache.Range{Start: personKey(4), End: personKey(50)}))
		wantAges(t, people.Find(ctx, byAge, cache.Primary("Oslo")), 0, 1)
	})
}

// A restart makes a node forget its removals, so it also makes a pass without any.
func TestEntriesAreRemovedAfterARestart(t *testing.T) {
	if testkit.Simulate(t, TestEntriesAreRemovedAfterARestart) {
		return
	}
	opts := cache.Options{Dir: t.TempDir(), Shards: 2}
	c := cachetest.Open(t, opts)
	putPeople(c, peopleIn(c, byEmail, byAge), 0, 5)
	check(errors.Join(c.DeleteRange(t.Context(), cache.Range{Start: personKey(1)}), c.Close()))
	c = cachetest.Open(t, opts)
	wantEntries(t, c, 10)
	time.Sleep(61 * time.Minute)
	wantEntries(t, c, 2)
}

func TestEvictionBoundsTheEntriesOfATable(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEvictionBoundsTheEntriesOfATable) {
		return
	}
	const batch, indexes = 100, 2
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{Shards: 4, Eviction: []cache.EvictionRule{{Prefix: "person/", MaxBytes: 200_000}}})
	people, worst := peopleIn(c, byEmail, byAge), 0.0
	for first := 0; first < 120*batch; first += batch {
		putPeople(c, people, first, first+batch)
		must(people.Get(ctx, personKey(0)))
		time.Sleep(time.Second)
		rows, entries := must(c.Count(ctx, cache.PrimaryPrefix("person/"))), must(c.Count(ctx, cache.PrimaryPrefix(cache.TablePrefix+"e")))
		worst = max(worst, float64(entries)/float64(rows*indexes))
	}
	t.Logf("at most %.2f entries per row and index", worst)
	if worst > 1.5 || worst == 1 {
		t.Errorf("there were up to %.2f entries per row and index", worst)
	}
	// The passes have read all rows, but that is no use: the oldest were evicted, and the one that is in use has stayed.
	if ages := agesOf(people.Find(ctx, byAge, cache.Primary("Oslo"), cache.Limit(2))); ages[0] != 0 || ages[1] < 60*batch {
		t.Errorf("the oldest rows that are left are %v", ages)
	}
}

func TestUnfinishedIndexesAreReported(t *testing.T) {
	if testkit.Simulate(t, TestUnfinishedIndexesAreReported) {
		return
	}
	const name = "index_unfinished"
	ctx, c := t.Context(), openWithPeople(t, 30)
	want := func(diagnosed string, alerts bool) {
		t.Helper()
		var found string
		for _, p := range must(c.Admin().Diagnose(ctx)).Problems {
			if p.Name == name {
				found += p.Message
			}
		}
		fires := slices.ContainsFunc(must(c.Admin().Alerts(ctx)), func(a cache.Alert) bool { return a.Name == name })
		if !strings.Contains(found, diagnosed) || (found == "") != (diagnosed == "") || fires != alerts {
			t.Errorf("the diagnosis is %q, and the alert fires: %t; want %q and %t", found, fires, diagnosed, alerts)
		}
	}
	check(peopleIn(c, byEmail).Build(ctx))
	want("", false)

	people := peopleIn(c, byEmail, byAge)
	for minutes := 0; minutes < 62; minutes += 2 {
		must(people.Put(ctx, personKey(1), somePerson(1)))
		want(`index "age" of table "people" is declared but not built`, false)
		time.Sleep(2*time.Minute - 2*time.Second)
	}
	time.Sleep(2 * time.Minute)
	want("declared", true)

	interrupted, stop := stopAt(t, 10)
	wantError(t, "Build", people.Build(interrupted, stop), cache.ErrUnavailable)
	time.Sleep(2 * time.Minute)
	want("", false)
	time.Sleep(10 * time.Minute)
	want("stalled", false)

	check(c.Admin().SuspendIndexes(ctx, "people"))
	time.Sleep(62 * time.Minute)
	want("suspended", true)
	check(people.Build(ctx))
	time.Sleep(2 * time.Minute)
	want("", false)
}

func TestInterruptedDropIsFinished(t *testing.T) {
	if testkit.Simulate(t, TestInterruptedDropIsFinished) {
		return
	}
	ctx, c := t.Context(), openWithPeople(t, 5)
	check(peopleIn(c, byAge).Build(ctx))
	if err := peopleIn(failingDeleter{c}).Drop(ctx, "age"); !errors.Is(err, cache.ErrClosed) {
		t.Fatal(err)
	}
	time.Sleep(10 * time.Minute)
	wantIndexes(t, c, "people[]")
	wantEntries(t, c, 0)
}
