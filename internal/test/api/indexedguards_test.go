package api_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// putRaw stores a person without the indexed table.
func putRaw(s cache.Store, n int, opts ...cache.WriteOption) error {
	return second(cache.NewTable(s, cache.JSON[person]()).Put(context.Background(), personKey(n), somePerson(n), opts...))
}

// wantGuard requires that all shards refuse raw writes of people, or that none does. It writes nothing.
func wantGuard(t *testing.T, c *cache.Cache, guarded bool) {
	t.Helper()
	want := cache.ErrVersionMismatch
	if guarded {
		want = cache.ErrSchemaMismatch
	}
	for n := range 40 {
		if err := putRaw(c, n, cache.IfVersion(1)); !errors.Is(err, want) {
			t.Fatalf("a raw write of %v returns %v, want %v", personKey(n), err, want)
		}
	}
}

// onEachTopology runs a test on a standalone node, and on a node without replicas whose cluster has several Raft groups.
func onEachTopology(t *testing.T, test func(t *testing.T, c *cache.Cache)) {
	t.Run("standalone", testkit.Bubble(func(t *testing.T) { test(t, cachetest.Open(t, cache.Options{Shards: 4})) }))
	t.Run("several groups", testkit.Bubble(func(t *testing.T) {
		network := cachetest.NewNetwork(t)
		member := network.Open(t.TempDir())
		check(member.Admin().Regroup(t.Context(), 4))
		test(t, network.WithoutReplicas(member, cache.Options{}))
	}))
}

func TestRawWritesOfRowsAreRefused(t *testing.T) {
	onEachTopology(t, func(t *testing.T, c *cache.Cache) {
		ctx, people, row := t.Context(), peopleIn(c, byEmail, byAge), personKey(1)
		version := must(people.Put(ctx, row, somePerson(1)))
		update := func(fn func(tx *cache.Tx) error) error { return second(c.Update(ctx, fn)) }
		loader := cache.NewLoader(c, func(context.Context, cache.Key) ([]byte, error) { return []byte("{}"), nil }, cache.LoaderOptions{})
		var batch []cache.Op
		for n := range 20 {
			batch = append(batch, cache.PutOp(cache.K(fmt.Sprint("other/", n), ""), nil))
		}
		batch = slices.Insert(batch, 7, cache.PutOp(row, nil))
		results, batchErr := c.MultiPut(ctx, batch, cache.WithRequestID(cache.NewRequestID()))
		for name, err := range map[string]error{
			"Put":                          second(c.Put(ctx, row, nil)),
			"Touch":                        second(c.Touch(ctx, row, cache.TTL(time.Hour))),
			"Add":                          second(c.MultiPut(ctx, []cache.Op{cache.AddOp(personKey(2), 1)})),
			"MultiPut":                     batchErr,
			"a batch that deletes a range": second(c.MultiPut(ctx, []cache.Op{cache.DeleteRangeOp(cache.Primary(row.Primary)), cache.PutOp(row, nil)})),
			"a plain Table":                putRaw(c, 2),
			"a Loader":                     second(loader.Get(ctx, personKey(2))),
			"Tx.Put":                       update(func(tx *cache.Tx) error { return errors.Join(tx.Put(cache.K("other/1", ""), nil), tx.Put(row, nil)) }),
			"Tx.Put before the table": update(func(tx *cache.Tx) error {
				return errors.Join(cache.NewTable(c, cache.JSON[person]()).PutTx(tx, personKey(2), somePerson(2)), second(people.In(tx).Put(ctx, personKey(2), somePerson(2))))
			}),
			"Tx.Touch after the table": update(func(tx *cache.Tx) error {
				return errors.Join(second(people.In(tx).Put(ctx, row, somePerson(3))), tx.Touch(row, cache.TTL(time.Hour)))
			}),
		} {
			detail, _ := errors.AsType[*cache.Error](err)
			if !errors.Is(err, cache.ErrSchemaMismatch) || detail.Outcome != cache.OutcomeNotApplied || !strings.Contains(err.Error(), `table "people"`) {
				t.Errorf("%s returns %v", name, err)
			}
		}
		for i, result := range results {
			if result.Culprit != (i == 7) {
				t.Errorf("operation %d of the batch: %+v", i, result)
			}
		}
		if got := must(people.Get(ctx, row)); got.Version != version || loader.Stats().Uncached != 0 {
			t.Errorf("the row is %+v, and the loader has counted %+v", got, loader.Stats())
		}
		wantKeysUnder(t, c, "other/", 0)
		wantKeysUnder(t, c, "person/", 1)

		independent := must(c.MultiPut(ctx, batch[6:8], cache.Independent()))
		if independent[0].Err != nil || !errors.Is(independent[1].Err, cache.ErrSchemaMismatch) {
			t.Errorf("independent operations: %+v", independent)
		}
		must(c.MultiPut(ctx, []cache.Op{cache.CheckOp(row, version), cache.DeleteOp(personKey(2))}))
		must(c.Delete(ctx, row))
	})
}

