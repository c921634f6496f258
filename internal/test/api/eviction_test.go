package api_test

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func pageRule(maxBytes int64) []cache.EvictionRule {
	return []cache.EvictionRule{{Prefix: "page:", MaxBytes: maxBytes}}
}

func pageKey(i int) cache.Key { return cache.K(fmt.Sprintf("page:%07d", i), "") }

// pageBytes is the size of a pageKey with its value.
const pageBytes, pageValueBytes = 256, 256 - len("page:0000000")

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// storedIn returns the size of a range, and the number of items of each primary.
func storedIn(t *testing.T, c *cache.Cache, r cache.Range) (bytes int64, items map[string]int) {
	t.Helper()
	items = map[string]int{}
	for item, err := range c.RangeScan(testkit.Context(t), r) {
		noError(t, err)
		bytes += int64(len(item.Key.Primary) + len(item.Key.Secondary) + len(item.Value))
		items[item.Key.Primary]++
	}
	return bytes, items
}

// wantSettled checks the size of a range 30 seconds after the last write.
func wantSettled(t *testing.T, c *cache.Cache, r cache.Range, bound int64) map[string]int {
	t.Helper()
	time.Sleep(30 * time.Second)
	bytes, items := storedIn(t, c, r)
	if bytes > bound || bytes < bound*8/10 {
		t.Errorf("%d bytes are left, want 80%% to 100%% of %d", bytes, bound)
	}
	return items
}

// openEvicting opens a node of a cluster whose options have eviction rules.
func openEvicting(t *testing.T, net *cachetest.Network, rules []cache.EvictionRule, peers ...string) *cache.Cache {
	t.Helper()
	c, err := net.OpenWith(testkit.Context(t), cache.Options{
		Dir: t.TempDir(), Shards: 6, Eviction: rules, Storage: cache.StorageOptions{MemTableBytes: 2 << 20},
		Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, Peers: peers},
	})
	noError(t, err)
	t.Cleanup(func() { noError(t, c.Close()) })
	return c
}

// An operator cannot use a rule to remove keys that it may not delete.
func TestEvictionRuleNeedsWritePermission(t *testing.T) {
	if testkit.Simulate(t, TestEvictionRuleNeedsWritePermission) {
		return
	}
	c, ctx := openEvicting(t, cachetest.NewNetwork(t), nil), testkit.Context(t)
	operator := as(t, c,
		cache.Rule{Range: cache.All(), Allow: cache.MayOperate},
		cache.Rule{Range: cache.PrimaryPrefix("page:"), Allow: cache.MayWrite}).Admin()
	for _, rule := range []cache.EvictionRule{{All: true, MaxBytes: 1}, {Prefix: "account/", MaxBytes: 1}, {Prefix: "page", MaxBytes: 1}} {
		wantError(t, fmt.Sprintf("%+v", rule), operator.SetEviction(ctx, []cache.EvictionRule{rule}), cache.ErrPermission)
	}
	if rules, err := operator.Eviction(ctx); err != nil || len(rules) > 0 {
		t.Errorf("rules in force: %+v, %v", rules, err)
	}
	noError(t, operator.SetEviction(ctx, pageRule(1000)))
}

func TestEvictionRefusesUnsafeRules(t *testing.T) {
	for want, rules := range map[string][]cache.EvictionRule{
		"set All":       {{MaxBytes: 1}},
		"combined":      {{Prefix: "a", All: true, MaxBytes: 1}},
		"MaxBytes is 0": {{Prefix: "a"}},
		"never evicted": {{Prefix: cache.LoaderPrefix, MaxBytes: 1}},
		"UTF-8":         {{Prefix: "\xff", MaxBytes: 1}},
		`rule for "ab"`: {{Prefix: "ab", MaxBytes: 1}, {Prefix: "a", MaxBytes: 1}},
		"overlaps":      {{All: true, MaxBytes: 1}, {Prefix: "a", MaxBytes: 1}},
	} {
		if _, err := cache.Open(cache.Options{Eviction: rules}); !errors.Is(err, cache.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want ErrInvalid with %q", rules, err, want)
		}
	}
}

