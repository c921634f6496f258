package cache_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
)

func ExampleCache_MultiPut() {
	c, err := cache.Open(cache.Options{}) // in memory
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	ann, bob := cache.K("account/ann", "balance"), cache.K("account/bob", "balance")
	opened, err := c.MultiPut(ctx, []cache.Op{cache.PutOp(ann, []byte("100")), cache.PutOp(bob, []byte("0"))})
	if err != nil {
		log.Fatal(err)
	}

	// Transfer 30 from Ann to Bob. The batch is atomic, even across shards.
	transfer := []cache.Op{
		cache.PutOp(ann, []byte("70"), cache.IfVersion(opened[0].Version)),
		cache.PutOp(bob, []byte("30"), cache.IfVersion(opened[1].Version)),
	}
	_, err = c.MultiPut(ctx, transfer)
	fmt.Println("transferred:", err == nil)
	_, err = c.MultiPut(ctx, transfer)
	fmt.Println("again:", errors.Is(err, cache.ErrVersionMismatch))
	items, err := c.MultiGet(ctx, []cache.Key{ann, bob})
	if err != nil {
		log.Fatal(err)
	}
	for _, item := range items {
		fmt.Printf("%s = %s\n", item.Key, item.Value)
	}
	// Output:
	// transferred: true
	// again: true
	// account/ann:balance = 70
	// account/bob:balance = 30
}

func ExampleCheckOp() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	frozen := cache.K("account/ann", "frozen")
	ops := []cache.Op{
		cache.CheckOp(frozen, 0), // requires that this key does not exist
		cache.PutOp(cache.K("account/ann", "limit"), []byte("500")),
		cache.DeleteOp(cache.K("account/ann", "request")),
	}
	_, err := c.MultiPut(ctx, ops)
	fmt.Println(err)
	must(c.Put(ctx, frozen, []byte("by court order")))
	_, err = c.MultiPut(ctx, ops)
	fmt.Println(errors.Is(err, cache.ErrVersionMismatch))
	// Output:
	// <nil>
	// true
}

func ExamplePutOp() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	results := must(c.MultiPut(ctx, []cache.Op{cache.PutOp(cache.K("p", "a"), []byte("1"), cache.IfAbsent())}))
	fmt.Println(len(results), results[0].Key, results[0].Version > 0, results[0].Err)
	// Output: 1 p:a true <nil>
}

func ExampleDeleteOp() {
	c, ctx := ledger(), context.Background()
	defer c.Close()
	results := must(c.MultiPut(ctx, []cache.Op{
		cache.DeleteOp(cache.K("account/ann", "tx/01")), cache.DeleteOp(cache.K("account/ann", "tx/99")),
	}))
	fmt.Println(results[0].Version > 0, results[1].Version)
	// Output: true 0
}

func ExampleIndependent() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	must(c.Put(ctx, cache.K("p", "taken"), []byte("x")))
	results, err := c.MultiPut(ctx, []cache.Op{
		cache.PutOp(cache.K("p", "taken"), []byte("1"), cache.IfAbsent()),
		cache.PutOp(cache.K("p", "free"), []byte("2"), cache.IfAbsent()),
	}, cache.Independent())
	fmt.Println(err)
	for _, r := range results {
		fmt.Println(r.Key, r.Err == nil)
	}
	// Output:
	// <nil>
	// p:taken false
	// p:free true
}

func ExampleCache_View() {
	c, err := cache.Open(cache.Options{}) // in memory
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	for _, key := range []cache.Key{
		cache.K("account/ann", "name"), cache.K("account/ann", "tx/01"), cache.K("account/ann", "tx/02"),
		cache.K("account/ann", "tx/03"), cache.K("account/bob", "name"), cache.K("bank", "name"),
	} {
		if _, err := c.Put(ctx, key, []byte("x")); err != nil {
			log.Fatal(err)
		}
	}

	err = c.View(ctx, func(tx *cache.Tx) error {
		n := 0 // the function may be retried, so start from zero each time
		for _, err := range tx.RangeScan(cache.All()) {
			if err != nil {
				return err
			}
			n++
		}
		fmt.Println(n, "keys at one moment")
		return nil
	})
	fmt.Println(err)
	// Output:
	// 6 keys at one moment
	// <nil>
}

