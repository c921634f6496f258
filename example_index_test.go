package cache_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/distributedcache/cache"
)

type Payment struct {
	Ref    string
	Status string
	Due    time.Time
}

var byRef = cache.UniqueIndex[Payment]{Name: "ref", Values: func(p Payment) []string { return []string{p.Ref} }}

var byDue = cache.OrderedIndex[Payment]{Name: "due", Keys: func(p Payment) []cache.Key {
	return []cache.Key{cache.K(p.Status, cache.Tuple(p.Due))} // the primary groups, the secondary orders
}}

func openPayments(s cache.Store, indexes ...cache.Index[Payment]) *cache.IndexedTable[Payment] {
	return must(cache.NewIndexedTable(s, cache.Schema[Payment]{
		Name: "payments", PrimaryPrefix: "payment/", Codec: cache.StrictJSON[Payment](), Indexes: indexes,
	}))
}

// putPayments stores R1 to R3, which are due in the opposite order.
func putPayments(ctx context.Context, payments *cache.IndexedTable[Payment]) {
	for n := 1; n <= 3; n++ {
		due := time.Date(2030, 1, 10-n, 0, 0, 0, 0, time.UTC)
		must(payments.Put(ctx, cache.K(fmt.Sprint("payment/", n), ""), Payment{Ref: fmt.Sprint("R", n), Status: "open", Due: due}))
	}
}

func ExampleIndexedTable() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	payments := must(cache.NewIndexedTable(c, cache.Schema[Payment]{
		Name: "payments", PrimaryPrefix: "payment/", Codec: cache.StrictJSON[Payment](),
		Indexes: []cache.Index[Payment]{byRef, byDue},
	}))
	must(payments.Put(ctx, cache.K("payment/1", ""), Payment{Ref: "R17", Status: "open"}))
	fmt.Println(must(payments.Lookup(ctx, byRef, "R17")).Key)

	_, err := payments.Put(ctx, cache.K("payment/2", ""), Payment{Ref: "R17"})
	if duplicate, ok := errors.AsType[*cache.DuplicateError](err); ok {
		fmt.Println(duplicate.Index, "is taken by", duplicate.Other)
	}
	// Output:
	// payment/1:
	// ref is taken by payment/1:
}

func ExampleIndexedTable_Find() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	payments := openPayments(c, byDue)
	putPayments(ctx, payments)
	cursor := ""
	for page := 1; page <= 2; page++ {
		for match, err := range payments.Find(ctx, byDue, cache.Primary("open"), cache.Limit(2), cache.From(cursor)) {
			check(err)
			fmt.Println("page", page, match.Key, match.Value.Ref)
			cursor = match.Cursor()
		}
	}
	// Output:
	// page 1 payment/3: R3
	// page 1 payment/2: R2
	// page 2 payment/1: R1
}

// A lookup and a write in one transaction.
func ExampleIndexedTable_FindAny() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	payments := openPayments(c, byDue)
	putPayments(ctx, payments)
	must(payments.Update(ctx, cache.K("payment/2", ""), func(e *cache.Entry[Payment]) error {
		e.Value.Status = "failed"
		return nil
	}))
	for match, err := range payments.FindAny(ctx, byDue, []cache.Range{cache.Primary("open"), cache.Primary("failed")}) {
		check(err)
		fmt.Println(match.Value.Ref, match.Value.Status)
	}
	fmt.Println(payments.Count(ctx, byDue, cache.Primary("open")))
	// Output:
	// R3 open
	// R2 failed
	// R1 open
	// 2 <nil>
}

func ExampleIndexedTable_UpdateEach() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	payments := openPayments(c, byDue)
	putPayments(ctx, payments)
	fees := cache.K("bank", "fees")
	for range 2 { // the second call finds the job finished
		fmt.Println(payments.UpdateEach(ctx, "postpone/2030-01", byDue, cache.Primary("open"), func(tx *cache.Tx, e *cache.Entry[Payment]) error {
			e.Value.Due = e.Value.Due.AddDate(0, 1, 0)
			return tx.Add(fees, 5)
		}))
	}
	fmt.Printf("%s\n", must(c.Get(ctx, fees)).Value)
	fmt.Println(payments.DeleteEach(ctx, byDue, cache.Primary("open")))
	// Output:
	// 3 <nil>
	// 3 <nil>
	// 15
	// 3 <nil>
}