func TestEvictionOfAllKeysSparesLocksAndLeases(t *testing.T) {
	if testkit.Simulate(t, TestEvictionOfAllKeysSparesLocksAndLeases) {
		return
	}
	const bound = 200 * pageBytes
	ctx, registry := testkit.Context(t), prometheus.NewRegistry()
	c := cachetest.Open(t, cache.Options{Eviction: []cache.EvictionRule{{All: true, MaxBytes: bound}}, Observe: cache.ObserveOptions{Registerer: registry}})
	spared := []cache.Key{cache.K(cache.LockPrefix+"a", "1"), cache.K(cache.LoaderPrefix+"a", "")}
	for _, key := range spared {
		noError(t, second(c.Put(ctx, key, nil)))
	}
	var expired atomic.Int64
	watching, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for event, err := range c.Watch(watching, cache.All()) {
			if err == nil && event.Kind == cache.EventExpire {
				expired.Add(1)
			}
		}
	})
	time.Sleep(time.Second)
	for i := range 1000 {
		noError(t, second(c.Put(ctx, pageKey(i), make([]byte, pageValueBytes), cache.TTL(time.Duration(1+i%2*1000)*time.Hour))))
	}
	left := wantSettled(t, c, cache.PrimaryPrefix("page:"), bound)
	stop()
	watcher.Wait()
	for _, key := range spared {
		noError(t, second(c.Get(ctx, key)))
	}
	status, err := c.Admin().Eviction(ctx)
	noError(t, err)
	if gone := int64(1000 - len(left)); expired.Load() != gone || status[0].Evicted != gone || status[0].Bytes != int64(len(left)*pageBytes) {
		t.Errorf("%d keys are gone, the watch saw %d expire, and the status is %+v", gone, expired.Load(), status)
	}
	families, err := registry.Gather()
	noError(t, err)
	if text := fmt.Sprint(families); !strings.Contains(text, "cache_evicted_keys_total") || !strings.Contains(text, "cache_eviction_bytes") {
		t.Error("the eviction metrics are missing")
	}
}

func TestEvictionTakesSmallPrimariesWholeAndLargeOnesByItem(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEvictionTakesSmallPrimariesWholeAndLargeOnesByItem) {
		return
	}
	const bound, fields = 64 << 10, 5
	ctx := testkit.Context(t)
	c := cachetest.Open(t, cache.Options{
		Limits: cache.LimitOptions{MaxBatchOps: 20}, Eviction: []cache.EvictionRule{{Prefix: "hash:", MaxBytes: bound}, {Prefix: "large", MaxBytes: bound}},
	})
	hot := cache.K("large", "0-0")
	for i := range 400 {
		var ops []cache.Op
		for f := range fields {
			ops = append(ops, cache.PutOp(cache.K(fmt.Sprint("hash:", i), fmt.Sprint(f)), make([]byte, 100)),
				cache.PutOp(cache.K("large", fmt.Sprint(i, "-", f)), make([]byte, 100)))
		}
		noError(t, second(c.MultiPut(ctx, append(ops, cache.PutOp(cache.K("ledger", fmt.Sprint(i)), nil)))))
		noError(t, second(c.Get(ctx, hot)))
		noError(t, c.View(ctx, func(tx *cache.Tx) error { return second(tx.Get(cache.K("hash:0", "3"))) }))
		if _, items := storedIn(t, c, cache.Primary("hash:"+fmt.Sprint(min(i, 1)))); len(items) == 0 {
			t.Fatal("a primary was evicted although it is scanned all the time")
		}
		time.Sleep(10 * time.Millisecond)
	}
	for primary, n := range wantSettled(t, c, cache.PrimaryPrefix("hash:"), bound) {
		if n != fields {
			t.Errorf("%s has %d of %d items", primary, n, fields)
		}
	}
	wantSettled(t, c, cache.Primary("large"), bound)
	if _, items := storedIn(t, c, cache.Primary("ledger")); items["ledger"] != 400 {
		t.Errorf("%d of 400 keys outside the rules are left", items["ledger"])
	}
}