func ExampleCache_Update() {
	c, err := cache.Open(cache.Options{}) // in memory
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	key := cache.K("counters", "visits")

	for range 3 {
		_, err := c.Update(ctx, func(tx *cache.Tx) error {
			item, err := tx.Get(key)
			if err != nil && !errors.Is(err, cache.ErrNotFound) {
				return err
			}
			n, _ := strconv.Atoi(string(item.Value))
			return tx.Put(key, strconv.AppendInt(nil, int64(n+1), 10))
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	item, err := c.Get(ctx, key)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(item.Value))
	// Output: 3
}

func ExampleTx() {
	c, ctx := ledger(), context.Background()
	defer c.Close()
	errTooFew := errors.New("too few")
	_, err := c.Update(ctx, func(tx *cache.Tx) error {
		check(tx.Context().Err())
		check(tx.Delete(cache.K("account/ann", "tx/01")))
		_, err := tx.Get(cache.K("account/ann", "tx/01"))
		fmt.Println("sees its own delete:", errors.Is(err, cache.ErrNotFound))
		items := must(tx.MultiGet([]cache.Key{cache.K("account/ann", "tx/01"), cache.K("account/ann", "tx/02")}))
		fmt.Println(items[0].Exists(), items[1].Exists())
		return errTooFew // returning an error discards all writes
	})
	fmt.Println(errors.Is(err, errTooFew))
	item, err := c.Get(ctx, cache.K("account/ann", "tx/01"))
	fmt.Println("still there:", item.Exists(), err)
	// Output:
	// sees its own delete: true
	// false true
	// true
	// still there: true <nil>
}

func ExampleMaxAttempts() {
	c, ctx, key := inMemory(), context.Background(), cache.K("p", "contended")
	defer c.Close()
	_, err := c.Update(ctx, func(tx *cache.Tx) error {
		if _, err := tx.Get(key); err != nil && !errors.Is(err, cache.ErrNotFound) {
			return err
		}
		must(c.Put(ctx, key, []byte("somebody else"))) // makes every attempt conflict
		return tx.Put(key, []byte("mine"))
	}, cache.MaxAttempts(3))
	fmt.Println(errors.Is(err, cache.ErrConflict), cache.Retryable(err))
	if failure, ok := errors.AsType[*cache.Error](err); ok {
		fmt.Println(failure.Key, "caused", must(c.Admin().Stats(ctx)).Reruns, "reruns")
	}
	// Output:
	// true true
	// p:contended caused 2 reruns
}

// This rate limiter allows three calls per minute. The counter expires a minute after the first call.
func ExampleCache_Add() {
	c, err := cache.Open(cache.Options{}) // in memory
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()

	calls := cache.K("customer/ann", "calls")
	for range 4 {
		n, _, err := c.Add(ctx, calls, 1, cache.Max(3), cache.TTL(time.Minute))
		fmt.Println(n, errors.Is(err, cache.ErrBounds))
	}
	// Output:
	// 1 false
	// 2 false
	// 3 false
	// 3 true
}

func ExampleMin() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	stock := cache.K("article/4711", "stock")
	must(c.Put(ctx, stock, []byte("2")))
	left, _, err := c.Add(ctx, stock, -3, cache.Min(0))
	fmt.Println(left, errors.Is(err, cache.ErrBounds))
	// Output: 2 true
}

func ExampleMax() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	_, _, err := c.Add(ctx, cache.K("room/7", "guests"), 5, cache.Max(4))
	fmt.Println(errors.Is(err, cache.ErrBounds))
	// Output: true
}

// This session expires after 30 minutes of inactivity.
func ExampleCache_Touch() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	session, idle := cache.K("session/4711", ""), 30*time.Minute
	must(c.Put(ctx, session, []byte("ann"), cache.TTL(idle)))
	use := func(key cache.Key) error {
		item, err := c.Get(ctx, key)
		if err == nil && time.Until(item.ExpiresAt) < idle/2 { // avoids a write on every request
			_, err = c.Touch(ctx, key, cache.TTL(idle))
		}
		return err
	}
	fmt.Println(use(session), errors.Is(use(cache.K("session/4712", "")), cache.ErrNotFound))
	// Output: <nil> true
}

func ExampleKeepTTL() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	basket := cache.K("session/4711", "basket")
	must(c.Put(ctx, basket, []byte("tea"), cache.TTL(time.Hour)))
	must(c.Put(ctx, basket, []byte("tea, milk"), cache.KeepTTL()))
	fmt.Println(must(c.Get(ctx, basket)).ExpiresAt.IsZero())
	// Output: false
}

func ExampleExpiresAt() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	offer := cache.K("offer/1", "")
	must(c.Put(ctx, offer, []byte("3 for 2"), cache.ExpiresAt(time.Date(2199, 12, 31, 0, 0, 0, 0, time.UTC))))
	fmt.Println(must(c.Get(ctx, offer)).ExpiresAt.Format(time.DateOnly))
	// Output: 2199-12-31
}

