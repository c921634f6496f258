package pods

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/node"
)

const (
	accounts       = 16
	clients        = 4
	requestTimeout = 5 * time.Second
	// thinkTime is the longest pause of a client between payments.
	thinkTime = time.Second
	// longestOutage is how long no payment may succeed while a pod is ready. A killed coordinator keeps its keys locked for 5.5 s.
	longestOutage = 20 * time.Second
)

// payments are the clients of the application. Each retries a payment with its request ID until it is acknowledged.
type payments struct {
	world   *world
	ending  atomic.Bool
	abort   context.CancelFunc
	clients sync.WaitGroup
	began   time.Time
	paused  atomic.Bool
	paying  atomic.Int64 // clients that are not waiting for the pause to end

	mu       sync.Mutex // protects the fields below
	balances [accounts]int64
	paid     [clients]int64
	lastPaid time.Time // or when no pod was ready
	longest  time.Duration
	writes   []base.RequestID // that were acknowledged
	// first repeats the first payment of client 0; nil until that is acknowledged.
	first func(context.Context, *node.Node) error
}

func accountKey(i int) base.Key { return base.K(fmt.Sprint("account-", i), "balance") }

// counterKey counts the payments of a client.
func counterKey(client int) base.Key { return base.K(fmt.Sprint("client-", client), "payments") }

func startPayments(w *world) *payments {
	ctx, abort := context.WithCancel(context.Background())
	p := &payments{world: w, abort: abort, began: time.Now(), lastPaid: time.Now()}
	for client := range clients {
		p.clients.Go(func() { p.run(ctx, client) })
	}
	w.background.Go(func() { p.watchOutages(ctx) })
	w.background.Go(p.clients.Wait)
	return p
}

// run is one client.
func (p *payments) run(ctx context.Context, client int) {
	p.paying.Add(1)
	defer p.paying.Add(-1)
	for n := int64(1); !p.ending.Load() && backoff.Sleep(ctx, p.world.upTo(thinkTime)) && p.awaitTurn(ctx); n++ {
		from, amount := p.world.intN(accounts), 1+int64(p.world.intN(100))
		to := (from + 1 + p.world.intN(accounts-1)) % accounts
		id := base.RequestID{1 + byte(client)}
		binary.BigEndian.PutUint32(id[1:], uint32(n))
		changes := map[base.Key]int64{accountKey(from): -amount, accountKey(to): amount, counterKey(client): 1}
		payment := func(ctx context.Context, c *node.Node) error { return pay(ctx, c, id, changes) }
		if !p.retry(ctx, payment) {
			return
		}
		p.noteWrite(id)
		p.mu.Lock()
		if client == 0 && p.first == nil {
			p.first = payment
		}
		p.balances[from] -= amount
		p.balances[to] += amount
		p.paid[client]++
		paid := p.paid[client]
		p.longest, p.lastPaid = max(p.longest, time.Since(p.lastPaid)), time.Now()
		p.mu.Unlock()
		p.readBack(client, paid)
	}
}

// awaitTurn waits until the payments are not paused. It returns false if ctx ends first.
func (p *payments) awaitTurn(ctx context.Context) bool {
	p.paying.Add(-1)
	defer p.paying.Add(1)
	for p.paused.Load() {
		if !backoff.Sleep(ctx, thinkTime) {
			return false
		}
	}
	return true
}

// whilePaused runs fn while no payment is in flight.
func (p *payments) whilePaused(fn func()) {
	p.world.await("the first payment", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.first != nil
	})
	p.paused.Store(true)
	defer p.paused.Store(false)
	p.world.await("the payments in flight", func() bool { return p.paying.Load() == 0 })
	fn()
}

// noteWrite records that a write was acknowledged.
func (p *payments) noteWrite(id base.RequestID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writes = append(p.writes, id)
}

// count returns the number of writes that were acknowledged.
func (p *payments) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.writes)
}

// forget expects an empty cache from now on. REQUIRES: the payments are paused.
func (p *payments) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.balances, p.paid, p.first = [accounts]int64{}, [clients]int64{}, nil
}