// A refusal is not remembered for a request ID, and does not hide what an earlier call with that ID has done.
func TestGuardsAndRequestIDs(t *testing.T) {
	onEachTopology(t, func(t *testing.T, c *cache.Cache) {
		ctx, people := t.Context(), peopleIn(c, byEmail)
		send := func(first int, id cache.RequestID) ([]cache.Result, error) {
			row := must(cache.JSON[person]().Encode(somePerson(first)))
			return c.MultiPut(ctx, []cache.Op{cache.PutOp(cache.K(fmt.Sprint("other/", first), ""), nil), cache.PutOp(personKey(first), row)}, cache.WithRequestID(id))
		}
		ids := make([]cache.RequestID, 16)
		versions := make([]cache.Version, len(ids))
		for n := range ids {
			ids[n] = cache.NewRequestID()
			if n%2 == 0 {
				versions[n] = must(send(n, ids[n]))[1].Version
			}
		}
		check(people.Build(ctx))
		for n, id := range ids {
			switch results, err := send(n, id); {
			case n%2 == 1:
				wantError(t, "a new request", err, cache.ErrSchemaMismatch)
			case err != nil || results[1].Version != versions[n]:
				t.Errorf("the retry of a request from before the guard returns %+v: %v", results, err)
			}
		}
		check(c.Admin().SuspendIndexes(ctx, "people"))
		for n, id := range ids {
			must(send(n, id))
		}
		wantKeysUnder(t, c, "person/", int64(len(ids)))
	})
}

// The transaction that creates a table cannot bypass it either.
func TestFirstWriteCannotBypassItsTable(t *testing.T) {
	onEachTopology(t, func(t *testing.T, c *cache.Cache) {
		_, err := c.Update(t.Context(), func(tx *cache.Tx) error {
			must(peopleIn(c, byEmail).In(tx).Put(tx.Context(), personKey(1), somePerson(1)))
			return tx.Put(personKey(2), nil)
		})
		wantError(t, "Update", err, cache.ErrSchemaMismatch)
		wantGuard(t, c, false)
	})
}

func TestGuardFollowsTheIndexes(t *testing.T) {
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{Shards: 4})
	people := peopleIn(c, byEmail, byAge)
	putPeople(c, people, 0, 1)
	check(people.Drop(ctx, "age"))
	wantGuard(t, c, true)
	check(c.Admin().DropIndex(ctx, "people", "email"))
	wantGuard(t, c, false)
	check(people.Build(ctx))
	wantGuard(t, c, true)
	check(c.Admin().DropTable(ctx, "people"))
	wantGuard(t, c, false)

	check(people.Build(ctx))
	check(c.DeleteRange(ctx, cache.PrimaryPrefix(cache.TablePrefix)))
	wantGuard(t, c, true)
	check(people.DropAll(ctx))
	wantGuard(t, c, false)
	wantKeysUnder(t, c, cache.TablePrefix, 0)
}

func TestOperatorsSelectTablesByNameOrPrefixes(t *testing.T) {
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{Shards: 2})
	for _, prefix := range []string{"person/", "tenant:2/"} {
		schema := peopleSchema(byEmail)
		schema.PrimaryPrefix = prefix
		must(must(cache.NewIndexedTable(c, schema)).Put(ctx, cache.K(prefix, ""), person{}))
	}
	wantIndexError(t, c.Admin().SuspendIndexes(ctx, "people"), cache.ErrInvalid, "person/: or tenant%3A2/:")
	wantIndexError(t, c.Admin().DropTable(ctx, "nobody"), cache.ErrNotFound, "cachectl tables")
	check(c.Admin().DropTable(ctx, "tenant%3A2/:"))
	wantIndexError(t, c.Admin().DropIndex(ctx, "people", "age"), cache.ErrNotFound, `"age"`)
	wantIndexes(t, c, "people[{email true ready 0}]")
}

