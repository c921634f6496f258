package cache_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
)

// settings is an in-memory copy of the primary "config". Each process keeps one, so reading a setting takes nanoseconds.
type settings struct {
	values atomic.Pointer[map[cache.Key]string] // nil until the first snapshot is complete; a published map is never modified
}

// follow keeps the settings up to date until ctx ends. It calls changed after the initial load and whenever a value changes.
func (s *settings) follow(ctx context.Context, w cache.Watcher, changed func()) error {
	next, complete := map[cache.Key]string{}, false
	for cursor := ""; ; {
		for e, err := range w.Watch(ctx, cache.Primary("config"), cache.Snapshot(), cache.From(cursor)) {
			if err != nil {
				if !cache.Retryable(err) || ctx.Err() != nil {
					return err
				}
				time.Sleep(time.Second)
				break // keep the current settings and resume from the cursor
			}
			cursor = e.Cursor()
			switch e.Kind {
			case cache.EventPut:
				next[e.Item.Key] = string(e.Item.Value)
			case cache.EventCurrent:
				complete = true
			default: // a key or a range was removed, or the watch was reset and a new snapshot follows
				maps.DeleteFunc(next, func(key cache.Key, _ string) bool { return e.Removes(key) })
				complete = complete && e.Kind != cache.EventReset
			}
			if !complete || e.More {
				continue // never publish part of a snapshot or of a transaction
			}
			// EventCurrent is also a heartbeat, and a put may repeat the old value.
			if old := s.values.Load(); old == nil || !maps.Equal(*old, next) {
				s.values.Store(new(maps.Clone(next)))
				changed()
			}
		}
	}
}

// Distribute configuration to every process with a watch.
func Example_configuration() {
	c := inMemory()
	defer c.Close()
	ctx, cancel := context.WithCancel(context.Background())
	must(c.Put(ctx, cache.K("config", "fee"), []byte("2")))
	var s settings
	err := s.follow(ctx, c, func() {
		fmt.Println((*s.values.Load())[cache.K("config", "fee")])
		cancel()
	})
	fmt.Println(errors.Is(err, context.Canceled))
	// Output:
	// 2
	// true
}

// allow counts a call and reports whether the customer is within the limit of three calls per minute.
func allow(ctx context.Context, c *cache.Cache, customer string) (bool, error) {
	_, _, err := c.Add(ctx, cache.K("customer/"+customer, "calls"), 1, cache.Max(3), cache.TTL(time.Minute))
	if errors.Is(err, cache.ErrBounds) {
		return false, nil
	}
	return err == nil, err
}

// A fixed-window rate limiter shared by all processes. The counter expires one minute after the first call.
func Example_rateLimiter() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	for range 4 {
		fmt.Println(allow(ctx, c, "ann"))
	}
	// Output:
	// true <nil>
	// true <nil>
	// true <nil>
	// false <nil>
}

// pay transfers an amount between two accounts, at most once per payment name, however often it is called.
// To try a declined payment again, give it a new name.
func pay(ctx context.Context, c *cache.Cache, payment, from, to string, amount int64) error {
	if amount <= 0 { // a negative amount would debit the receiver without a balance check
		return fmt.Errorf("%w: payment %s of %d", cache.ErrInvalid, payment, amount)
	}
	text := fmt.Sprintf("%d from %s to %s", amount, from, to)
	// The ledger entry prevents a duplicate payment. The request ID also makes a decline final: without it, a
	// call that timed out could still be applied after the customer has been told that the payment failed.
	sum := sha256.Sum256([]byte(payment + "\n" + text))
	_, err := c.MultiPut(ctx, []cache.Op{
		cache.PutOp(cache.K("account/"+from, "entry/"+payment), []byte(text), cache.IfAbsent()), // first, so that a duplicate is reported before a low balance
		cache.PutOp(cache.K("account/"+to, "entry/"+payment), []byte(text), cache.IfAbsent()),
		cache.AddOp(cache.K("account/"+from, "balance"), -amount, cache.Min(0)),
		cache.AddOp(cache.K("account/"+to, "balance"), amount),
	}, cache.WithRequestID(cache.RequestID(sum[:16])))
	taken, ok := errors.AsType[*cache.VersionError](err)
	if !ok {
		return err
	}
	made, err := c.Get(ctx, taken.Key)
	if err == nil && string(made.Value) != text {
		err = fmt.Errorf("payment %s was %s", payment, made.Value)
	}
	return err
}