func ExampleIndexedTable_In() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	payments := openPayments(c, byRef, byDue)
	putPayments(ctx, payments)
	must(c.Update(ctx, func(tx *cache.Tx) error {
		p, err := payments.In(tx).Lookup(ctx, byRef, "R2")
		if err != nil {
			return err
		}
		p.Value.Status = "paid"
		_, err = payments.In(tx).Put(ctx, p.Key, p.Value)
		return err
	}))
	for match, err := range payments.Find(ctx, byDue, cache.Primary("paid")) {
		fmt.Println(match.Value.Ref, err)
	}
	// Output: R2 <nil>
}

func ExampleIndexedTable_Build() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	putPayments(ctx, openPayments(c, byDue))

	payments := openPayments(c, byDue, byRef) // the next version of the program
	_, err := payments.Lookup(ctx, byRef, "R2")
	fmt.Println("not ready:", errors.Is(err, cache.ErrIndexNotReady))
	check(payments.Build(ctx, cache.Pace(1), cache.OnIndexProgress(func(p cache.IndexProgress) { fmt.Println(p.Rows, "rows") })))
	fmt.Println(must(payments.Lookup(ctx, byRef, "R2")).Key)
	// Output:
	// not ready: true
	// 3 rows
	// payment/2:
}

func ExampleIndexedTable_Touch() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	payments, key := openPayments(c, byRef), cache.K("payment/1", "")
	putPayments(ctx, payments)
	_, err := c.Touch(ctx, key, cache.TTL(time.Hour))
	fmt.Println("refused:", errors.Is(err, cache.ErrSchemaMismatch))
	must(payments.Touch(ctx, key, cache.TTL(time.Hour)))
	fmt.Println("expires:", !must(payments.Lookup(ctx, byRef, "R1")).ExpiresAt.IsZero())
	// Output:
	// refused: true
	// expires: true
}

func ExampleIndexedTable_Ready() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	putPayments(ctx, openPayments(c, byRef))
	payments := openPayments(c, byRef, byDue)
	fmt.Println(payments.Ready(ctx, "ref"))
	fmt.Println("needs a build:", errors.Is(payments.Ready(ctx), cache.ErrIndexNotReady))
	// Output:
	// <nil>
	// needs a build: true
}

func ExampleIndexedTable_Repair() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	putPayments(ctx, openPayments(c, byRef))
	changed := cache.UniqueIndex[Payment]{Name: "ref", Values: func(p Payment) []string { return []string{strings.ToLower(p.Ref)} }}
	payments := openPayments(c, changed)
	for _, option := range []cache.IndexOption{cache.CheckOnly(), cache.Resume(), cache.CheckOnly()} {
		report := must(payments.Repair(ctx, option))
		fmt.Println("missing:", report.Added, "stale:", report.Removed)
	}
	// Output:
	// missing: 3 stale: 3
	// missing: 3 stale: 3
	// missing: 0 stale: 0
}

func ExampleAdmin_SuspendIndexes() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	payments := openPayments(c, byRef)
	putPayments(ctx, payments)
	check(c.Admin().SuspendIndexes(ctx, "payments"))
	must(c.Put(ctx, cache.K("payment/4", ""), []byte(`{"Ref": "imported"}`)))
	check(payments.Build(ctx))
	fmt.Println(must(payments.Lookup(ctx, byRef, "imported")).Key)
	// Output: payment/4:
}

func ExampleAdmin_DropIndex() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	putPayments(ctx, openPayments(c, byRef, byDue))
	check(c.Admin().DropIndex(ctx, "payments", "due"))
	fmt.Println(len(must(c.Admin().Tables(ctx))[0].Indexes), "index")
	check(c.Admin().DropTable(ctx, "payments"))
	fmt.Println(len(must(c.Admin().Tables(ctx))), "tables")
	// Output:
	// 1 index
	// 0 tables
}

func ExampleIndexedTable_Drop() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	putPayments(ctx, openPayments(c, byRef, byDue))
	payments, key := openPayments(c, byRef), cache.K("payment/1", "")
	_, err := payments.Delete(ctx, key)
	fmt.Println("refused:", errors.Is(err, cache.ErrSchemaMismatch))
	check(payments.Drop(ctx, "due"))
	_, err = payments.Delete(ctx, key)
	fmt.Println(err)
	// Output:
	// refused: true
	// <nil>
}

func ExampleAdmin_Tables() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	payments := openPayments(c, byRef, byDue)
	putPayments(ctx, payments)
	for _, table := range must(c.Admin().Tables(ctx)) {
		for _, index := range table.Indexes {
			fmt.Println(table.Name, index.Name, index.State)
		}
	}
	check(payments.DropAll(ctx))
	fmt.Println(len(must(c.Admin().Tables(ctx))), "tables")
	// Output:
	// payments ref ready
	// payments due ready
	// 0 tables
}
