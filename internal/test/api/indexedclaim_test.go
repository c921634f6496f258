package api_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func moveToRome(e *cache.Entry[person]) error {
	e.Value.City = "Rome"
	return nil
}

func TestClaimTakesTheFirstFreeRows(t *testing.T) {
	onEachTopology(t, func(t *testing.T, c *cache.Cache) {
		ctx, people, oslo := t.Context(), peopleIn(c, byAge), cache.Primary("Oslo")
		wantClaim := func(n int, fn func(*cache.Entry[person]) error, ages ...int) {
			t.Helper()
			rows := must(people.Claim(ctx, byAge, oslo, n, fn))
			if len(rows) != len(ages) {
				t.Fatalf("claimed %+v, want the ages %v", rows, ages)
			}
			for i, row := range rows {
				stored := must(people.Get(ctx, personKey(ages[i])))
				if row.Key != stored.Key || row.Version != stored.Version || !row.ExpiresAt.Equal(stored.ExpiresAt) || stored.Value.City != "Rome" {
					t.Errorf("claimed %+v, but stored is %+v", row, stored)
				}
			}
		}
		wantClaim(1, moveToRome)
		putPeople(c, people, 0, 60)
		check(c.DeleteRange(ctx, cache.Range{Start: personKey(1), End: personKey(50)})) // their entries stay
		must(people.Touch(ctx, personKey(50), cache.TTL(time.Hour)))

		errBusy := errors.New("busy")
		if _, err := people.Claim(ctx, byAge, oslo, 3, func(*cache.Entry[person]) error { return errBusy }); err != errBusy { //nolint:errorlint // unchanged
			t.Errorf("the function's error became %v", err)
		}
		wantIndexError(t, second(people.Claim(ctx, byAge, oslo, 3, func(*cache.Entry[person]) error { return nil })), cache.ErrInvalid, "move it out")
		wantIndexError(t, second(people.Claim(ctx, byAge, oslo, 0, moveToRome)), cache.ErrInvalid, "at least 1")
		func() {
			defer func() { _ = recover() }()
			_, err := people.Claim(ctx, byAge, oslo, 3, func(*cache.Entry[person]) error { panic("which must free the rows") })
			t.Errorf("a claim whose function panics returns: %v", err)
		}()
		wantClaim(3, moveToRome, 0, 50, 51)
		if must(people.Get(ctx, personKey(50))).ExpiresAt.IsZero() {
			t.Error("a claim has removed the expiry")
		}
		wantKeysUnder(t, c, cache.TablePrefix+"e", 11)

		inner := sync.OnceFunc(func() { // through another value of the table, while row 52 is reserved
			if rows := must(peopleIn(c, byAge).Claim(ctx, byAge, oslo, 1, moveToRome)); rows[0].Value.Age != 53 {
				t.Errorf("a concurrent claim gets %+v", rows)
			}
		})
		wantClaim(1, func(e *cache.Entry[person]) error { inner(); return moveToRome(e) }, 52)
		wantClaim(1<<40, moveToRome, 54, 55, 56, 57, 58, 59)
		wantClaim(1, moveToRome)
	})
}

func TestClaimTakesWhatFitsATransaction(t *testing.T) {
	c := openWithPeople(t, 8)
	people := peopleIn(c, byAge)
	check(people.Build(t.Context(), cache.Pace(1)))
	rows := must(people.Claim(t.Context(), byAge, cache.Primary("Oslo"), 8, moveToRome))
	if len(rows) != 3 { // each takes three of the ten writes
		t.Errorf("claimed %d rows", len(rows))
	}
	wantAges(t, people.Find(t.Context(), byAge, cache.Primary("Rome")), 0, 1, 2)
}

func TestClaimSkipsRowsThatDoNotDecode(t *testing.T) {
	c, ctx := openUnguarded(t, cache.LimitOptions{}), t.Context()
	people := peopleIn(c, byAge)
	putPeople(c, people, 0, 2)
	must(c.Put(ctx, personKey(0), []byte("not JSON")))
	if rows := must(people.Claim(ctx, byAge, cache.Primary("Oslo"), 1, moveToRome)); len(rows) != 1 || rows[0].Value.Age != 1 {
		t.Errorf("claimed %+v", rows)
	}
	wantIndexError(t, second(people.Claim(ctx, byAge, cache.Primary("Oslo"), 1, moveToRome)), cache.ErrDecode, "person/00000000")
	wantIndexError(t, second(people.Count(ctx, byAge, cache.Primary("Oslo"))), cache.ErrDecode, "person/00000000")
	wantIndexError(t, second(people.DeleteEach(ctx, byAge, cache.Primary("Oslo"))), cache.ErrDecode, "person/00000000")
	wantIndexError(t, second(people.UpdateEach(ctx, "job", byAge, cache.Primary("Oslo"), growOlder)), cache.ErrUnavailable, "finalize")
}

func TestWorkersOnAllNodesClaimEachRowOnce(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestWorkersOnAllNodesClaimEachRowOnce) {
		return
	}
	const rows, workers = 1500, 24
	network := cachetest.NewNetwork(t)
	nodes := network.Cluster(6)
	nodes = append(nodes, network.WithoutReplicas(nodes[0], cache.Options{}))
	putPeople(nodes[0], peopleIn(nodes[0], byAge), 0, rows)
	var claimed sync.Map
	var all sync.WaitGroup
	for w := range workers {
		all.Go(func() {
			people := peopleIn(nodes[w%len(nodes)], byAge)
			for more := true; more; {
				got := must(people.Claim(t.Context(), byAge, cache.Primary("Oslo"), 5, moveToRome))
				for _, row := range got {
					if _, again := claimed.LoadOrStore(row.Key, true); again {
						t.Errorf("%v was claimed twice", row.Key)
					}
					must(people.Delete(t.Context(), row.Key, cache.IfVersion(row.Version)))
				}
				more = len(got) > 0
			}
		})
	}
	all.Wait()
	wantKeysUnder(t, nodes[0], "person/", 0)
}