// A ledger. An account's entries are sorted by payment name, so a statement is a paginated scan.
func Example_ledger() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	must(c.Put(ctx, cache.K("account/ann", "balance"), []byte("100")))
	fmt.Println(pay(ctx, c, "2026-05-01/1", "ann", "bob", 70))
	fmt.Println(pay(ctx, c, "2026-05-01/1", "ann", "bob", 70)) // a retry after a lost response
	fmt.Println(errors.Is(pay(ctx, c, "2026-05-02/1", "ann", "bob", 70), cache.ErrBounds))
	fmt.Println(pay(ctx, c, "2026-05-02/2", "ann", "bob", -500))
	fmt.Println(pay(ctx, c, "2026-05-01/1", "eve", "bob", 5)) // the name is already in use
	check(pay(ctx, c, "2026-05-03/1", "ann", "bob", 10))
	check(pay(ctx, c, "2026-05-04/1", "bob", "ann", 5))
	for cursor, more := "", true; more; {
		more = false
		for entry, err := range c.RangeScan(ctx, cache.Primary("account/ann").Prefix("entry/"), cache.Reverse(), cache.Limit(2), cache.From(cursor)) {
			check(err)
			fmt.Printf("%s: %s\n", strings.TrimPrefix(entry.Key.Secondary, "entry/"), entry.Value)
			cursor, more = entry.Cursor(), true
		}
		fmt.Println("--")
	}
	// Output:
	// <nil>
	// <nil>
	// true
	// invalid: payment 2026-05-02/2 of -500
	// payment 2026-05-01/1 was 70 from ann to bob
	// 2026-05-04/1: 5 from bob to ann
	// 2026-05-03/1: 10 from ann to bob
	// --
	// 2026-05-01/1: 70 from ann to bob
	// --
	// --
}

// A job waits in a queue until it is due.
type job struct {
	Text string
	Due  time.Time
}

var jobsByDue = cache.OrderedIndex[job]{Name: "due", Keys: func(j job) []cache.Key {
	return []cache.Key{cache.K("jobs", cache.Tuple(j.Due))}
}}

func openQueue(s cache.Store, name string) *cache.IndexedTable[job] {
	return must(cache.NewIndexedTable(s, cache.Schema[job]{
		Name: name, PrimaryPrefix: name + "/", Codec: cache.StrictJSON[job](), Indexes: []cache.Index[job]{jobsByDue},
	}))
}

// drain works on the due jobs until none is free. It leases each for a minute, after which any worker can take it again.
func drain(ctx context.Context, queue *cache.IndexedTable[job], work func(cache.Entry[job]) error) error {
	for {
		now := time.Now()
		due := cache.Primary("jobs").Between("", cache.Tuple(now))
		jobs, err := queue.Claim(ctx, jobsByDue, due, 1, func(e *cache.Entry[job]) error {
			e.Value.Due = now.Add(time.Minute)
			return nil
		})
		if err != nil || len(jobs) == 0 {
			return err
		}
		if err := work(jobs[0]); err != nil {
			return err
		}
		// A mismatch means that the job was replaced, or that its lease has ended and another worker has it.
		_, err = queue.Delete(ctx, jobs[0].Key, cache.IfVersion(jobs[0].Version))
		if err != nil && !errors.Is(err, cache.ErrVersionMismatch) {
			return err
		}
	}
}

func printJob(e cache.Entry[job]) error {
	fmt.Printf("%s: %s\n", e.Key.Primary, e.Value.Text)
	return nil
}

// A work queue. If a worker crashes, its lease ends and another worker takes the job.
func Example_queue() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	mail := openQueue(c, "mail")
	must(mail.Put(ctx, cache.K("mail/1", ""), job{Text: "to ann"}))
	must(mail.Put(ctx, cache.K("mail/2", ""), job{Text: "to bob", Due: time.Now().Add(time.Hour)}))
	check(drain(ctx, mail, printJob))
	// Output:
	// mail/1: to ann
}

// placeOrder atomically stores an order and the message that announces it.
func placeOrder(ctx context.Context, c *cache.Cache, outbox *cache.IndexedTable[job], order, text string) error {
	_, err := c.Update(ctx, func(tx *cache.Tx) error {
		if err := tx.Put(cache.K("order/"+order, ""), []byte(text), cache.IfAbsent()); err != nil {
			return err
		}
		_, err := outbox.In(tx).Put(ctx, cache.K("outbox/"+order, ""), job{Text: text, Due: time.Now()})
		return err
	})
	return err
}

// A transactional outbox for another system, such as Kafka. Every stored order is announced at least once, and no other.
func Example_outbox() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	outbox := openQueue(c, "outbox")
	check(placeOrder(ctx, c, outbox, "1", "tea"))
	fmt.Println(errors.Is(placeOrder(ctx, c, outbox, "1", "milk"), cache.ErrVersionMismatch))
	time.Sleep(time.Millisecond)
	check(drain(ctx, outbox, printJob))
	// Output:
	// true
	// outbox/1: tea
}

func ExampleLock_GuardTx() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	lock := must(cache.AcquireLock(ctx, c, "end-of-day", cache.LockOptions{}))
	closeDay := func(tx *cache.Tx) error {
		if err := lock.GuardTx(tx); err != nil {
			return err
		}
		return tx.Put(cache.K("day", "state"), []byte("closed"))
	}
	must(c.Update(ctx, closeDay))
	check(lock.Release(ctx))
	_, err := c.Update(ctx, closeDay)
	fmt.Println("refused without the lock:", errors.Is(err, cache.ErrVersionMismatch))
	// Output: refused without the lock: true
}

