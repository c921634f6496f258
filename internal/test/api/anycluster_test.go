package api_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// A program that is correct on a standalone node is correct on any cluster. The program below never retries, tolerates no
// error that a standalone node would not return, and checks its invariants in every run of a transaction function.

const (
	programCallers = 100
	programOrders  = 24
	programPairs   = 12
	catalogItems   = 1500 // several pages from each node
)

func TestSameProgramOnOneNode(t *testing.T) {
	testkit.CITier(t)
	if !testkit.Simulate(t, TestSameProgramOnOneNode) {
		runProgram(t, 1)
	}
}

func TestSameProgramOnThreeNodes(t *testing.T) {
	testkit.CITier(t)
	if !testkit.Simulate(t, TestSameProgramOnThreeNodes) {
		runProgram(t, 3)
	}
}

func TestSameProgramOnSixNodes(t *testing.T) {
	testkit.CITier(t)
	if !testkit.Simulate(t, TestSameProgramOnSixNodes) {
		runProgram(t, 6)
	}
}

func TestSameProgramWithReadLeases(t *testing.T) {
	testkit.RowOnly(t)
	if !testkit.Simulate(t, TestSameProgramWithReadLeases) {
		runProgram(t, 6, func(o *cache.Options) { o.Cluster.ReadLeases = true })
	}
}

func runProgram(t *testing.T, nodes int, tune ...func(*cache.Options)) {
	p := newProgram(t, cachetest.NewNetwork(t).Cluster(nodes, tune...))
	p.run(testkit.Rand(t))
	for problem, count := range p.problems {
		t.Errorf("%d times: %s", count, problem)
	}
}

// program is the state that the callers share.
type program struct {
	ctx      context.Context
	nodes    []*cache.Cache
	loaders  []*cache.Loader // by node
	payouts  atomic.Int64    // made under a lock
	mu       sync.Mutex      // protects problems
	problems map[string]int
}

// caller is one goroutine of a program.
type caller struct {
	*program
	c      *cache.Cache
	loader *cache.Loader
	rng    *rand.Rand
	own    string // a primary that no other caller writes
	step   string
}

var programSteps = []struct {
	name string
	run  func(*caller) error
}{
	{"add a line", (*caller).addLine},
	{"move a line", (*caller).moveLine},
	{"view an order", (*caller).viewOrder},
	{"view all orders", (*caller).viewAllOrders},
	{"scan an order", (*caller).scanOrder},
	{"transfer", (*caller).transfer},
	{"audit a pair", (*caller).auditPair},
	{"put, then update", (*caller).putThenUpdate},
	{"batch, then update", (*caller).batchThenUpdate},
	{"delete, then update", (*caller).deleteThenUpdate},
	{"count and touch", (*caller).countAndTouch},
	{"browse the catalog", (*caller).browseCatalog},
	{"pay out under a lock", (*caller).payOut},
	{"try a lock", (*caller).tryLock},
	{"load", (*caller).load},
	{"watch", (*caller).watch},
}

func orderOf(i int) string { return fmt.Sprintf("order/%02d", i) }

func pairOf(i int) (left, right cache.Key) {
	return cache.K(fmt.Sprint("left/", i), ""), cache.K(fmt.Sprint("right/", i), "")
}

func decimal(n int) []byte { return []byte(strconv.Itoa(n)) }

func numberIn(item cache.Item) int {
	n, _ := strconv.Atoi(string(item.Value)) // an absent key counts as 0
	return n
}

func newProgram(t *testing.T, nodes []*cache.Cache) *program {
	p := &program{ctx: t.Context(), nodes: nodes, problems: map[string]int{}}
	for _, c := range nodes {
		p.loaders = append(p.loaders, cache.NewLoader(c, echoKey, cache.LoaderOptions{TTL: time.Minute}))
	}
	for i := range programOrders {
		ops := []cache.Op{cache.PutOp(cache.K(orderOf(i), "count"), decimal(0)), cache.PutOp(cache.K(orderOf(i), "total"), decimal(0))}
		for note := range 40 * (i % 2) { // every other order is too large to be read ahead
			ops = append(ops, cache.PutOp(cache.K(orderOf(i), fmt.Sprint("note/", note)), nil))
		}
		must(nodes[0].MultiPut(p.ctx, ops))
	}
	for i := range programPairs {
		left, right := pairOf(i)
		must(nodes[0].MultiPut(p.ctx, []cache.Op{cache.PutOp(left, decimal(0)), cache.PutOp(right, decimal(0))}))
	}
	for from := 0; from < catalogItems; from += 500 {
		var ops []cache.Op
		for i := from; i < from+500; i++ {
			ops = append(ops, cache.PutOp(cache.K(fmt.Sprintf("catalog/%02d", i%50), strconv.Itoa(i)), nil))
		}
		must(nodes[0].MultiPut(p.ctx, ops))
	}
	return p
}

