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

// settings are the values of the primary "config" by their keys, in the memory of each process: to read one takes nanoseconds.
type settings struct {
	values atomic.Pointer[map[cache.Key]string] // nil before the first ones are complete; a map is not changed any more
}

// follow keeps the settings as those of the cache until ctx ends. It calls changed whenever there are new ones.
func (s *settings) follow(ctx context.Context, w cache.Watcher, changed func()) error {
	next, complete := map[cache.Key]string{}, false
	for cursor := ""; ; {
		for e, err := range w.Watch(ctx, cache.Primary("config"), cache.Snapshot(), cache.From(cursor)) {
			if err != nil {
				if !cache.Retryable(err) || ctx.Err() != nil {
					return err
				}
				time.Sleep(time.Second)
				break // the settings stay as they are, and the next watch goes on behind the cursor
			}
			cursor = e.Cursor()
			switch e.Kind {
			case cache.EventPut:
				next[e.Item.Key] = string(e.Item.Value)
			case cache.EventCurrent:
				complete = true
			default: // one key is gone, a range, or all: a snapshot follows then
				maps.DeleteFunc(next, func(key cache.Key, _ string) bool { return e.Removes(key) })
				complete = complete && e.Kind != cache.EventReset
			}
			if complete && !e.More { // readers see neither a part of a snapshot nor of a transaction
				s.values.Store(new(maps.Clone(next)))
				changed()
			}
		}
	}
}

// Configuration that all processes follow.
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

// allow counts a call of a customer, and reports whether it is one of the first three in its minute.
func allow(ctx context.Context, c *cache.Cache, customer string) (bool, error) {
	_, _, err := c.Add(ctx, cache.K("customer/"+customer, "calls"), 1, cache.Max(3), cache.TTL(time.Minute))
	if errors.Is(err, cache.ErrBounds) {
		return false, nil
	}
	return err == nil, err
}

// A limiter for all processes together. The number expires with the minute that began with its first call.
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