func TestEvictionBoundHoldsUnderSteadyWrites(t *testing.T) {
	if testkit.Simulate(t, TestEvictionBoundHoldsUnderSteadyWrites) {
		return
	}
	const bound = 500 * pageBytes
	ctx, c := testkit.Context(t), cachetest.Open(t, cache.Options{Eviction: pageRule(bound)})
	for i := range 3000 { // without a pause
		noError(t, second(c.Put(ctx, pageKey(i), make([]byte, pageValueBytes))))
		if i%50 != 0 {
			continue
		}
		if bytes, _ := storedIn(t, c, cache.All()); bytes > bound*5/4 {
			t.Fatalf("%d bytes after %d puts, the bound is %d", bytes, i, bound)
		}
	}
	before := wantSettled(t, c, cache.All(), bound)
	for range 3 {
		for primary := range before {
			noError(t, second(c.Put(ctx, cache.K(primary, ""), make([]byte, pageValueBytes))))
		}
	}
	if after := wantSettled(t, c, cache.All(), bound); len(after) != len(before) {
		t.Errorf("overwrites have evicted %d keys", len(before)-len(after))
	}
}

func TestEvictionRulesAreSharedByTheCluster(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEvictionRulesAreSharedByTheCluster) {
		return
	}
	const bound = 300 * pageBytes
	ctx, net := testkit.Context(t), cachetest.NewNetwork(t)
	a := openEvicting(t, net, nil)
	b := openEvicting(t, net, pageRule(1), cachetest.AddrOf(t, a)) // misconfigured
	c := openEvicting(t, net, nil, cachetest.AddrOf(t, a))
	fill := func(from int) {
		var ops []cache.Op
		for i := range 1000 {
			ops = append(ops, cache.PutOp(pageKey(from+i), make([]byte, pageValueBytes)))
		}
		noError(t, second(b.MultiPut(ctx, ops)))
	}
	fill(0)
	time.Sleep(70 * time.Second)
	alerts, err := b.Admin().Alerts(ctx)
	noError(t, err)
	if _, items := storedIn(t, a, cache.All()); len(items) != 1000 || !strings.Contains(fmt.Sprint(alerts), "Admin.SetEviction") {
		t.Fatalf("%d of 1000 keys are left next to a misconfigured node, whose alerts are %v", len(items), alerts)
	}
	noError(t, a.Admin().Regroup(ctx, 3)) // several leaders share the bound
	noError(t, c.Admin().SetEviction(ctx, pageRule(bound)))
	left := len(wantSettled(t, b, cache.All(), bound))
	status, err := b.Admin().Eviction(ctx)
	if err != nil || len(status) != 1 || status[0].Bytes != int64(left*pageBytes) {
		t.Errorf("status %+v, %v with %d keys", status, err, left)
	}
	events, err := c.Admin().Events(ctx, 100)
	if err != nil || !strings.Contains(fmt.Sprint(events), `seteviction prefix "page:" up to 76800 bytes`) {
		t.Errorf("the change is not among the events: %v, %v", events, err)
	}
	noError(t, c.Admin().SetEviction(ctx, nil))
	fill(1000) // before the other nodes know
	time.Sleep(5 * time.Second)
	if _, items := storedIn(t, a, cache.All()); len(items) != left+1000 {
		t.Errorf("%d keys were evicted after the rule was removed", left+1000-len(items))
	}
}

// zipfTrace returns n draws among keys with the exponent 0.99, which rand.Zipf does not support.
func zipfTrace(rng *rand.Rand, keys, n int) []int {
	sums, trace := make([]float64, keys+1), make([]int, n)
	for i := range keys {
		sums[i+1] = sums[i] + math.Pow(float64(i+1), -0.99)
	}
	for i := range trace {
		trace[i] = sort.SearchFloat64s(sums[1:], rng.Float64()*sums[keys])
	}
	return trace
}

// exactLRUHits counts the hits of an exact LRU cache after a warm-up.
func exactLRUHits(trace []int, room, warm int) (hits int) {
	order, cached := list.New(), map[int]*list.Element{}
	for i, key := range trace {
		if e := cached[key]; e != nil {
			if order.MoveToFront(e); i >= warm {
				hits++
			}
		} else if cached[key] = order.PushFront(key); order.Len() > room {
			delete(cached, order.Remove(order.Back()).(int))
		}
	}
	return hits
}