// run has all callers take each step together on one node, and then random steps on all nodes.
func (p *program) run(rng *rand.Rand) {
	together := func(nodeOf func(caller int) int, steps func(*caller) []int) {
		var all sync.WaitGroup
		for i := range programCallers {
			node := nodeOf(i)
			c := &caller{program: p, c: p.nodes[node], loader: p.loaders[node], rng: testkit.Fork(rng), own: fmt.Sprint("caller/", i)}
			all.Go(func() {
				for _, step := range steps(c) {
					c.take(step)
				}
			})
		}
		all.Wait()
	}
	for _, step := range rng.Perm(len(programSteps)) {
		node := rng.IntN(len(p.nodes))
		together(func(int) int { return node }, func(*caller) []int { return []int{step} })
	}
	together(func(i int) int { return i % len(p.nodes) }, func(c *caller) []int { return c.rng.Perm(len(programSteps))[:testkit.Sized(10, 2)] })
	paid, err := p.nodes[0].Count(p.ctx, cache.PrimaryPrefix("payout/"))
	if err != nil || paid != p.payouts.Load() {
		p.report("%d of %d payouts are stored: %v", paid, p.payouts.Load(), err)
	}
}

func (p *program) report(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.problems[fmt.Sprintf(format, args...)]++
}

func (c *caller) take(step int) {
	c.step = programSteps[step].name
	defer func() {
		if p := recover(); p != nil {
			c.report("%s: panic: %v", c.step, p)
		}
	}()
	c.noteError(programSteps[step].run(c))
}

// noteError reports an error, also one that only a discarded run has seen.
func (c *caller) noteError(err error) {
	if e, ok := errors.AsType[*cache.Error](err); ok {
		c.report("%s: %s: %v", c.step, e.Op, base.CodeOf(err).Err())
	} else if err != nil {
		c.report("%s: %v", c.step, err)
	}
}

func (c *caller) expect(holds bool, broken string) {
	if !holds {
		c.report("%s: %s", c.step, broken)
	}
}

// think gives other callers time to write.
func (c *caller) think() { time.Sleep(time.Duration(c.rng.IntN(3000)) * time.Microsecond) }

func (c *caller) update(fn func(*cache.Tx) error) error {
	id := cache.NewRequestID()
	choices := [][]cache.TxOption{nil, {cache.WithRequestID(id)}, {cache.Pipelined()}, {cache.Pipelined(), cache.WithRequestID(id.For(c.own))}}
	_, err := c.c.Update(c.ctx, c.observed(fn), choices[c.rng.IntN(len(choices))]...)
	return err
}

func (c *caller) view(fn func(*cache.Tx) error) error {
	if c.rng.IntN(8) == 0 {
		return c.c.View(c.ctx, c.observed(fn), cache.Pinned())
	}
	return c.c.View(c.ctx, c.observed(fn))
}

func (c *caller) observed(fn func(*cache.Tx) error) func(*cache.Tx) error {
	return func(tx *cache.Tx) error {
		err := fn(tx)
		c.noteError(err)
		return err
	}
}

// order is what a scan has found of an order. Its count and total always describe its lines.
type order struct {
	count, total int
	lines        []cache.Item
}

func (o *order) note(item cache.Item) {
	switch {
	case item.Key.Secondary == "count":
		o.count = numberIn(item)
	case item.Key.Secondary == "total":
		o.total = numberIn(item)
	case strings.HasPrefix(item.Key.Secondary, "line/"):
		o.lines = append(o.lines, item)
	}
}

func (o *order) noteAll(items iter.Seq2[cache.Item, error]) error {
	for item, err := range items {
		if err != nil {
			return err
		}
		o.note(item)
	}
	return nil
}

func (c *caller) expectWhole(o *order) {
	sum := 0
	for _, line := range o.lines {
		sum += numberIn(line)
	}
	c.expect(o.count == len(o.lines) && o.total == sum, "a primary is torn")
}

// readOrder reads an order in three steps.
func (c *caller) readOrder(tx *cache.Tx, primary string) (*order, error) {
	o := &order{}
	count, err := tx.Get(cache.K(primary, "count"))
	if err != nil {
		return nil, err
	}
	c.think()
	if err := o.noteAll(tx.RangeScan(cache.Primary(primary).Prefix("line/"))); err != nil {
		return nil, err
	}
	c.think()
	total, err := tx.MultiGet([]cache.Key{cache.K(primary, "total")})
	if err != nil {
		return nil, err
	}
	o.note(count)
	o.note(total[0])
	c.expectWhole(o)
	return o, nil
}