// pay moves an amount from one account to another, once for each payment, however often it is called. A payment that was
// declined needs a new name for another attempt.
func pay(ctx context.Context, c *cache.Cache, payment, from, to string, amount int64) error {
	if amount <= 0 { // it would take money from the receiver, whose balance has no bound here
		return fmt.Errorf("%w: payment %s of %d", cache.ErrInvalid, payment, amount)
	}
	text := fmt.Sprintf("%d from %s to %s", amount, from, to)
	// The entry keeps a payment from being made twice. The id has a refusal remembered too: a call whose outcome was
	// unknown may still arrive, after the customer has been told no.
	sum := sha256.Sum256([]byte(payment + "\n" + text))
	_, err := c.MultiPut(ctx, []cache.Op{
		cache.PutOp(cache.K("account/"+from, "entry/"+payment), []byte(text), cache.IfAbsent()), // first: the error is that of the first operation that fails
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

// A ledger. The payments of an account are ordered by their names, so a statement is a scan, page by page.
func Example_ledger() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	must(c.Put(ctx, cache.K("account/ann", "balance"), []byte("100")))
	fmt.Println(pay(ctx, c, "2026-05-01/1", "ann", "bob", 70))
	fmt.Println(pay(ctx, c, "2026-05-01/1", "ann", "bob", 70)) // the answer was lost, say
	fmt.Println(errors.Is(pay(ctx, c, "2026-05-02/1", "ann", "bob", 70), cache.ErrBounds))
	fmt.Println(pay(ctx, c, "2026-05-02/2", "ann", "bob", -500))
	fmt.Println(pay(ctx, c, "2026-05-01/1", "eve", "bob", 5)) // the name is taken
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

func leaseOf(job cache.Item) cache.Key {
	return cache.K("mail", "lease/"+strings.TrimPrefix(job.Key.Secondary, "job/"))
}

// takeJob leases the first job that no worker has, for a minute. If there is none it returns [cache.ErrNotFound].
func takeJob(ctx context.Context, c *cache.Cache, worker string) (cache.Item, cache.Version, error) {
	for job, err := range c.RangeScan(ctx, cache.Primary("mail").Prefix("job/")) {
		if err != nil {
			return cache.Item{}, 0, err
		}
		results, err := c.MultiPut(ctx, []cache.Op{
			cache.PutOp(leaseOf(job), []byte(worker), cache.IfAbsent(), cache.TTL(time.Minute)),
			cache.CheckOp(job.Key, job.Version), // another worker may have finished it since the scan
		})
		if err == nil {
			return job, results[0].Version, nil
		}
		if !errors.Is(err, cache.ErrVersionMismatch) {
			return cache.Item{}, 0, err
		}
	}
	return cache.Item{}, 0, cache.ErrNotFound
}

// finishJob removes a job, unless its lease has ended or the job was put anew.
func finishJob(ctx context.Context, c *cache.Cache, job cache.Item, lease cache.Version) error {
	_, err := c.MultiPut(ctx, []cache.Op{
		cache.DeleteOp(leaseOf(job), cache.IfVersion(lease)),
		cache.DeleteOp(job.Key, cache.IfVersion(job.Version)),
	})
	if changed, ok := errors.AsType[*cache.VersionError](err); ok && changed.Key == job.Key {
		_, _ = c.Delete(ctx, leaseOf(job), cache.IfVersion(lease)) // else it expires
	}
	return err
}

// A queue. If a worker dies, its lease expires and another one gets the job. A watch of the queue wakes workers that wait.
func Example_queue() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	for e, err := range c.Watch(ctx, cache.Primary("mail"), cache.KeysOnly()) {
		check(err)
		if e.Kind == cache.EventCurrent {
			must(c.Put(ctx, cache.K("mail", "job/1"), []byte("to ann")))
			continue
		}
		job, lease, err := takeJob(ctx, c, "first")
		fmt.Printf("%s, %v\n", job.Value, err)
		_, _, err = takeJob(ctx, c, "second")
		fmt.Println(err, finishJob(ctx, c, job, lease))
		break
	}
	// Output:
	// to ann, <nil>
	// not found <nil>
}

// placeOrder stores an order and the message that tells others of it, both or none. The message expires after 30 days, sent or not.
func placeOrder(ctx context.Context, c *cache.Cache, order, text string) error {
	_, err := c.MultiPut(ctx, []cache.Op{
		cache.PutOp(cache.K("order/"+order, ""), []byte(text), cache.IfAbsent()),
		cache.PutOp(cache.K("outbox/"+order, "placed"), []byte(text), cache.TTL(30*24*time.Hour)),
	})
	return err
}

// publish sends the messages in the outbox, from where the last publisher has stopped, until there is an error. Each message
// is sent at least once; a repetition has the same version.
func publish(ctx context.Context, c *cache.Cache, send func(message cache.Item) error) error {
	place := cache.K("publisher", "cursor")
	last, err := c.Get(ctx, place)
	if err != nil && !errors.Is(err, cache.ErrNotFound) {
		return err
	}
	for e, err := range c.Watch(ctx, cache.PrimaryPrefix("outbox/"), cache.Snapshot(), cache.From(string(last.Value))) {
		if err == nil && e.Kind == cache.EventPut {
			err = send(e.Item)
		}
		if err == nil {
			_, err = c.Put(ctx, place, []byte(e.Cursor()))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// An outbox: messages for another system, such as Kafka. None is lost within its TTL, and none is sent of an order that was not stored.
func Example_outbox() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	errUnplugged := errors.New("unplugged")
	check(placeOrder(ctx, c, "1", "tea"))
	check(placeOrder(ctx, c, "2", "milk"))
	for range 2 {
		sent := 0
		fmt.Println(publish(ctx, c, func(message cache.Item) error {
			if sent++; sent == 2 {
				return errUnplugged
			}
			fmt.Printf("%s: %s\n", message.Key, message.Value)
			if string(message.Value) == "milk" {
				return placeOrder(ctx, c, "3", "honey")
			}
			return nil
		}))
	}
	// Output:
	// outbox/1:placed: tea
	// unplugged
	// outbox/2:placed: milk
	// unplugged
}

// setEmail changes the e-mail address of a customer, and the index by which the customer is found. If another customer has the
// address, it returns [cache.ErrVersionMismatch].
func setEmail(ctx context.Context, c *cache.Cache, customer, email string) error {
	_, err := c.Update(ctx, func(tx *cache.Tx) error {
		key := cache.K("customer/"+customer, "email")
		old, err := tx.Get(key)
		if err == nil {
			err = tx.Delete(cache.K("email/"+string(old.Value), ""))
		}
		if err != nil && !errors.Is(err, cache.ErrNotFound) {
			return err
		}
		if err := tx.Put(cache.K("email/"+email, ""), []byte(customer), cache.IfAbsent()); err != nil {
			return err
		}
		return tx.Put(key, []byte(email))
	})
	return err
}

// A secondary index, which a transaction changes together with what it leads to.
func Example_index() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	check(setEmail(ctx, c, "1", "ann@example.com"))
	check(setEmail(ctx, c, "1", "ann@example.org"))
	fmt.Println(errors.Is(setEmail(ctx, c, "2", "ann@example.org"), cache.ErrVersionMismatch))
	for item, err := range c.RangeScan(ctx, cache.PrimaryPrefix("email/")) {
		check(err)
		fmt.Printf("%s customer/%s\n", item.Key.Primary, item.Value)
	}
	// Output:
	// true
	// email/ann@example.org customer/1
}

const (
	leaseTime = 10 * time.Second // after which another process may lead
	leadTime  = 8 * time.Second  // for which this one does; the rest is for clocks that differ
)

// term is the time of a leader.
type term struct {
	token cache.Version // for fencing: it is greater than all before it
	until time.Time     // the deadline of all work under the lock
}

// lead waits until no process leads, and makes this one the leader.
func lead(ctx context.Context, c *cache.Cache, leader cache.Key, name string) (term, error) {
	for e, err := range c.Watch(ctx, cache.OneKey(leader), cache.KeysOnly()) {
		if err != nil {
			return term{}, err
		}
		if e.Kind == cache.EventPut {
			continue // somebody leads
		}
		until := time.Now().Add(leadTime) // before the call, whose answer may be late
		token, err := c.Put(ctx, leader, []byte(name), cache.IfAbsent(), cache.TTL(leaseTime))
		if !errors.Is(err, cache.ErrVersionMismatch) {
			return term{token, until}, err
		}
	}
	return term{}, ctx.Err()
}

// renew returns the next term, with a new token. A leader that is cut off gets an error before another one is elected.
func (t term) renew(ctx context.Context, c *cache.Cache, leader cache.Key) (term, error) {
	ctx, cancel := context.WithDeadline(ctx, t.until)
	defer cancel()
	until := time.Now().Add(leadTime)
	token, err := c.Touch(ctx, leader, cache.TTL(leaseTime), cache.IfVersion(t.token))
	return term{token, until}, err
}

// A lock, or the election of a leader. The leader renews its term every third second, and stops to lead if that fails.
func Example_leader() {
	c, ctx, leader := inMemory(), context.Background(), cache.K("nightly-report", "leader")
	defer c.Close()
	first := must(lead(ctx, c, leader, "a"))
	first = must(first.renew(ctx, c, leader))

	elected := make(chan term)
	go func() { elected <- must(lead(ctx, c, leader, "b")) }()
	must(c.Delete(ctx, leader, cache.IfVersion(first.token))) // it resigns; if it dies, the key expires
	second := <-elected
	fmt.Println("the token is greater:", second.token > first.token)

	// What the first one still writes is refused. Other systems refuse what has a smaller token than they have seen.
	_, err := c.MultiPut(ctx, []cache.Op{cache.CheckOp(leader, first.token), cache.PutOp(cache.K("nightly-report", "text"), nil)})
	fmt.Println("it is refused:", errors.Is(err, cache.ErrVersionMismatch))
	// Output:
	// the token is greater: true
	// it is refused: true
}

// rate returns an exchange rate. If the cache has none, one caller of all processes asks the source, and the others wait for
// what it stores.
func rate(ctx context.Context, c *cache.Cache, currency string, ask func() (string, error)) (string, error) {
	stored, asking := cache.K("rates", currency), cache.K("rates", currency+"/asking")
	item, err := c.Get(ctx, stored)
	if !errors.Is(err, cache.ErrNotFound) {
		return string(item.Value), err
	}
	for _, err := range c.Watch(ctx, cache.Primary("rates"), cache.KeysOnly()) { // each event is a reason to look again
		if err != nil {
			return "", err
		}
		item, err := c.Get(ctx, stored)
		if !errors.Is(err, cache.ErrNotFound) {
			return string(item.Value), err
		}
		lease, err := c.MultiPut(ctx, []cache.Op{cache.CheckOp(stored, 0), cache.PutOp(asking, nil, cache.IfAbsent(), cache.TTL(10*time.Second))})
		if errors.Is(err, cache.ErrVersionMismatch) {
			continue // another caller asks
		}
		if err != nil {
			return "", err
		}
		value, err := ask()
		done := []cache.Op{cache.DeleteOp(asking, cache.IfVersion(lease[1].Version))}
		if err == nil {
			done = append(done, cache.PutOp(stored, []byte(value), cache.TTL(time.Minute)))
		}
		_, failed := c.MultiPut(ctx, done)
		if errors.Is(failed, cache.ErrVersionMismatch) {
			failed = nil // it has taken so long that another caller may have stored a newer one
			if err == nil {
				_, _ = c.Put(ctx, stored, []byte(value), cache.IfAbsent(), cache.TTL(time.Minute)) // else the next caller asks again
			}
		}
		return value, errors.Join(err, failed)
	}
	return "", ctx.Err()
}

// A cache in front of a slow source, which is asked once, however many callers want the same at the same time.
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

// userOf returns whose session it is, and renews it to half an hour if less than half of that is left.
func userOf(ctx context.Context, c *cache.Cache, session string) (string, error) {
	const idle = 30 * time.Minute
	key := cache.K("session/"+session, "")
	item, err := c.Get(ctx, key)
	if err == nil && time.Until(item.ExpiresAt) < idle/2 { // a write for each request would cost more
		_, err = c.Touch(ctx, key, cache.TTL(idle))
	}
	return string(item.Value), err
}

// Sessions that end when nobody has used them for a while. A watch hears of it within a few seconds of real time.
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
