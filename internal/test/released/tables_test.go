package released

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// tablesMarker exists in the golden data that has an indexed table and Redis streams, which is from 0.6.0 on.
var tablesMarker = cache.K("has", "tables and streams")

// paymentRows is the number of rows that fillTable leaves.
const paymentRows = 12

type payment struct {
	Ref    string
	Status string
	Due    time.Time
}

var (
	byRef = cache.UniqueIndex[payment]{Name: "ref", Values: func(p payment) []string { return []string{p.Ref} }}
	byDue = cache.OrderedIndex[payment]{Name: "due", Keys: func(p payment) []cache.Key {
		return []cache.Key{cache.K(p.Status, cache.Tuple(p.Due))}
	}}
)

func paymentKey(i int) cache.Key { return cache.K(fmt.Sprintf("payment/%02d", i), "") }

// openPayment returns row i. Later rows are due earlier, so the index has another order than the keys.
func openPayment(i int) payment {
	return payment{Ref: fmt.Sprint("R", i), Status: "open", Due: time.Date(2030, 1, 31-i, 0, 0, 0, 0, time.UTC)}
}

func paymentTable(t *testing.T, c *cache.Cache) *cache.IndexedTable[payment] {
	t.Helper()
	table, err := cache.NewIndexedTable(c, cache.Schema[payment]{
		Name: "payments", PrimaryPrefix: "payment/", Codec: cache.StrictJSON[payment](),
		Indexes: []cache.Index[payment]{byRef, byDue},
	})
	if err != nil {
		t.Fatal(err)
	}
	return table
}

// fillTablesAndStreams writes what needs cluster format 8.
func fillTablesAndStreams(t *testing.T, c *cache.Cache) {
	t.Helper()
	fillTable(t, c)
	fillStreams(t, c)
	if _, err := c.Put(testkit.Context(t), tablesMarker, nil); err != nil {
		t.Fatal(err)
	}
}

// checkTablesAndStreams checks what fillTablesAndStreams wrote, if the cache has that. It can be called repeatedly.
func checkTablesAndStreams(t *testing.T, c *cache.Cache) {
	t.Helper()
	switch _, err := c.Get(testkit.Context(t), tablesMarker); {
	case err == nil:
		checkTable(t, c)
		checkStreams(t, c)
	case !errors.Is(err, cache.ErrNotFound):
		t.Fatal(err)
	}
}

// fillTable inserts rows, moves row 0 to another group of the ordered index, and deletes one more row again.
func fillTable(t *testing.T, c *cache.Cache) {
	t.Helper()
	ctx, table := testkit.Context(t), paymentTable(t, c)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for i := range paymentRows + 1 {
		must(table.Put(ctx, paymentKey(i), openPayment(i)))
	}
	paid := openPayment(0)
	paid.Status = "paid"
	must(table.Put(ctx, paymentKey(0), paid, cache.ExpiresAt(time.Date(2090, 1, 1, 0, 0, 0, 0, time.UTC))))
	must(table.Delete(ctx, paymentKey(paymentRows)))
}

// checkTable checks that both indexes are complete, that the unique one is enforced, and that writes maintain them.
func checkTable(t *testing.T, c *cache.Cache) {
	t.Helper()
	ctx, table := testkit.Context(t), paymentTable(t, c)
	if _, err := table.Put(ctx, paymentKey(paymentRows), openPayment(3)); !errors.Is(err, cache.ErrDuplicate) {
		t.Errorf("a second row with the same reference: %v", err)
	}
	if _, err := table.Put(ctx, paymentKey(paymentRows), openPayment(paymentRows)); err != nil {
		t.Fatalf("a row with the reference of a deleted one: %v", err)
	}
	var found, want []cache.Key
	for i := paymentRows; i >= 0; i-- {
		if entry, err := table.Lookup(ctx, byRef, openPayment(i).Ref); err != nil || entry.Key != paymentKey(i) {
			t.Errorf("the lookup of row %d returns %v: %v", i, entry.Key, err)
		}
		want = append(want, paymentKey(i))
	}
	for _, status := range []string{"open", "paid"} {
		for match, err := range table.Find(ctx, byDue, cache.Primary(status)) {
			if err != nil {
				t.Fatal(err)
			}
			found = append(found, match.Key)
		}
	}
	if !slices.Equal(found, want) {
		t.Errorf("the ordered index has %v, want %v", found, want)
	}
	if _, err := table.Delete(ctx, paymentKey(paymentRows)); err != nil {
		t.Fatal(err)
	}
	report, err := table.Repair(ctx, cache.CheckOnly(), cache.Pace(1))
	if err != nil || report.Rows != paymentRows || report.Added != 0 || report.Removed != 0 {
		t.Errorf("the check of the indexes reports %+v: %v", report, err)
	}
}
