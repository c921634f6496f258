package api_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const olderBy = 100_000_000

// growOlder moves a row ahead of all others in the index.
func growOlder(_ *cache.Tx, e *cache.Entry[person]) error {
	e.Value.Age += olderBy
	return nil
}

func wantChanged(t *testing.T, want int64) func(int64, error) {
	return func(got int64, err error) {
		t.Helper()
		if err != nil || got != want {
			t.Errorf("%d rows were changed, want %d: %v", got, want, err)
		}
	}
}

func TestUpdateEachResumesAndChangesEachRowOnce(t *testing.T) {
	onEachTopology(t, func(t *testing.T, c *cache.Cache) {
		const rows = 600
		ctx, people, oslo := t.Context(), peopleIn(c, byAge), cache.Primary("Oslo")
		putPeople(c, people, 0, rows)
		must(people.Touch(ctx, personKey(0), cache.TTL(30*24*time.Hour)))
		for _, keys := range []int64{1, rows + 1} { // during the listing, and after the first step
			short, stop := stopAt(t, keys)
			changed, err := people.UpdateEach(short, "birthday", byAge, oslo, growOlder, stop)
			failure, _ := errors.AsType[*cache.Error](err)
			if !errors.Is(err, context.Canceled) || (changed > 0) != (keys > 1) || (failure.Outcome == cache.OutcomeUnknown) != (changed > 0) {
				t.Fatalf("a job that is stopped at %d keys returns %d: %#v", keys, changed, err)
			}
		}
		must(people.Put(ctx, personKey(rows), somePerson(rows)))
		must(people.Update(ctx, personKey(rows-1), moveToRome))
		must(people.Delete(ctx, personKey(rows-2)))
		wantIndexError(t, second(people.UpdateEach(ctx, "birthday", byAge, cache.Primary("Rome"), growOlder)), cache.ErrInvalid, "another index or range")
		errBusy := errors.New("busy")
		if _, err := people.UpdateEach(ctx, "birthday", byAge, oslo, func(*cache.Tx, *cache.Entry[person]) error { return errBusy }); err != errBusy { //nolint:errorlint // unchanged
			t.Errorf("the function's error became %v", err)
		}
		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() { wantChanged(t, rows-2)(people.UpdateEach(ctx, "birthday", byAge, oslo, growOlder)) })
		}
		callers.Wait()
		want := []int{rows}
		for n := range rows - 2 {
			want = append(want, n+olderBy)
		}
		wantAges(t, people.Find(ctx, byAge, oslo), want...)
		wantKeysUnder(t, c, cache.TablePrefix+"u", 1)
		if must(people.Get(ctx, personKey(0))).ExpiresAt.IsZero() {
			t.Error("the job has removed an expiry")
		}
		for record, err := range c.RangeScan(ctx, cache.PrimaryPrefix(cache.TablePrefix+"u")) {
			if left := time.Until(record.ExpiresAt); err != nil || left.Round(time.Hour) != 7*24*time.Hour {
				t.Errorf("the job is remembered for %v: %v", left, err)
			}
		}
	})
}

func TestUpdateEachSeesWhatItsFunctionWrites(t *testing.T) {
	c, ctx := cachetest.Open(t, cache.Options{Shards: 4}), t.Context()
	people := peopleIn(c, byAge, byTag)
	for n := range 4 {
		must(people.Put(ctx, personKey(n), person{City: "Oslo", Age: n, Tags: []string{"a", "b"}}))
	}
	wantChanged(t, 3)(people.UpdateEach(ctx, "job", byTag, cache.Primary("tags"), func(tx *cache.Tx, e *cache.Entry[person]) error {
		if e.Value.Age == 0 {
			must(people.In(tx).Put(ctx, personKey(0), person{City: "Bern"}))
			must(people.In(tx).Put(ctx, personKey(1), person{City: "Oslo", Age: 10, Tags: []string{"c"}}))
			must(people.In(tx).Delete(ctx, personKey(2)))
		}
		return growOlder(tx, e)
	}, cache.Pace(1)))
	wantAges(t, people.Find(ctx, byAge, cache.Primary("Oslo")), olderBy, olderBy+3, olderBy+10)
	if report := must(people.Repair(ctx, cache.Pace(1))); report.Added+report.Removed > 0 {
		t.Errorf("a repair reports %+v", report)
	}
}

func TestStepsShrinkToFitATransaction(t *testing.T) {
	c, ctx, oslo := openWithPeople(t, 30), t.Context(), cache.Primary("Oslo")
	people := peopleIn(c, byAge)
	check(people.Build(ctx, cache.Pace(1)))
	wantChanged(t, 30)(people.UpdateEach(ctx, "fits", byAge, oslo, growOlder, cache.Pace(1)))
	_, err := people.UpdateEach(ctx, "never fits", byAge, oslo, func(tx *cache.Tx, e *cache.Entry[person]) (err error) {
		for n := 0; n < 11 && err == nil; n++ {
			err = tx.Add(cache.K("counter", cache.Tuple(n)), 1)
		}
		return err
	}, cache.Pace(1))
	if !errors.Is(err, cache.ErrTooLarge) {
		t.Errorf("a job whose single row is too large: %v", err)
	}
	wantChanged(t, 30)(people.DeleteEach(ctx, byAge, oslo, cache.Pace(1)))
}