// repeatFirst sends the first payment again, which must change nothing. REQUIRES: the payments are paused.
func (p *payments) repeatFirst() {
	if p.world.broken() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	p.mu.Lock()
	first, want := p.first, p.paid[0]
	p.mu.Unlock()
	var got int64
	count := func(ctx context.Context, c *node.Node) (err error) {
		got, err = numberOf(c.Get(ctx, counterKey(0), base.ReadOptions{}))
		return err
	}
	if !p.retry(ctx, first) || !p.retry(ctx, count) {
		p.world.violate(writesStop, "the retry of the first payment does not complete")
	} else if got != want {
		p.world.violate(appliedTwice, "after a retry of its first payment, client 0 has %d instead of %d", got, want)
	}
}

// pay adds to several numbers in one transaction.
func pay(ctx context.Context, c *node.Node, id base.RequestID, changes map[base.Key]int64) error {
	_, err := c.Update(ctx, func(tx *node.Tx) error {
		for key, delta := range changes {
			have, err := numberOf(tx.Get(key))
			if err == nil {
				err = tx.Write(base.Write{Kind: base.WritePut, Key: key, Value: strconv.AppendInt(nil, have+delta, 10)})
			}
			if err != nil {
				return err
			}
		}
		return nil
	}, base.TxOptions{RequestID: id})
	return err
}

// numberOf returns the number in an item, or 0 for one that was not found.
func numberOf(item base.Item, err error) (int64, error) {
	if errors.Is(err, base.ErrNotFound) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	return strconv.ParseInt(string(item.Value), 10, 64)
}

// retry sends a request through the Service until it succeeds or ctx ends.
func (p *payments) retry(ctx context.Context, request func(context.Context, *node.Node) error) bool {
	for ok := true; ok; ok = backoff.Sleep(ctx, 200*time.Millisecond) {
		target := p.world.anyOf(p.world.app.ready())
		if target == nil {
			continue
		}
		err := target.serve(request)
		if err == nil {
			return true
		}
		if errors.Is(err, base.ErrInvalid) || errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrRequestReused) {
			p.world.violate(wrongResult, "%s: %v", target.name, err)
		}
	}
	return false
}

// readBack reads a client's counter through any pod, also one that is not ready or has just been resumed.
func (p *payments) readBack(client int, want int64) {
	target, got := p.world.anyOf(p.world.app.live()), int64(0)
	if target == nil {
		return
	}
	err := target.serve(func(ctx context.Context, c *node.Node) (err error) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		got, err = numberOf(c.Get(ctx, counterKey(client), base.ReadOptions{}))
		return err
	})
	if err == nil && got != want {
		p.world.violate(wrongResult, "%s counts %d payments of client %d, which has made %d", target.name, got, client, want)
	}
}

// watchOutages records when payments stop. Pods without replicas may all be gone, which is no outage of the cache.
func (p *payments) watchOutages(ctx context.Context) {
	for backoff.Sleep(ctx, time.Second) && !p.ending.Load() {
		allGone := p.world.data != nil && count(p.world.app.live(), func(p *pod) bool { return p.cache() != nil }) == 0
		excused := allGone || p.paused.Load()
		p.mu.Lock()
		outage := time.Since(p.lastPaid)
		if excused || outage > longestOutage {
			p.lastPaid = time.Now()
		}
		p.mu.Unlock()
		if !excused && outage > longestOutage {
			p.world.violate(writesStop, "no payment has succeeded for %v", outage.Round(time.Second))
		}
	}
}

// finish waits for the payments in flight, and compares all balances with what was acknowledged.
func (p *payments) finish() {
	p.ending.Store(true)
	if p.world.broken() {
		return
	}
	deadline := time.AfterFunc(patience, p.abort)
	p.clients.Wait()
	if !deadline.Stop() {
		p.world.violate(writesStop, "the last payments do not complete")
		return
	}
	want := map[base.Key]int64{}
	for i, balance := range p.balances {
		want[accountKey(i)] = balance
	}
	for client, paid := range p.paid {
		want[counterKey(client)] = paid
	}
	for _, pod := range p.world.pods() {
		for key, number := range want {
			ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
			if got, err := numberOf(pod.cache().Get(ctx, key, base.ReadOptions{})); err != nil || got != number {
				p.world.violate(wrongResult, "%s has %d at %v, want %d; %v", pod.name, got, key, number, err)
			}
			cancel()
		}
	}
	p.world.t.Logf("payments by client: %v; longest pause: %v", p.paid, p.longest.Round(time.Millisecond))
}
