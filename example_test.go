package cache_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/distributedcache/cache"
)

// inMemory opens an empty in-memory cache.
func inMemory() *cache.Cache {
	c, err := cache.Open(cache.Options{})
	check(err)
	return c
}

// check panics if err is not nil.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

// must returns result, or panics if err is not nil.
func must[T any](result T, err error) T {
	check(err)
	return result
}

func Example() {
	dir, err := os.MkdirTemp("", "cache-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	c, err := cache.Open(cache.Options{Dir: dir})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, key := context.Background(), cache.K("account/4711", "balance")

	version, err := c.Put(ctx, key, []byte("100"))
	if err != nil {
		log.Fatal(err)
	}
	_, err = c.Put(ctx, key, []byte("90"), cache.IfVersion(version))
	fmt.Println("first change:", err)
	_, err = c.Put(ctx, key, []byte("80"), cache.IfVersion(version))
	fmt.Println("second change lost the race:", errors.Is(err, cache.ErrVersionMismatch))

	item, err := c.Get(ctx, key)
	fmt.Printf("%s = %s, %v\n", item.Key, item.Value, err)
	// Output:
	// first change: <nil>
	// second change lost the race: true
	// account/4711:balance = 90, <nil>
}

func ExampleOpen() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "cache-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	c, err := cache.Open(cache.Options{Dir: dir})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := c.Put(ctx, cache.K("p", "s"), []byte("kept")); err != nil {
		log.Fatal(err)
	}
	if err := c.Close(); err != nil {
		log.Fatal(err)
	}

	c, err = cache.Open(cache.Options{Dir: dir})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	item, err := c.Get(ctx, cache.K("p", "s"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(item.Value))

	_, err = cache.Open(cache.Options{Dir: dir})
	fmt.Println("a second time:", errors.Is(err, cache.ErrInUse))
	// Output:
	// kept
	// a second time: true
}

func ExampleOpenContext() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := cache.OpenContext(ctx, cache.Options{}) // no Dir, so data is kept in memory
	if err != nil {
		panic(err)
	}
	fmt.Println(c.Ready(ctx), c.Close())
	// Output: <nil> <nil>
}

func ExampleOptions_Validate() {
	opts := cache.Options{Shards: 5000, Limits: cache.LimitOptions{MaxValueBytes: -1}}
	fmt.Println(opts.Validate())
	// Output:
	// invalid: Shards is 5000: the value must be from 1 to 1024, or 0 for the default
	// invalid: Limits.MaxValueBytes is -1: the value must be from 1 to 4194304, or 0 for the default
}

func ExampleCache_Ready() {
	c := inMemory()
	defer c.Close()
	fmt.Println(c.Ready(context.Background()))
	// Output: <nil>
}

func ExampleCache_Close() {
	c := inMemory()
	fmt.Println(c.Close())
	_, err := c.Get(context.Background(), cache.K("p", "s"))
	fmt.Println(errors.Is(err, cache.ErrClosed))
	// Output:
	// <nil>
	// true
}

func ExampleCache_Done() {
	c := inMemory()
	go func() { check(c.Close()) }()
	<-c.Done() // also closed if a disk failure fences the cache
	fmt.Println(errors.Is(c.Err(), cache.ErrClosed))
	// Output: true
}

func ExampleCache_Err() {
	c := inMemory()
	defer c.Close()
	fmt.Println(c.Err())
	// Output: <nil>
}

func ExampleCache_Get() {
	c, err := cache.Open(cache.Options{}) // in memory
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	if _, err := c.Put(ctx, cache.K("user/ann", "name"), []byte("Ann")); err != nil {
		log.Fatal(err)
	}

	item, err := c.Get(ctx, cache.K("user/ann", "name"))
	fmt.Println(string(item.Value), err)
	_, err = c.Get(ctx, cache.K("user/bob", "name"))
	fmt.Println(errors.Is(err, cache.ErrNotFound))
	fmt.Println(err)
	// Output:
	// Ann <nil>
	// true
	// cache: get user/bob:name: not found
}