func ExampleAddOp() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	ann, bob := cache.K("account/ann", "balance"), cache.K("account/bob", "balance")
	must(c.Put(ctx, ann, []byte("100")))
	pay := []cache.Op{cache.AddOp(ann, -70, cache.Min(0)), cache.AddOp(bob, 70)}
	results := must(c.MultiPut(ctx, pay))
	fmt.Println(results[0].Sum, results[1].Sum)
	_, err := c.MultiPut(ctx, pay)
	fmt.Println(errors.Is(err, cache.ErrBounds))
	// Output:
	// 30 70
	// true
}

func ExampleTouchOp() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	user, basket := cache.K("session/4711", "user"), cache.K("session/4711", "basket")
	must(c.Put(ctx, user, []byte("ann"), cache.TTL(time.Hour)))
	_, err := c.MultiPut(ctx, []cache.Op{cache.TouchOp(user, cache.TTL(time.Hour)), cache.TouchOp(basket, cache.TTL(time.Hour))})
	fmt.Println(errors.Is(err, cache.ErrNotFound)) // the basket is missing, so the user is unchanged too
	// Output: true
}

// Add updates the turnover without reading it, so concurrent transfers do not conflict on it.
func ExampleTx_Add() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	turnover := cache.K("report", "turnover")
	for _, sum := range []int64{30, 12} {
		must(c.Update(ctx, func(tx *cache.Tx) error {
			if err := tx.Put(cache.K("transfer", fmt.Sprint(sum)), nil); err != nil {
				return err
			}
			return tx.Add(turnover, sum)
		}))
	}
	fmt.Printf("%s\n", must(c.Get(ctx, turnover)).Value)
	// Output: 42
}

func ExampleTx_Touch() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	hold := cache.K("seat/12", "hold")
	_, err := c.Update(ctx, func(tx *cache.Tx) error { return tx.Touch(hold, cache.TTL(time.Minute)) })
	fmt.Println(errors.Is(err, cache.ErrNotFound))
	// Output: true
}

func ExampleDescribeAdd() {
	r := must(cache.DescribeAdd(cache.K("p", "n"), 2, cache.Max(9)))
	fmt.Println(r.Kind, r.Delta, r.Min == nil, *r.Max)
	// Output: add 2 true 9
}

func ExampleDescribeTouch() {
	r := must(cache.DescribeTouch(cache.K("p", "s"), cache.TTL(time.Minute)))
	fmt.Println(r.Kind, r.TTL)
	// Output: touch 1m0s
}

// invoice assigns the next invoice number to an order, at most once.
func invoice(ctx context.Context, c *cache.Cache, order string, id cache.RequestID) (number string, err error) {
	result, repeated := cache.K("order/"+order, "invoice"), false
	_, err = c.Update(ctx, func(tx *cache.Tx) error {
		if stored, err := tx.Get(result); !errors.Is(err, cache.ErrNotFound) { // already numbered
			number = string(stored.Value)
			return err
		}
		last, err := tx.Get(cache.K("invoices", "last"))
		if err != nil && !errors.Is(err, cache.ErrNotFound) {
			return err
		}
		n, err := strconv.Atoi(cmp.Or(string(last.Value), "0"))
		if err != nil {
			return err
		}
		number = strconv.Itoa(n + 1)
		if err := tx.Put(cache.K("invoices", "last"), []byte(number)); err != nil {
			return err
		}
		return tx.Put(result, []byte(number))
	}, cache.WithRequestID(id), cache.Repeated(&repeated))
	if err != nil || !repeated {
		return number, err
	}
	stored, err := c.Get(ctx, result)
	return string(stored.Value), err
}

func ExampleRepeated() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	id := cache.NewRequestID() // store this with the order
	for range 2 {
		fmt.Println(invoice(ctx, c, "4711", id))
	}
	fmt.Println(invoice(ctx, c, "4711", cache.NewRequestID())) // as if the request ID had expired
	fmt.Println(invoice(ctx, c, "4712", cache.NewRequestID()))
	// Output:
	// 1 <nil>
	// 1 <nil>
	// 1 <nil>
	// 2 <nil>
}

// rename works both inside and outside a transaction.
func rename(ctx context.Context, names *cache.Table[string], from, to cache.Key) error {
	e, err := names.Get(ctx, from)
	if err != nil {
		return err
	}
	if _, err := names.Put(ctx, to, e.Value, cache.IfAbsent()); err != nil {
		return err
	}
	_, err = names.Delete(ctx, from, cache.IfVersion(e.Version))
	return err
}

