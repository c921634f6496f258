package sites

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// payment moves 1 from a customer to the one merchant, and counts itself in its own receipt.
type payment struct {
	id      cache.RequestID
	version cache.Version // as acknowledged
}

// payments is a load of hot payments that remembers each of them.
type payments struct {
	t      testing.TB
	client *client.Client

	mu   sync.Mutex
	paid []payment
}

// pay repeats a payment until its outcome is known.
func (p *payments) pay(id cache.RequestID) (cache.Version, error) { return p.payWithin(id, timeout) }

func (p *payments) payWithin(id cache.RequestID, timeout time.Duration) (cache.Version, error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), timeout)
	defer cancel()
	ops := []cache.Op{
		cache.AddOp(cache.K("pay/receipt/"+id.String(), "receipts"), 1),
		cache.AddOp(cache.K(fmt.Sprint("pay/customer/", id[len(id)-1]), "customers"), -1),
		cache.AddOp(cache.K("pay/merchant", "merchant"), 1),
	}
	for {
		results, err := p.client.MultiPut(ctx, ops, cache.WithRequestID(id))
		if err == nil {
			return results[0].Version, nil
		}
		if !errors.Is(err, cache.ErrIndeterminate) || ctx.Err() != nil {
			return 0, err
		}
	}
}

func (p *payments) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.paid)
}

// during has each payer pay once per interval before, during and after an event. No payment may fail.
func (p *payments) during(payers int, interval time.Duration, event func()) {
	var stopped atomic.Bool
	var all sync.WaitGroup
	defer all.Wait()
	defer stopped.Store(true)
	for range payers {
		all.Go(func() {
			for ticks := time.Tick(interval); !stopped.Load(); <-ticks {
				id := cache.NewRequestID()
				version, err := p.pay(id)
				if err != nil {
					p.t.Errorf("payment %v: %v", id, err)
					return
				}
				p.mu.Lock()
				p.paid = append(p.paid, payment{id, version})
				p.mu.Unlock()
			}
		})
	}
	p.awaitMore()
	event()
	p.awaitMore()
}

func (p *payments) awaitMore() {
	want := p.count() + 100
	testkit.Eventually(p.t, timeout, "more payments", func() bool { return p.count() >= want || p.t.Failed() })
}

// retryAll repeats every payment, and returns how many had been lost. Those up to a version must have survived.
func (p *payments) retryAll(survived cache.Version) int64 {
	const payers = 16
	var lost atomic.Int64
	var all sync.WaitGroup
	for first := range payers {
		all.Go(func() {
			for i := first; i < len(p.paid); i += payers {
				was := p.paid[i]
				version, err := p.pay(was.id)
				if err != nil || version != was.version && (was.version <= survived || version <= survived) {
					p.t.Errorf("payment %v at version %d, promoted at %d: the retry got %d, %v", was.id, was.version, survived, version, err)
					return
				}
				if version != was.version {
					lost.Add(1)
					p.paid[i].version = version
				}
			}
		})
	}
	all.Wait()
	return lost.Load()
}

// verify checks that every acknowledged payment was paid exactly once.
func (p *payments) verify(when string) {
	p.t.Helper()
	sums := map[string]int{}
	for item, err := range p.client.RangeScan(p.t.Context(), cache.PrimaryPrefix("pay/")) {
		must(p.t, err)
		n, err := strconv.Atoi(string(item.Value))
		must(p.t, err)
		sums[item.Key.Secondary] += n
		if item.Key.Secondary == "receipts" && n != 1 {
			p.t.Fatalf("%s: %s was paid %d times", when, item.Key.Primary, n)
		}
	}
	if n := p.count(); sums["receipts"] != n || sums["merchant"] != n || sums["customers"] != -n {
		p.t.Fatalf("%s: %d payments left the sums %v", when, n, sums)
	}
}