func TestSuspendedIndexes(t *testing.T) {
	ctx, c := t.Context(), openWithPeople(t, 60)
	people := peopleIn(c, byEmail, byAge)
	check(people.Build(ctx))
	check(errors.Join(c.Admin().SuspendIndexes(ctx, "people"), c.Admin().SuspendIndexes(ctx, "people")))
	wantIndexes(t, c, "people[{email true suspended 0} {age false suspended 0}]")
	wantEntries(t, c, 0)
	check(putRaw(c, 60))
	must(cache.NewTable(c, cache.JSON[person]()).Put(ctx, personKey(61), somePerson(1)))
	wantUnusable := func() {
		t.Helper()
		wantIndexError(t, second(people.Lookup(ctx, byEmail, "x")), cache.ErrIndexNotReady, "Build")
		wantIndexError(t, drain(people.Find(ctx, byAge, cache.Primary("Oslo"))), cache.ErrIndexNotReady, "Build")
		wantIndexError(t, people.Ready(ctx), cache.ErrIndexNotReady, "Build")
		wantIndexError(t, second(people.Put(ctx, personKey(70), somePerson(70))), cache.ErrIndexNotReady, `"email"`, `"people"`, "Build")
		must(people.Put(ctx, personKey(59), person{Email: somePerson(59).Email, City: "Rome"}))
	}
	wantUnusable()
	wantIndexError(t, people.Build(ctx), cache.ErrDuplicate, "person/00000061")
	wantUnusable()
	wantGuard(t, c, true)

	must(people.Delete(ctx, personKey(61)))
	check(errors.Join(people.Build(ctx), people.Ready(ctx)))
	must(people.Put(ctx, personKey(70), somePerson(70)))
	if report := must(people.Repair(ctx, cache.CheckOnly())); report.IndexProgress != (cache.IndexProgress{Rows: 62, Entries: 124}) {
		t.Errorf("the check reports %+v", report)
	}
}

func TestSuspensionEndsABuild(t *testing.T) {
	ctx, c := t.Context(), openWithPeople(t, 60)
	err := peopleIn(c, byAge).Build(ctx, cache.OnIndexProgress(func(cache.IndexProgress) { check(c.Admin().SuspendIndexes(ctx, "people")) }))
	wantIndexError(t, err, cache.ErrIndexNotReady, "suspended")
	wantIndexes(t, c, "people[{age false suspended 0}]")
}

// Rows without a record come from an import, unless the schema says that a plain table writes them.
func TestRowsWithoutARecord(t *testing.T) {
	ctx, c := t.Context(), openWithPeople(t, 60)
	people := peopleIn(c, byEmail)
	wantIndexError(t, second(people.Put(ctx, personKey(70), somePerson(1))), cache.ErrIndexNotReady, "call Build", "BuildLater")
	must(people.Delete(ctx, personKey(0)))
	wantIndexes(t, c, "")
	interrupted, stop := stopAt(t, 10)
	wantError(t, "Build", people.Build(interrupted, stop), cache.ErrUnavailable)
	wantIndexError(t, second(people.Put(ctx, personKey(70), somePerson(59))), cache.ErrIndexNotReady)
	check(people.Build(ctx))
	wantIndexError(t, second(people.Put(ctx, personKey(70), somePerson(59))), cache.ErrDuplicate)

	for _, rows := range []int{0, 5} {
		c, schema := openWithPeople(t, rows), peopleSchema(byEmail)
		schema.BuildLater = true
		people := must(cache.NewIndexedTable(c, schema))
		must(people.Put(ctx, personKey(70), somePerson(70)))
		check(putRaw(c, 71))
		wantIndexes(t, c, "people[{email true declared 0}]")
		check(people.Build(ctx))
		wantGuard(t, c, true)
		must(people.Lookup(ctx, byEmail, somePerson(71).Email))
	}
}

func TestTouchKeepsTheEntriesWithTheirRow(t *testing.T) {
	if testkit.Simulate(t, TestTouchKeepsTheEntriesWithTheirRow) {
		return
	}
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{Shards: 2})
	people := peopleIn(c, byEmail, byAge)
	wantIndexError(t, second(people.Touch(ctx, personKey(0))), cache.ErrNotFound, "touch person/00000000")
	for n := range 4 {
		must(people.Put(ctx, personKey(n), somePerson(n), cache.TTL(time.Minute)))
	}
	id := cache.WithRequestID(cache.NewRequestID())
	if first, again := must(people.Touch(ctx, personKey(1), cache.TTL(time.Hour), id)), must(people.Touch(ctx, personKey(1), cache.TTL(time.Hour), id)); first != again {
		t.Errorf("the retry returns version %d, want %d", again, first)
	}
	must(people.Touch(ctx, personKey(2)))
	wantIndexError(t, second(people.Touch(ctx, personKey(3), cache.IfVersion(1))), cache.ErrVersionMismatch)
	time.Sleep(2 * time.Minute)
	wantAges(t, people.Find(ctx, byAge, cache.Primary("Oslo")), 1, 2)
	wantIndexError(t, second(people.Put(ctx, personKey(9), somePerson(1))), cache.ErrDuplicate)
	time.Sleep(time.Hour)
	wantEntries(t, c, 2)
}