func ExampleCache_MultiGet() {
	c, err := cache.Open(cache.Options{}) // in memory
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	if _, err := c.Put(ctx, cache.K("user/ann", "name"), []byte("Ann")); err != nil {
		log.Fatal(err)
	}

	items, err := c.MultiGet(ctx, []cache.Key{cache.K("user/bob", "name"), cache.K("user/ann", "name")})
	if err != nil {
		log.Fatal(err)
	}
	for _, item := range items {
		fmt.Printf("%s %q %v\n", item.Key, item.Value, item.Exists())
	}
	// Output:
	// user/bob:name "" false
	// user/ann:name "Ann" true
}

func ExampleCache_Put() {
	c, err := cache.Open(cache.Options{}) // in memory
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	key := cache.K("user/ann", "name")

	v1, err := c.Put(ctx, key, []byte("Ann"))
	if err != nil {
		log.Fatal(err)
	}
	v2, err := c.Put(ctx, key, []byte("Anne"), cache.IfVersion(v1))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(v2 > v1)

	_, err = c.Put(ctx, key, []byte("Anna"), cache.IfVersion(v1))
	var mismatch *cache.VersionError
	fmt.Println(errors.As(err, &mismatch) && mismatch.Want == v1 && mismatch.Have == v2)
	// Output:
	// true
	// true
}

func ExampleCache_Delete() {
	c, err := cache.Open(cache.Options{}) // in memory
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	key := cache.K("user/ann", "name")
	put, err := c.Put(ctx, key, []byte("Ann"))
	if err != nil {
		log.Fatal(err)
	}

	deleted, err := c.Delete(ctx, key) // returns the deleted version
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(deleted == put)
	deleted, err = c.Delete(ctx, key) // 0: the key no longer exists
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(deleted)
	// Output:
	// true
	// 0
}

func ExampleIfVersion() {
	c, ctx, key := inMemory(), context.Background(), cache.K("counter", "")
	defer c.Close()
	must(c.Put(ctx, key, []byte{1}))

	item := must(c.Get(ctx, key))
	item.Value[0]++
	_, err := c.Put(ctx, key, item.Value, cache.IfVersion(item.Version))
	fmt.Println(err, must(c.Get(ctx, key)).Value)
	// Output: <nil> [2]
}

func ExampleIfAbsent() {
	c, ctx, key := inMemory(), context.Background(), cache.K("lock", "nightly-job")
	defer c.Close()

	for _, owner := range []string{"a", "b"} {
		_, err := c.Put(ctx, key, []byte(owner), cache.IfAbsent(), cache.TTL(time.Minute))
		fmt.Println(owner, err == nil)
	}
	// Output:
	// a true
	// b false
}

func ExampleIfPresent() {
	c := inMemory()
	defer c.Close()
	_, err := c.Put(context.Background(), cache.K("user/bob", "name"), []byte("Bob"), cache.IfPresent())
	fmt.Println(err)
	// Output: cache: put user/bob:name: version mismatch: user/bob:name: want present, have absent
}

func ExampleTTL() {
	c, ctx, key := inMemory(), context.Background(), cache.K("login", "ann")
	defer c.Close()
	must(c.Put(ctx, key, []byte("token"), cache.TTL(time.Hour)))

	item := must(c.Get(ctx, key))
	left := item.ExpiresAt.Sub(item.Version.Time())
	fmt.Println(left)
	// Output: 1h0m0s
}

func ExampleWithRequestID() {
	c, ctx, key := inMemory(), context.Background(), cache.K("log", "1")
	defer c.Close()
	id := cache.NewRequestID()

	first := must(c.Put(ctx, key, []byte("paid"), cache.WithRequestID(id)))
	again := must(c.Put(ctx, key, []byte("paid"), cache.WithRequestID(id))) // a retry, for example after a timeout
	fmt.Println("applied once:", first == again)

	_, err := c.Put(ctx, key, []byte("paid twice"), cache.WithRequestID(id))
	fmt.Println(errors.Is(err, cache.ErrRequestReused))
	// Output:
	// applied once: true
	// true
}