func (c *caller) appendLine(tx *cache.Tx, primary string, amount int) error {
	o, err := c.readOrder(tx, primary)
	if err != nil {
		return err
	}
	return errors.Join(
		tx.Put(cache.K(primary, fmt.Sprintf("line/%04d", o.count)), decimal(amount)),
		tx.Put(cache.K(primary, "count"), decimal(o.count+1)),
		tx.Add(cache.K(primary, "total"), int64(amount)))
}

func (c *caller) addLine() error {
	primary, amount := orderOf(c.rng.IntN(programOrders)), 1+c.rng.IntN(100)
	return c.update(func(tx *cache.Tx) error { return c.appendLine(tx, primary, amount) })
}

func (c *caller) moveLine() error {
	orders := c.rng.Perm(programOrders)
	from, to := orderOf(orders[0]), orderOf(orders[1])
	return c.update(func(tx *cache.Tx) error {
		o, err := c.readOrder(tx, from)
		if err != nil || o.count == 0 {
			return err
		}
		last := o.lines[o.count-1]
		return errors.Join(
			tx.Delete(last.Key),
			tx.Put(cache.K(from, "count"), decimal(o.count-1)),
			tx.Put(cache.K(from, "total"), decimal(o.total-numberIn(last))),
			c.appendLine(tx, to, numberIn(last)))
	})
}

func (c *caller) viewOrder() error {
	primary := orderOf(c.rng.IntN(programOrders))
	return c.view(func(tx *cache.Tx) error { return second(c.readOrder(tx, primary)) })
}

// viewAllOrders compares a scan of several primaries with later reads of one.
func (c *caller) viewAllOrders() error {
	i := c.rng.IntN(programOrders)
	return c.view(func(tx *cache.Tx) error {
		scanned := &order{}
		for item, err := range tx.RangeScan(cache.PrimaryPrefix(orderOf(i)[:len("order/0")])) {
			if err != nil {
				return err
			}
			if item.Key.Primary == orderOf(i) {
				scanned.note(item)
			}
		}
		c.expectWhole(scanned)
		read, err := c.readOrder(tx, orderOf(i))
		c.expect(err != nil || read.count == scanned.count && read.total == scanned.total, "a primary is torn")
		return err
	})
}

func (c *caller) scanOrder() error {
	o, opts := &order{}, []cache.ReadOption{cache.Linearizable(), cache.Reverse(), cache.Stale(time.Second)}
	err := o.noteAll(c.c.RangeScan(c.ctx, cache.Primary(orderOf(c.rng.IntN(programOrders))), opts[c.rng.IntN(len(opts))]))
	if err == nil {
		c.expectWhole(o)
	}
	return err
}

// readPair panics unless two primaries add up to 0. A run may see that, but its panic must not reach the caller.
func (c *caller) readPair(tx *cache.Tx, pair int) (balance int, _ error) {
	left, right := pairOf(pair)
	first, err := tx.Get(left)
	if err != nil {
		return 0, err
	}
	c.think()
	other, err := tx.Get(right)
	if err == nil && numberIn(first)+numberIn(other) != 0 {
		panic("the balances do not add up")
	}
	return numberIn(first), err
}

func (c *caller) transfer() error {
	pair := c.rng.IntN(programPairs)
	left, right := pairOf(pair)
	if c.rng.IntN(2) == 0 {
		return second(c.c.MultiPut(c.ctx, []cache.Op{cache.AddOp(left, 1), cache.AddOp(right, -1)}))
	}
	return c.update(func(tx *cache.Tx) error {
		balance, err := c.readPair(tx, pair)
		if err != nil {
			return err
		}
		return errors.Join(tx.Put(left, decimal(balance+1)), tx.Put(right, decimal(-balance-1)))
	})
}

func (c *caller) auditPair() error {
	pair := c.rng.IntN(programPairs)
	return c.view(func(tx *cache.Tx) error { return second(c.readPair(tx, pair)) })
}

const missedOwnWrite = "a function misses an acknowledged write of its node"

func (c *caller) putThenUpdate() error {
	limits, key := cache.NewTable(c.c, cache.JSON[map[string]int]()), cache.K(c.own, fmt.Sprint("limits/", c.rng.Uint64()))
	if _, err := limits.Put(c.ctx, key, map[string]int{"card": 500}); err != nil {
		return err
	}
	_, err := limits.Update(c.ctx, key, func(e *cache.Entry[map[string]int]) error {
		c.expect(e.Exists(), missedOwnWrite)
		e.Value["transfer"] = 1000
		return nil
	})
	return err
}