func TestDeleteEachEndsBesideAWriterThatAppends(t *testing.T) {
	onEachTopology(t, func(t *testing.T, c *cache.Cache) {
		ctx, people, next := t.Context(), peopleIn(c, byEmail, byAge), 600
		putPeople(c, people, 0, next)
		must(c.Delete(ctx, personKey(7)))
		var last cache.IndexProgress
		wantChanged(t, 597)(people.DeleteEach(ctx, byAge, cache.Primary("Oslo").Between(cache.Tuple(2), ""), cache.OnIndexProgress(func(p cache.IndexProgress) {
			must(people.Put(ctx, personKey(next), somePerson(next)))
			last, next = p, next+1
		})))
		if want := (cache.IndexProgress{Entries: 598, Rows: 597, Changed: 597}); last != want {
			t.Errorf("the last report is %+v, want %+v", last, want)
		}
		wantKeysUnder(t, c, "person/", 2+int64(next-600))
		wantIndexError(t, second(people.DeleteEach(ctx, byAge, cache.Primary("Oslo"), cache.CheckOnly())), cache.ErrInvalid, "accepts only")
	})
}

func TestConcurrentDeletionsCountEachRowOnce(t *testing.T) {
	onEachTopology(t, func(t *testing.T, c *cache.Cache) {
		people := peopleIn(c, byAge)
		putPeople(c, people, 0, 400)
		var deleted atomic.Int64
		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() { deleted.Add(must(people.DeleteEach(t.Context(), byAge, cache.Primary("Oslo")))) })
		}
		callers.Wait()
		wantChanged(t, 400)(deleted.Load(), nil)
	})
}

// A job, and a watch of previous values, begin on a standalone node and go on in the cluster that it has become.
func TestJobsAndPreviousValuesOutlastASplit(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestJobsAndPreviousValuesOutlastASplit) {
		return
	}
	const rows = 300
	ctx, dir, oslo, all := t.Context(), t.TempDir(), cache.Primary("Oslo"), cache.PrimaryPrefix("person/")
	c := cachetest.Open(t, cache.Options{Dir: dir})
	putPeople(c, peopleIn(c, byAge), 0, rows)
	time.Sleep(3 * time.Hour) // so that the rows are older than any history
	_, cursor, err := untilCurrent(ctx, c, all, cache.WithPrevious())
	check(err)
	short, stop := stopAt(t, rows+1)
	if _, err := peopleIn(c, byAge).UpdateEach(short, "job", byAge, oslo, growOlder, stop); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	check(c.Close())
	c = cachetest.NewNetwork(t).Open(dir)
	wantChanged(t, rows)(peopleIn(c, byAge).UpdateEach(ctx, "job", byAge, oslo, growOlder))
	changes := int64(0)
	for e, err := range peopleIn(c, byAge).Watch(ctx, all, cache.WithPrevious(), cache.From(cursor)) {
		if check(err); current(e.Event) {
			break
		}
		if changes++; e.Value.Age != e.PreviousValue.Age+olderBy || personKey(e.PreviousValue.Age) != e.Item.Key {
			t.Fatalf("the change is %+v", e)
		}
	}
	wantChanged(t, rows)(changes, nil)
}

func TestJobsAndPreviousValuesBeginWithTheFinalization(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestJobsAndPreviousValuesBeginWithTheFinalization) {
		return
	}
	ctx, oslo := t.Context(), cache.Primary("Oslo")
	c := cachetest.NewNetwork(t).ClusterWithFormat(base.Format060, 3)[1]
	people := peopleIn(c, byAge)
	putPeople(c, people, 0, 10)
	must(people.Claim(ctx, byAge, oslo, 2, moveToRome))
	wantChanged(t, 2)(people.DeleteEach(ctx, byAge, cache.Primary("Rome")))
	wantIndexError(t, second(people.UpdateEach(ctx, "job", byAge, oslo, growOlder)), cache.ErrUnavailable, "finalize")
	check(c.Admin().FinalizeUpgrade(ctx))
	_, cursor, err := untilCurrent(ctx, c, cache.All(), cache.WithPrevious())
	check(err)
	wantChanged(t, 8)(people.UpdateEach(ctx, "job", byAge, oslo, growOlder))
	if events, _, err := untilCurrent(ctx, c, cache.All(), cache.WithPrevious(), cache.From(cursor)); len(events) != 8 || !events[0].Previous.Exists() {
		t.Errorf("the events are %+v: %v", events, err)
	}
	if comparison := must(c.Admin().CompareReplicas(ctx)); !comparison.OK {
		t.Errorf("the replicas differ: %+v", comparison)
	}
}