func ExampleFingerprint() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	id := cache.NewRequestID()
	for _, amount := range []int64{30, 30, 40} {
		pay := func(tx *cache.Tx) error { return tx.Add(cache.K("shop", "balance"), amount) }
		_, err := c.Update(ctx, pay, cache.WithRequestID(id), cache.Fingerprint(fmt.Append(nil, amount)))
		fmt.Println(amount, "reused:", errors.Is(err, cache.ErrRequestReused))
	}
	// Output:
	// 30 reused: false
	// 30 reused: false
	// 40 reused: true
}

func ExampleTable_In() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	names := cache.NewTable(c, cache.JSON[string]())
	must(names.Put(ctx, cache.K("user", "ann"), "Ann"))
	// Running rename inside a transaction makes its writes atomic.
	_, err := c.Update(ctx, func(tx *cache.Tx) error {
		return rename(ctx, names.In(tx), cache.K("user", "ann"), cache.K("user", "anna"))
	})
	fmt.Println(err, must(names.Get(ctx, cache.K("user", "anna"))).Value)
	// Output: <nil> Ann
}

func ExampleTable_Update() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	baskets := cache.NewTable(c, cache.JSON[[]string]())
	for _, article := range []string{"tea", "milk"} {
		must(baskets.Update(ctx, cache.K("basket", "ann"), func(e *cache.Entry[[]string]) error {
			e.Value = append(e.Value, article)
			return nil
		}))
	}
	fmt.Println(must(baskets.Get(ctx, cache.K("basket", "ann"))).Value)
	// Output: [tea milk]
}

func ExampleRaw() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	pages := cache.NewTable(c, cache.Raw())
	must(pages.Put(ctx, cache.K("page", "/"), []byte("<html>")))
	fmt.Printf("%s\n", must(pages.Get(ctx, cache.K("page", "/"))).Value)
	// Output: <html>
}

// A request that makes several writes derives one ID for each. Retrying the whole request repeats none of them.
func ExampleRequestID_Derive() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	request := cache.NewRequestID()
	for range 2 {
		orders, _, err := c.Add(ctx, cache.K("stats", "orders"), 1, cache.WithRequestID(request.Derive("count")))
		check(err)
		points, _, err := c.Add(ctx, cache.K("customer/ann", "points"), 20, cache.WithRequestID(request.Derive("reward")))
		check(err)
		fmt.Println(orders, points)
	}
	// Output:
	// 1 20
	// 1 20
}

// A Loader asks the source on a miss. After changing the source, invalidate the key.
func ExampleRequestID_For() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	bids, key := cache.NewTable(c, cache.JSON[int]()), cache.K("auction/7", "bids")
	request := cache.NewRequestID()
	for range 2 { // the second call is a retry
		must(bids.Update(ctx, key, func(e *cache.Entry[int]) error {
			e.Value++
			return nil
		}, cache.WithRequestID(request.For(key.Primary))))
	}
	fmt.Println(must(bids.Get(ctx, key)).Value)
	// Output: 1
}

func ExampleStrictJSON() {
	c, ctx, key := inMemory(), context.Background(), cache.K("account/ann", "")
	defer c.Close()
	must(c.Put(ctx, key, []byte(`{"Balance":100,"Frozen":true}`))) // by a newer binary

	type account struct{ Balance int }
	_, err := cache.NewTable(c, cache.StrictJSON[account]()).Update(ctx, key, func(e *cache.Entry[account]) error {
		e.Value.Balance -= 30
		return nil
	})
	fmt.Println(errors.Is(err, cache.ErrDecode))
	fmt.Printf("%s\n", must(c.Get(ctx, key)).Value)
	// Output:
	// true
	// {"Balance":100,"Frozen":true}
}

func ExampleLoader() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	database := map[string]string{"ann": "Berlin"}
	cities := cache.NewLoader(c, func(_ context.Context, key cache.Key) ([]byte, error) {
		fmt.Println("query for", key.Secondary)
		city, ok := database[key.Secondary]
		if !ok {
			return nil, cache.ErrNotFound
		}
		return []byte(city), nil
	}, cache.LoaderOptions{TTL: time.Hour, NegativeTTL: time.Minute})

	ann := cache.K("city", "ann")
	for range 2 {
		_, err := cities.Get(ctx, cache.K("city", "bob"))
		fmt.Println(string(must(cities.Get(ctx, ann))), errors.Is(err, cache.ErrNotFound))
	}
	database["ann"] = "Oslo"
	check(cities.Invalidate(ctx, ann))
	fmt.Println(string(must(cities.Get(ctx, ann))))
	// Output:
	// query for bob
	// query for ann
	// Berlin true
	// Berlin true
	// query for ann
	// Oslo
}