func (c *caller) batchThenUpdate() error {
	value, id := c.rng.IntN(1<<30), cache.NewRequestID()
	keys := []cache.Key{cache.K(c.own, "batch"), cache.K(c.own+"/a", ""), cache.K(c.own+"/b", "")}
	var ops []cache.Op
	for _, key := range keys {
		ops = append(ops, cache.PutOp(key, decimal(value)))
	}
	if _, err := c.c.MultiPut(c.ctx, ops, cache.WithRequestID(id)); err != nil {
		return err
	}
	for range 2 { // the second must see the first
		err := c.update(func(tx *cache.Tx) error {
			items, err := tx.MultiGet(keys)
			for _, item := range items {
				c.expect(numberIn(item) == value, missedOwnWrite)
				err = errors.Join(err, tx.Put(item.Key, decimal(value+1)))
			}
			return err
		})
		if err != nil {
			return err
		}
		value++
	}
	outcome, _, err := c.c.Outcome(c.ctx, id)
	c.expect(err != nil || outcome == cache.OutcomeApplied, "the outcome of a write is lost")
	return err
}

func (c *caller) deleteThenUpdate() error {
	key := cache.K(c.own, "draft/1")
	if _, err := c.c.Put(c.ctx, key, nil); err != nil {
		return err
	}
	var err error
	if c.rng.IntN(2) == 0 {
		_, err = c.c.Delete(c.ctx, key)
	} else {
		err = c.c.DeleteRange(c.ctx, cache.Primary(c.own).Prefix("draft/"))
	}
	if err != nil {
		return err
	}
	return c.update(func(tx *cache.Tx) error {
		c.expect(errors.Is(second(tx.Get(key)), cache.ErrNotFound), missedOwnWrite)
		return errors.Join(tx.Put(key, nil, cache.IfAbsent()), tx.DeleteRange(cache.Primary(c.own).Prefix("limits/")))
	})
}

func (c *caller) countAndTouch() error {
	key := cache.K(c.own, "visits")
	sum, _, err := c.c.Add(c.ctx, key, 1)
	if err == nil {
		_, err = c.c.Touch(c.ctx, key, cache.TTL(time.Hour))
	}
	if err != nil {
		return err
	}
	items, err := c.c.MultiGet(c.ctx, []cache.Key{key})
	if err != nil {
		return err
	}
	c.expect(numberIn(items[0]) == int(sum) && !items[0].ExpiresAt.IsZero(), "a read misses an acknowledged write")
	n, err := c.c.Count(c.ctx, cache.PrimaryPrefix("catalog/"))
	c.expect(err != nil || n == catalogItems, "a count is wrong")
	return err
}

// browseCatalog starts scans inside a long one.
func (c *caller) browseCatalog() error {
	seen := 0
	for _, err := range c.c.RangeScan(c.ctx, cache.PrimaryPrefix("catalog/"), cache.KeysOnly()) {
		if err == nil && seen%1000 == 0 {
			c.think()
			err = drain(c.c.Primaries(c.ctx, cache.PrimaryPrefix("order/"), cache.Limit(5)))
		}
		if err != nil {
			return err
		}
		seen++
	}
	c.expect(seen == catalogItems, "a scan is incomplete")
	return nil
}

func (c *caller) payOut() error {
	name := fmt.Sprint("payout/", c.rng.IntN(25))
	lock, err := cache.AcquireLock(c.ctx, c.c, name, cache.LockOptions{})
	if err != nil {
		return err
	}
	next, err := c.c.Count(c.ctx, cache.Primary(name)) // only the lock keeps two callers from using one number
	if err == nil {
		err = c.update(func(tx *cache.Tx) error {
			return errors.Join(lock.GuardTx(tx), tx.Put(cache.K(name, fmt.Sprint(next)), nil))
		})
	}
	if err == nil {
		c.payouts.Add(1)
	}
	return errors.Join(err, lock.Release(c.ctx))
}

func (c *caller) tryLock() error {
	lock, err := cache.TryLock(c.ctx, c.c, fmt.Sprint("job/", c.rng.IntN(3)), cache.LockOptions{})
	if errors.Is(err, cache.ErrLocked) {
		return nil
	}
	if err != nil {
		return err
	}
	return lock.Release(c.ctx)
}

func (c *caller) load() error {
	key := cache.K(fmt.Sprint("page/", c.rng.IntN(10)), "")
	if c.rng.IntN(4) == 0 {
		return c.loader.Invalidate(c.ctx, key)
	}
	value, err := c.loader.Get(c.ctx, key)
	c.expect(err != nil || string(value) == string(must(echoKey(c.ctx, key))), "a loader returns another value")
	return err
}

func (c *caller) watch() error {
	key := cache.K(c.own, "status")
	version, err := c.c.Put(c.ctx, key, nil)
	if err != nil {
		return err
	}
	for e, err := range c.c.Watch(c.ctx, cache.OneKey(key), cache.Snapshot()) {
		c.expect(err != nil || e.Item.Version == version, "a watch misses an acknowledged write")
		return err
	}
	return nil
}