// checkHitRatio reads through the nodes in turn, 1,000 times a second, and stores what is missing.
func checkHitRatio(t *testing.T, open func([]cache.EvictionRule) []*cache.Cache) {
	const keys, room, warm, burst = 5000, 500, 2000, 10
	ctx, trace, nodes := testkit.Context(t), zipfTrace(testkit.Rand(t), keys, 12000), open(pageRule(room*pageBytes))
	hits, peak := 0, int64(0)
	for from := 0; from < len(trace); from += burst {
		c, began := nodes[from/burst%len(nodes)], time.Now()
		var asked []cache.Key
		for _, i := range trace[from : from+burst] {
			asked = append(asked, pageKey(i))
		}
		items, err := c.MultiGet(ctx, asked)
		noError(t, err)
		var fills []cache.Op
		for i, item := range items {
			if item.Version == 0 && !slices.Contains(asked[:i], asked[i]) {
				fills = append(fills, cache.PutOp(asked[i], make([]byte, pageValueBytes)))
			} else if from >= warm {
				hits++
			}
		}
		if len(fills) > 0 {
			noError(t, second(c.MultiPut(ctx, fills)))
		}
		if from%200 == 0 {
			bytes, _ := storedIn(t, c, cache.All())
			peak = max(peak, bytes)
		}
		time.Sleep(burst*time.Millisecond - time.Since(began))
	}
	exact := exactLRUHits(trace, room, warm)
	t.Logf("%d hits, %.3f of an exact LRU; at most %.0f%% of the bound", hits, float64(hits)/float64(exact), float64(peak)/(room*pageBytes)*100)
	if hits < exact*95/100 || peak > room*pageBytes*5/4 {
		t.Error("want at least 0.95 of an exact LRU, and at most 125% of the bound")
	}
	wantSettled(t, nodes[0], cache.All(), room*pageBytes)
}

func TestEvictionHitRatioOnOneNode(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEvictionHitRatioOnOneNode) {
		return
	}
	checkHitRatio(t, func(rules []cache.EvictionRule) []*cache.Cache {
		return []*cache.Cache{cachetest.Open(t, cache.Options{Eviction: rules})}
	})
}

func TestEvictionHitRatioOnThreeNodes(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEvictionHitRatioOnThreeNodes) {
		return
	}
	checkHitRatio(t, func(rules []cache.EvictionRule) []*cache.Cache {
		net := cachetest.NewNetwork(t)
		first := openEvicting(t, net, rules)
		addr := cachetest.AddrOf(t, first)
		nodes := []*cache.Cache{first, openEvicting(t, net, rules, addr), openEvicting(t, net, rules, addr)}
		time.Sleep(10 * time.Second) // for the replicas
		return nodes
	})
}

// BenchmarkEviction compares gets and puts without a rule and under one. Each put adds a key, so under the rule it also evicts one.
func BenchmarkEviction(b *testing.B) {
	const room = 20_000
	ctx, value := context.Background(), make([]byte, pageValueBytes)
	for _, op := range []string{"get", "put"} {
		for _, rules := range [][]cache.EvictionRule{nil, pageRule(room * pageBytes)} {
			b.Run(fmt.Sprintf("%s/rules=%d", op, len(rules)), func(b *testing.B) {
				c := cachetest.Open(b, cache.Options{Dir: b.TempDir(), Eviction: rules})
				keys, ops := make([]cache.Key, room*8/10), []cache.Op(nil)
				for i := range keys {
					keys[i] = pageKey(i)
					ops = append(ops, cache.PutOp(keys[i], value))
				}
				for batch := range slices.Chunk(ops, 1000) {
					noError(b, second(c.MultiPut(ctx, batch)))
				}
				var next atomic.Int64
				if op == "put" {
					b.SetParallelism(32)
				}
				b.ResetTimer()
				b.RunParallel(func(pb *testing.PB) {
					var err error
					for i := 0; err == nil && pb.Next(); i++ {
						if op == "get" {
							_, err = c.Get(ctx, keys[i*7919%len(keys)])
						} else {
							_, err = c.Put(ctx, pageKey(len(keys)+int(next.Add(1))), value)
						}
					}
					if err != nil {
						b.Error(err)
					}
				})
			})
		}
	}
}