func TestCallsOnMatchingRowsNeedPermissionsAndNoTransaction(t *testing.T) {
	c, ctx, oslo := cachetest.Open(t, cache.Options{Shards: 4}), t.Context(), cache.Primary("Oslo")
	putPeople(c, peopleIn(c, byAge), 0, 5)
	each := func(people *cache.IndexedTable[person]) []error {
		return []error{
			second(people.Claim(ctx, byAge, oslo, 1, moveToRome)),
			second(people.UpdateEach(ctx, "job", byAge, oslo, growOlder, cache.Pace(1))),
			second(people.DeleteEach(ctx, byAge, oslo, cache.Pace(1))),
		}
	}
	must(c.Update(ctx, func(tx *cache.Tx) error {
		for _, err := range each(peopleIn(c, byAge).In(tx)) {
			wantIndexError(t, err, cache.ErrInvalid, "inside one")
		}
		return nil
	}))
	both := cache.MayRead | cache.MayWrite
	for _, rule := range []cache.Rule{{Range: cache.PrimaryPrefix("person/"), Allow: cache.MayRead}, {Range: cache.PrimaryPrefix("person/0"), Allow: both}} {
		for _, err := range each(peopleIn(as(t, c, rule), byAge)) {
			if !errors.Is(err, cache.ErrPermission) {
				t.Errorf("with %v: %v", rule, err)
			}
		}
	}
	check(errors.Join(each(peopleIn(as(t, c, cache.Rule{Range: cache.PrimaryPrefix("person/"), Allow: both}), byAge))...))
	wantKeysUnder(t, c, "person/", 1)
}

func TestOnlyIndexesBuildsPastADuplicateInAnother(t *testing.T) {
	c, ctx := openWithPeople(t, 60), t.Context()
	must(cache.NewTable(c, cache.JSON[person]()).Put(ctx, personKey(60), somePerson(59)))
	people := peopleIn(c, byEmail, byAge, byTag)
	wantIndexError(t, people.Build(ctx, cache.OnlyIndexes("height")), cache.ErrInvalid, "height")
	wantIndexError(t, people.Build(ctx, cache.OnlyIndexes()), cache.ErrInvalid, "at least one")
	for name, rows := range map[string]int64{"age": 45, "email": 25} {
		short, stop := stopAt(t, rows)
		if err := people.Build(short, cache.OnlyIndexes(name), cache.Pace(1), stop); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
	}
	wantIndexes(t, c, "people[{email true building 20} {age false building 40} {tag false suspended 0}]")
	wantIndexError(t, people.Build(ctx, cache.OnlyIndexes("email"), cache.Pace(1)), cache.ErrDuplicate)
	var first cache.IndexProgress
	check(people.Build(ctx, cache.OnlyIndexes("age"), cache.Pace(1), firstProgress(&first)))
	if first.Rows <= 40 {
		t.Errorf("the build has started over: %+v", first)
	}
	wantIndexes(t, c, "people[{email true building 60} {age false ready 0} {tag false suspended 0}]")
	if report := must(people.Repair(ctx, cache.OnlyIndexes("age"), cache.Pace(1))); report.Entries != 61 {
		t.Errorf("the repair of one index reports %+v", report)
	}
	wantIndexError(t, second(people.Repair(ctx, cache.OnlyIndexes("tag"))), cache.ErrIndexNotReady, "tag")
}

// Time is real, because the test measures it.
func TestLargeJobsOnOneNode(t *testing.T) {
	testkit.RowOnly(t)
	const maxGrowth = 512 << 20 // without cgo, the memtables and the block cache are on the heap
	opts := largeTableOptions(t)
	opts.Storage.MemTableBytes = 32 << 20
	opts.Storage.BlockCacheBytes = 128 << 20
	c, ctx, oslo, rows := cachetest.Open(t, opts), t.Context(), cache.Primary("Oslo"), int64(*indexRows)
	fillPeople(t, c)
	people := peopleIn(c, byAge)
	check(people.Build(ctx, cache.Pace(1)))
	began := time.Now()
	wantChanged(t, rows)(people.Count(ctx, byAge, oslo))
	t.Logf("count: %v", time.Since(began))
	wantChanged(t, rows)(people.UpdateEach(ctx, "job", byAge, oslo, growOlder, cache.Pace(1), jobMeter(t, "update", maxGrowth)))
	changedOnce := oslo.Between(cache.Tuple(olderBy), cache.Tuple(2*olderBy))
	wantChanged(t, rows)(people.DeleteEach(ctx, byAge, changedOnce, cache.Pace(1), jobMeter(t, "delete", maxGrowth)))
	wantKeysUnder(t, c, "person/", 0)
}