func ExampleCache_Outcome() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	id := cache.NewRequestID()
	outcome, _, err := c.Outcome(ctx, id)
	fmt.Println(outcome, err)

	put := must(c.Put(ctx, cache.K("log", "1"), []byte("paid"), cache.WithRequestID(id)))
	outcome, version, err := c.Outcome(ctx, id)
	fmt.Println(outcome, version == put, err)
	// Output:
	// unknown <nil>
	// applied true <nil>
}

func ExampleRetryable() {
	fmt.Println(cache.Retryable(cache.ErrOverloaded), cache.Retryable(cache.ErrVersionMismatch))
	// Output: true false
}

func ExampleError() {
	c := inMemory()
	defer c.Close()
	_, err := c.Put(context.Background(), cache.K("p", "s"), nil, cache.IfPresent())
	if detail, ok := errors.AsType[*cache.Error](err); ok {
		fmt.Println(detail.Op, detail.Key, detail.Outcome)
	}
	// Output: put p:s not applied
}

func ExampleKey() {
	k := cache.K("a:b", "c d\n")
	fmt.Println(k)
	back, err := cache.ParseKey(k.String())
	fmt.Println(back == k, err)
	// Output:
	// a%3Ab:c%20d%0A
	// true <nil>
}

func ExampleParseKey() {
	k, err := cache.ParseKey("account/4711:tx:2024")
	fmt.Printf("%q %q %v\n", k.Primary, k.Secondary, err)
	_, err = cache.ParseKey("no colon")
	fmt.Println(errors.Is(err, cache.ErrInvalid))
	// Output:
	// "account/4711" "tx:2024" <nil>
	// true
}

func ExampleTuple() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	for _, line := range [][2]int{{10, 1}, {1, 12}, {9, 1}, {1, 2}} {
		must(c.Put(ctx, cache.K("customer/ann", cache.Tuple("order", line[0], line[1])), nil))
	}
	for _, prefix := range []string{cache.Tuple("order"), cache.Tuple("order", 1)} {
		var found [][]any
		for item, err := range c.RangeScan(ctx, cache.Primary("customer/ann").Prefix(prefix)) {
			check(err)
			found = append(found, must(cache.ParseTuple(item.Key.Secondary)))
		}
		fmt.Println(found)
	}
	// Output:
	// [[order 1 2] [order 1 12] [order 9 1] [order 10 1]]
	// [[order 1 2] [order 1 12]]
}

func ExampleParseTuple() {
	parts := must(cache.ParseTuple(cache.Tuple("entry", time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC), -30)))
	fmt.Println(parts[0].(string), parts[1].(time.Time).Month(), parts[2].(int64))
	// Output: entry May -30
}

func ExampleParseRequestID() {
	id, err := cache.ParseRequestID("000102030405060708090a0b0c0d0e0f")
	fmt.Println(id, err)
	// Output: 000102030405060708090a0b0c0d0e0f <nil>
}

func ExampleVersion() {
	fmt.Println(cache.Version(1_700_000_000_000_000).Time())
	// Output: 2023-11-14 22:13:20 +0000 UTC
}

// ledger opens a cache with sample data for two accounts.
func ledger() *cache.Cache {
	c := inMemory()
	for _, k := range []cache.Key{
		cache.K("account/ann", "name"), cache.K("account/ann", "tx/01"), cache.K("account/ann", "tx/02"),
		cache.K("account/ann", "tx/03"), cache.K("account/bob", "name"), cache.K("bank", "name"),
	} {
		must(c.Put(context.Background(), k, []byte("x")))
	}
	return c
}

// list prints the keys of a scan on one line.
func list(c *cache.Cache, r cache.Range, opts ...cache.ReadOption) {
	var keys []string
	for item, err := range c.RangeScan(context.Background(), r, opts...) {
		check(err)
		keys = append(keys, item.Key.String())
	}
	fmt.Println(strings.Join(keys, " "))
}