func TestChangedFunctionIsRefused(t *testing.T) {
	ctx, c := t.Context(), cachetest.Open(t, cache.Options{Shards: 4})
	original := peopleIn(c, byEmail, byAge)
	check(original.Ready(ctx))
	wantIndexError(t, original.Ready(ctx, "email", "phone"), cache.ErrInvalid, `"phone"`)
	putPeople(c, original, 0, 300)
	calls := 0
	upper := cache.UniqueIndex[person]{Name: "email", Values: func(p person) []string {
		calls++
		return []string{strings.ToUpper(p.Email)}
	}}
	wantRefused := func(people *cache.IndexedTable[person], index cache.UniqueIndex[person]) {
		t.Helper()
		for _, err := range []error{people.Ready(ctx), second(people.Lookup(ctx, index, "x")), second(people.Put(ctx, personKey(500), somePerson(500)))} {
			wantIndexError(t, err, cache.ErrSchemaMismatch, `index "email" of table "people"`, "new name", "Repair")
		}
	}
	wantRefused(peopleIn(c, upper, byAge), upper)
	sampled := calls
	changed := peopleIn(c, upper, byAge)
	if wantRefused(changed, upper); calls != sampled {
		t.Errorf("another value of the table has called the function %d more times", calls-sampled)
	}
	must(changed.Get(ctx, personKey(1)))
	must(changed.Delete(ctx, personKey(1)))
	must(original.Lookup(ctx, byEmail, somePerson(2).Email))

	must(changed.Repair(ctx, cache.Pace(1)))
	must(changed.Lookup(ctx, upper, "P2@EXAMPLE.COM"))
	wantRefused(original, byEmail)
	check(original.Drop(ctx, "email"))
	check(original.Ready(ctx, "age"))
	wantIndexError(t, original.Ready(ctx), cache.ErrIndexNotReady, `"email"`)
}

func TestFinalizationGuardsExistingTables(t *testing.T) {
	ctx, c := t.Context(), openUnguarded(t, cache.LimitOptions{})
	people := peopleIn(c, byEmail, byAge)
	putPeople(c, people, 0, 3)
	check(putRaw(c, 3))
	must(peopleIn(c, byEmail, byAge, byTag).Put(ctx, personKey(4), somePerson(4)))
	wantIndexError(t, c.Admin().SuspendIndexes(ctx, "people"), cache.ErrUnavailable, "upgrade finalize")
	for item := range c.RangeScan(ctx, cache.PrimaryPrefix(cache.TablePrefix+"r")) {
		if layout := item.Value[0]; layout != 1 {
			t.Errorf("before the finalization, the record has layout %d, which 0.6.0 cannot read", layout)
		}
	}
	wantKeysUnder(t, c, cache.TablePrefix+"c", 0)

	check(c.Admin().FinalizeUpgrade(ctx))
	wantGuard(t, c, true)
	wantIndexes(t, c, "people[{email true ready unverified 0} {age false ready unverified 0}]")
	wantAges(t, people.Find(ctx, byAge, cache.Primary("Oslo")), 0, 1, 2, 4)
	check(people.Build(ctx))
	wantIndexes(t, c, "people[{email true ready 0} {age false ready 0}]")
	wantAges(t, people.Find(ctx, byAge, cache.Primary("Oslo")), 0, 1, 2, 3, 4)
}

// A build that began before the guard was set has not verified the rows that it had passed.
func TestFinalizationDuringABuild(t *testing.T) {
	ctx, c := t.Context(), openUnguarded(t, cache.LimitOptions{MaxBatchOps: 10})
	for n := 1; n < 60; n++ {
		check(putRaw(c, n))
	}
	people := peopleIn(c, byAge)
	check(people.Build(ctx, cache.Pace(1), cache.OnIndexProgress(func(p cache.IndexProgress) {
		if p.Rows >= 30 && !c.UsesFormat(base.Format070) {
			check(errors.Join(putRaw(c, 0), c.Admin().FinalizeUpgrade(ctx)))
		}
	})))
	wantIndexes(t, c, "people[{age false ready unverified 0}]")
	if report := must(people.Repair(ctx, cache.Pace(1))); report.Added != 1 {
		t.Errorf("the repair reports %+v", report)
	}
	wantIndexes(t, c, "people[{age false ready 0}]")
}

func TestGuardsSurviveRestartsAndRestores(t *testing.T) {
	ctx, opts, backup := t.Context(), cache.Options{Dir: t.TempDir(), Shards: 2}, filepath.Join(t.TempDir(), "backup")
	c := cachetest.Open(t, opts)
	putPeople(c, peopleIn(c, byEmail), 0, 3)
	check(errors.Join(drain(c.Admin().Backup(ctx, backup)), c.Close()))
	wantGuard(t, cachetest.Open(t, opts), true)
	for _, shards := range []int{2, 5} {
		opts := cache.Options{Dir: filepath.Join(t.TempDir(), "restored"), Shards: shards}
		check(cache.Restore(ctx, backup, opts))
		restored := cachetest.Open(t, opts)
		wantGuard(t, restored, true)
		wantIndexes(t, restored, "people[{email true ready 0}]")
	}
}