// lead waits until this process is the leader, and then runs work. The context of work ends if leadership is lost.
func lead(ctx context.Context, s cache.WatchStore, name string, work func(context.Context, *cache.Lock) error) error {
	lock, err := cache.AcquireLock(ctx, s, name, cache.LockOptions{TTL: 10 * time.Second})
	if err != nil {
		return err
	}
	term, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		<-lock.Lost() // also closed by Release
		cancel()
	}()
	err = work(term, lock)
	return errors.Join(err, lock.Release(context.WithoutCancel(ctx))) // after a crash, the lock expires instead
}

// Leader election. Every process calls lead, and one at a time runs its function.
func Example_leader() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	report := cache.PutOp(cache.K("nightly-report", "text"), nil)
	var first *cache.Lock
	check(lead(ctx, c, "nightly-report", func(ctx context.Context, lock *cache.Lock) error {
		first = lock
		_, err := c.MultiPut(ctx, []cache.Op{lock.Guard(), report})
		return err
	}))
	check(lead(ctx, c, "nightly-report", func(ctx context.Context, second *cache.Lock) error {
		// External systems should reject any token lower than the highest they have seen.
		fmt.Println("the token is greater:", second.Token() > first.Token())
		_, err := c.MultiPut(ctx, []cache.Op{first.Guard(), report}) // a late write of the old leader
		fmt.Println("it is refused:", errors.Is(err, cache.ErrVersionMismatch))
		return nil
	}))
	// Output:
	// the token is greater: true
	// it is refused: true
}

// Run a job unless another process is already running it.
func ExampleTryLock() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	lock := must(cache.TryLock(ctx, c, "settlement", cache.LockOptions{}))
	_, err := cache.TryLock(ctx, c, "settlement", cache.LockOptions{})
	fmt.Println(errors.Is(err, cache.ErrLocked))
	fmt.Println(lock.Release(ctx))
	// Output:
	// true
	// <nil>
}

// rateLoaders holds the Loader of each cache. Callers have to share one Loader to share its loads and their
// errors. An application would create it at startup, with a load function that calls the source directly.
var rateLoaders sync.Map

// sourceKey is the context key under which rate passes the source to the shared Loader.
type sourceKey struct{}

func newRateLoader(c *cache.Cache) *cache.Loader {
	return cache.NewLoader(c, func(ctx context.Context, _ cache.Key) ([]byte, error) {
		value, err := ctx.Value(sourceKey{}).(func() (string, error))()
		return []byte(value), err
	}, cache.LoaderOptions{TTL: time.Minute, Timeout: 15 * time.Second})
}

// rate returns an exchange rate. On a miss, one caller in the whole cluster asks the source and the others wait for its result.
func rate(ctx context.Context, c *cache.Cache, currency string, ask func() (string, error)) (string, error) {
	loader, ok := rateLoaders.Load(c)
	if !ok {
		loader, _ = rateLoaders.LoadOrStore(c, newRateLoader(c))
	}
	value, err := loader.(*cache.Loader).Get(context.WithValue(ctx, sourceKey{}, ask), cache.K("rates", currency))
	return string(value), err
}

// A read-through cache. The slow source is asked once, however many callers miss at the same time.
func Example_readThrough() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	var callers sync.WaitGroup
	for range 10 {
		callers.Go(func() {
			must(rate(ctx, c, "EUR", func() (string, error) {
				fmt.Println("the source is asked")
				return "1.08", nil
			}))
		})
	}
	callers.Wait()
	// Output: the source is asked
}

// userOf returns the session's user. It extends the session to 30 minutes once less than half of that is left.
func userOf(ctx context.Context, c *cache.Cache, session string) (string, error) {
	const idle = 30 * time.Minute
	key := cache.K("session/"+session, "")
	item, err := c.Get(ctx, key)
	if err == nil && time.Until(item.ExpiresAt) < idle/2 { // avoids a write on every request
		_, err = c.Touch(ctx, key, cache.TTL(idle))
	}
	return string(item.Value), err
}

// Sessions with an idle timeout. A watch reports each expiry within a few seconds.
func Example_sessions() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	must(c.Put(ctx, cache.K("session/1", ""), []byte("ann"), cache.TTL(10*time.Minute)))
	fmt.Println(userOf(ctx, c, "1"))
	for e, err := range c.Watch(ctx, cache.PrimaryPrefix("session/"), cache.KeysOnly()) {
		check(err)
		if e.Kind == cache.EventCurrent {
			must(c.Put(ctx, cache.K("session/2", ""), []byte("bob"), cache.TTL(time.Millisecond)))
		}
		if e.Kind == cache.EventExpire {
			fmt.Println(e.Item.Key.Primary, "has ended")
			break
		}
	}
	// Output:
	// ann <nil>
	// session/2 has ended
}