func ExampleCache_RangeScan() {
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

	for item, err := range c.RangeScan(ctx, cache.Primary("account/ann").Prefix("tx/")) {
		if err != nil {
			log.Fatal(err) // an error ends the scan
		}
		fmt.Printf("%s = %s\n", item.Key, item.Value)
	}
	// Output:
	// account/ann:tx/01 = x
	// account/ann:tx/02 = x
	// account/ann:tx/03 = x
}

func ExampleAll() {
	c := ledger()
	defer c.Close()
	list(c, cache.All(), cache.KeysOnly())
	// Output: account/ann:name account/ann:tx/01 account/ann:tx/02 account/ann:tx/03 account/bob:name bank:name
}

func ExamplePrimary() {
	c := ledger()
	defer c.Close()
	list(c, cache.Primary("account/ann"))
	list(c, cache.Primary("account/ann").Prefix("tx/"))
	list(c, cache.Primary("account/ann").Between("tx/02", "tx/03"))
	// Output:
	// account/ann:name account/ann:tx/01 account/ann:tx/02 account/ann:tx/03
	// account/ann:tx/01 account/ann:tx/02 account/ann:tx/03
	// account/ann:tx/02
}

func ExamplePrimaryPrefix() {
	c := ledger()
	defer c.Close()
	list(c, cache.PrimaryPrefix("account/"), cache.Limit(2))
	// Output: account/ann:name account/ann:tx/01
}

func ExampleRange() {
	c := ledger()
	defer c.Close()
	list(c, cache.Range{Start: cache.K("account/ann", "tx/03"), End: cache.K("bank", "")})
	// Output: account/ann:tx/03 account/bob:name
}

func ExampleReverse() {
	c := ledger()
	defer c.Close()
	list(c, cache.Primary("account/ann"), cache.Reverse(), cache.Limit(2))
	// Output: account/ann:tx/03 account/ann:tx/02
}

func ExampleLimit() {
	c := ledger()
	defer c.Close()
	list(c, cache.All(), cache.Limit(1))
	// Output: account/ann:name
}

func ExampleFrom() {
	c, ctx := ledger(), context.Background()
	defer c.Close()
	cursor := "" // the caller keeps this between pages, for example in a URL
	for page := 1; ; page++ {
		n := 0
		for item, err := range c.RangeScan(ctx, cache.All(), cache.From(cursor), cache.Limit(4)) {
			check(err)
			cursor, n = item.Cursor(), n+1
		}
		if n == 0 {
			break
		}
		fmt.Printf("page %d has %d items\n", page, n)
	}
	// Output:
	// page 1 has 4 items
	// page 2 has 2 items
}

func ExampleAfter() {
	c := ledger()
	defer c.Close()
	list(c, cache.All(), cache.After(cache.K("account/ann", "tx/02")))
	// Output: account/ann:tx/03 account/bob:name bank:name
}

func ExampleKeysOnly() {
	c := ledger()
	defer c.Close()
	for item, err := range c.RangeScan(context.Background(), cache.Primary("bank"), cache.KeysOnly()) {
		check(err)
		fmt.Println(item.Key, item.Value == nil, item.Exists())
	}
	// Output: bank:name true true
}

func ExampleStale() {
	c, ctx := ledger(), context.Background()
	defer c.Close()
	item, err := c.Get(ctx, cache.K("bank", "name"), cache.Stale(time.Second))
	fmt.Println(string(item.Value), err)
	// Output: x <nil>
}

func ExampleLinearizable() {
	c, ctx := ledger(), context.Background()
	defer c.Close()
	item, err := c.Get(ctx, cache.K("bank", "name"), cache.Linearizable()) // the default
	fmt.Println(string(item.Value), err)
	// Output: x <nil>
}