// Payments like this one run concurrently on any number of nodes, although all of them use the same shop, fee account and stop switch.
func ExampleCache_MultiPut_guardedPayment() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	ann, shop := cache.K("account/ann", "balance"), cache.K("account/shop", "balance")
	stop := cache.K("system", "stop")
	must(c.Put(ctx, ann, []byte("1000")))
	must(c.Put(ctx, shop, []byte("0")))

	pay := func(amount int64) error {
		_, err := c.MultiPut(ctx, []cache.Op{
			cache.CheckOp(stop, 0),
			cache.AddOp(ann, -amount, cache.Min(0)),
			cache.AddOp(shop, amount-1, cache.IfPresent()),
			cache.AddOp(cache.K("account/fees", "balance"), 1),
			cache.AddOp(cache.K("account/shop", "today"), amount, cache.Max(500), cache.TTL(24*time.Hour)),
		}, cache.WithRequestID(cache.NewRequestID()))
		return err
	}
	fmt.Println("paid:", pay(300) == nil)
	fmt.Println("over the daily limit:", errors.Is(pay(300), cache.ErrBounds))
	must(c.Put(ctx, stop, []byte("audit")))
	fmt.Println("stopped:", errors.Is(pay(10), cache.ErrVersionMismatch))
	// Output:
	// paid: true
	// over the daily limit: true
	// stopped: true
}

func ExamplePinned() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	payment := []cache.Op{
		cache.AddOp(cache.K("account/ann", "balance"), -30),
		cache.AddOp(cache.K("account/bob", "balance"), 30),
	}
	must(c.MultiPut(ctx, payment))

	// The function runs once, so it can print as it reads.
	report := func(tx *cache.Tx) error {
		for item, err := range tx.RangeScan(cache.PrimaryPrefix("account/")) {
			if err != nil {
				return err
			}
			fmt.Printf("%s = %s\n", item.Key, item.Value)
			must(c.MultiPut(ctx, payment)) // the report neither blocks nor sees this
		}
		return nil
	}
	fmt.Println(c.View(ctx, report, cache.Pinned()))

	_, err := c.Update(ctx, report, cache.Pinned())
	fmt.Println("only for View:", errors.Is(err, cache.ErrInvalid))
	// Output:
	// account/ann:balance = -30
	// account/bob:balance = 30
	// <nil>
	// only for View: true
}

func ExamplePipelined() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	passengers, flight := cache.NewTable(c, cache.JSON[[]int]()), cache.K("flight/7", "passengers")
	errSoldOut := errors.New("sold out")

	var declined atomic.Int32
	var customers sync.WaitGroup
	for customer := range 100 {
		customers.Go(func() {
			_, err := passengers.Update(ctx, flight, func(e *cache.Entry[[]int]) error {
				if len(e.Value) == 80 {
					return errSoldOut
				}
				e.Value = append(e.Value, customer)
				return nil
			}, cache.Pipelined())
			if errors.Is(err, errSoldOut) {
				declined.Add(1)
			}
		})
	}
	customers.Wait()
	fmt.Println(len(must(passengers.Get(ctx, flight)).Value), "booked,", declined.Load(), "declined")
	// Output: 80 booked, 20 declined
}

func ExampleLoader_Stats() {
	c, err := cache.Open(cache.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	reports := cache.NewLoader(c, func(context.Context, cache.Key) ([]byte, error) {
		return make([]byte, 2*cache.DefaultMaxValueBytes), nil
	}, cache.LoaderOptions{})

	report, err := reports.Get(context.Background(), cache.K("report", "annual"))
	fmt.Println(len(report), err)
	stats := reports.Stats()
	fmt.Println(stats.Uncached, errors.Is(stats.LastCacheError, cache.ErrTooLarge))
	// Output:
	// 2097152 <nil>
	// 1 true
}

func ExampleRemote() {
	c, ctx := inMemory(), context.Background() // in a program without a node, use client.Open
	defer c.Close()
	owners := cache.NewTable(cache.Remote(c), cache.JSON[[]string]())
	key := cache.K("account/1", "owners")
	for _, name := range []string{"Ann", "Bob"} {
		must(owners.Update(ctx, key, func(e *cache.Entry[[]string]) error {
			e.Value = append(e.Value, name)
			return nil
		}))
	}
	fmt.Println(must(owners.Get(ctx, key)).Value)
	// Output: [Ann Bob]
}