func ExampleTable() {
	type user struct {
		Name string `json:"name"`
		Age  int    `json:"age"`
	}
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	users := cache.NewTable(c, cache.JSON[user]())

	must(users.Put(ctx, cache.K("users", "ann"), user{"Ann", 30}))
	must(users.Put(ctx, cache.K("users", "bob"), user{"Bob", 40}))
	ann := must(users.Get(ctx, cache.K("users", "ann")))
	ann.Value.Age++
	must(users.Put(ctx, ann.Key, ann.Value, cache.IfVersion(ann.Version)))
	for u, err := range users.RangeScan(ctx, cache.Primary("users")) {
		check(err)
		fmt.Println(u.Key.Secondary, u.Value.Name, u.Value.Age)
	}
	must(users.Delete(ctx, ann.Key))
	for _, u := range must(users.MultiGet(ctx, []cache.Key{ann.Key, cache.K("users", "bob")})) {
		fmt.Println(u.Key.Secondary, u.Exists())
	}
	// Output:
	// ann Ann 31
	// bob Bob 40
	// ann false
	// bob true
}

func ExampleTable_PutTx() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	counters, key := cache.NewTable(c, cache.JSON[int]()), cache.K("counters", "visits")
	must(c.MultiPut(ctx, []cache.Op{counters.PutOp(key, 41)}))

	must(c.Update(ctx, func(tx *cache.Tx) error {
		visits, err := counters.GetTx(tx, key)
		if err != nil {
			return err
		}
		return counters.PutTx(tx, key, visits.Value+1)
	}))
	fmt.Println(must(counters.Get(ctx, key)).Value)
	// Output: 42
}

// lines is a custom codec.
type lines struct{}

func (lines) Encode(s string) ([]byte, error)    { return []byte(s + "\n"), nil }
func (lines) Decode(data []byte) (string, error) { return string(data[:len(data)-1]), nil }

func ExampleCodec() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	texts := cache.NewTable(c, lines{})
	must(texts.Put(ctx, cache.K("t", "1"), "hello"))
	fmt.Printf("%q\n", must(texts.Get(ctx, cache.K("t", "1"))).Value)
	// Output: "hello"
}

func ExampleCache_DeleteRange() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	for _, key := range []string{"2025-11", "2025-12", "2026-01"} {
		must(c.Put(ctx, cache.K("statements", key), nil))
	}
	if err := c.DeleteRange(ctx, cache.Primary("statements").Prefix("2025-")); err != nil {
		panic(err)
	}
	for item, err := range c.RangeScan(ctx, cache.Primary("statements")) {
		check(err)
		fmt.Println(item.Key)
	}
	// Output: statements:2026-01
}

func ExampleDeleteRangeOp() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	must(c.Put(ctx, cache.K("rates", "DEM"), []byte("1.95583")))
	must(c.MultiPut(ctx, []cache.Op{ // readers see either the old list or the new one
		cache.DeleteRangeOp(cache.Primary("rates")),
		cache.PutOp(cache.K("rates", "CHF"), []byte("0.94")),
	}))
	for item, err := range c.RangeScan(ctx, cache.Primary("rates")) {
		check(err)
		fmt.Println(item.Key)
	}
	// Output: rates:CHF
}

func ExampleTx_DeleteRange() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	must(c.Put(ctx, cache.K("cart 42", "book"), []byte("2")))
	must(c.Update(ctx, func(tx *cache.Tx) error {
		if err := tx.DeleteRange(cache.Primary("cart 42")); err != nil {
			return err
		}
		return tx.Put(cache.K("orders", "4711"), []byte("cart 42"))
	}))
	_, err := c.Get(ctx, cache.K("cart 42", "book"))
	fmt.Println(err)
	// Output: cache: get cart%2042:book: not found
}

func ExampleCache_Watch() {
	c, err := cache.Open(cache.Options{}) // in memory
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	ann, bob := cache.K("account/ann", "balance"), cache.K("account/bob", "balance")
	if _, err := c.Put(ctx, ann, []byte("100")); err != nil {
		log.Fatal(err)
	}

	begun := false
	for e, err := range c.Watch(ctx, cache.PrimaryPrefix("account/"), cache.Limit(3)) {
		switch {
		case err != nil:
			log.Fatal(err)
		case e.Kind != cache.EventCurrent:
			fmt.Printf("%v %v %s, more: %t\n", e.Kind, e.Item.Key, e.Item.Value, e.More)
		case !begun: // the watch has started: no later change is missed
			begun = true
			if _, err := c.MultiPut(ctx, []cache.Op{cache.AddOp(ann, -70), cache.AddOp(bob, 70)}); err != nil {
				log.Fatal(err)
			}
			if _, err := c.Delete(ctx, ann); err != nil {
				log.Fatal(err)
			}
		}
	}
	// Output:
	// put account/ann:balance 30, more: true
	// put account/bob:balance 70, more: false
	// delete account/ann:balance , more: false
}

// The first watch starts with the existing items. The second resumes from its cursor.
func ExampleSnapshot() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	must(c.Put(ctx, cache.K("config", "colour"), []byte("red")))
	cursor := "" // position of the last watch; persist it to resume after a restart
	follow := func() {
		for e, err := range c.Watch(ctx, cache.Primary("config"), cache.Snapshot(), cache.From(cursor)) {
			check(err)
			cursor = e.Cursor()
			if e.Kind == cache.EventCurrent {
				fmt.Println("that is all")
				return
			}
			fmt.Printf("%s = %s\n", e.Item.Key.Secondary, e.Item.Value)
		}
	}
	follow()
	must(c.Put(ctx, cache.K("config", "size"), []byte("large")))
	follow()
	// Output:
	// colour = red
	// that is all
	// size = large
	// that is all
}

func ExampleOneKey() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	must(c.Put(ctx, cache.K("config", "colour"), []byte("red")))
	must(c.Put(ctx, cache.K("config", "colours"), []byte("16")))
	for e, err := range c.Watch(ctx, cache.OneKey(cache.K("config", "colour")), cache.Snapshot()) {
		check(err)
		if e.Kind == cache.EventCurrent {
			break
		}
		fmt.Println(e.Item.Key)
	}
	// Output: config:colour
}

func ExampleTable_Watch() {
	type account struct{ Owner string }
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	accounts := cache.NewTable(c, cache.JSON[account]())
	must(accounts.Put(ctx, cache.K("account/1", ""), account{Owner: "Ann"}))
	for e, err := range accounts.Watch(ctx, cache.All(), cache.Snapshot(), cache.Limit(1)) {
		check(err)
		fmt.Println(e.Kind, e.Item.Key, e.Value.Owner)
	}
	// Output: put account/1: Ann
}

// countChanges accepts a cache, a session or a test double.
func countChanges(ctx context.Context, w cache.Watcher, r cache.Range, cursor string) (n int, err error) {
	for e, err := range w.Watch(ctx, r, cache.From(cursor), cache.KeysOnly()) {
		if err != nil || e.Kind == cache.EventCurrent {
			return n, err
		}
		n++
	}
	return n, nil
}

func ExampleWatcher() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	cursor := ""
	for e, err := range c.Watch(ctx, cache.All()) {
		check(err)
		cursor = e.Cursor()
		break
	}
	must(c.Put(ctx, cache.K("p", "a"), nil))
	must(c.Put(ctx, cache.K("p", "b"), nil))
	fmt.Println(countChanges(ctx, c, cache.All(), cursor))
	// Output: 2 <nil>
}

func ExampleCache_Count() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	for _, key := range []cache.Key{cache.K("cart/ann", "tea"), cache.K("cart/ann", "milk"), cache.K("cart/bob", "honey")} {
		must(c.Put(ctx, key, nil))
	}
	fmt.Println(c.Count(ctx, cache.Primary("cart/ann")))
	fmt.Println(c.Count(ctx, cache.PrimaryPrefix("cart/")))
	// Output:
	// 2 <nil>
	// 3 <nil>
}

func ExampleCache_Primaries() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	for _, key := range []cache.Key{cache.K("cart/ann", "tea"), cache.K("cart/ann", "milk"), cache.K("cart/bob", "honey")} {
		must(c.Put(ctx, key, nil))
	}
	for primary, err := range c.Primaries(ctx, cache.PrimaryPrefix("cart/")) {
		check(err)
		fmt.Println(primary)
	}
	// Output:
	// cart/ann
	// cart/bob
}
