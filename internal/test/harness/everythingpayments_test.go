package harness

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
)

// paymentFeature pays a hot merchant and a hot fee account. Only its request ID keeps a retried payment from being applied twice.
type paymentFeature struct {
	*site

	mu       sync.Mutex // protects payments and their versions
	payments []*payment
}

type payment struct {
	id      base.RequestID
	deltas  [3]int64 // for the payer, the merchant and the fee account
	payer   int
	version base.Version // 0 until it is acknowledged
}

func (p *payment) writes() (writes []base.Write) {
	for i, account := range append([]int{p.payer}, hotAccountsOf(2)...) {
		add := base.Unbounded(p.deltas[i])
		writes = append(writes, base.Write{Kind: base.WriteAdd, Key: bankAccount(account), Add: &add})
	}
	return writes
}

// start retries every payment. Those after the restore point are applied again, and no others.
func (f *paymentFeature) start(from *archiver.Restored) {
	if from == nil {
		return
	}
	for _, p := range f.payments {
		if p.version > from.Version {
			p.version = 0
		}
	}
	f.check()
}

func (f *paymentFeature) step(ctx context.Context, rng *rand.Rand) error {
	amount := 1 + rng.Int64N(100)
	p := &payment{id: base.NewRequestID(), deltas: [3]int64{-amount - 1, amount, 1}, payer: rng.IntN(hotAccounts / 2)}
	f.mu.Lock()
	f.payments = append(f.payments, p)
	recent := f.payments[max(0, len(f.payments)-1-rng.IntN(20))]
	f.mu.Unlock()
	if err := f.pay(ctx, rng, p); err != nil || rng.IntN(2) == 0 {
		return err
	}
	return f.pay(ctx, rng, recent) // it may have succeeded, have failed, or be running on another node
}

func (f *paymentFeature) pay(ctx context.Context, rng *rand.Rand, p *payment) error {
	var results []base.Result
	err := f.c.on(rng.IntN(siteNodes), func(n *node.Node) (err error) {
		results, err = n.MultiWrite(ctx, p.writes(), base.TxOptions{RequestID: p.id})
		return err
	})
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if p.version != 0 && p.version != results[0].Version {
		f.violation("payment %v was applied at version %d, and again at %d", p.id, p.version, results[0].Version)
	}
	p.version = results[0].Version
	return nil
}

func (f *paymentFeature) check() {
	balances := map[base.Key]int64{}
	for _, p := range f.payments {
		f.eventually("a retried payment", func() error { return f.pay(f.ctx, f.rng, p) })
		for i, w := range p.writes() {
			balances[w.Key] += p.deltas[i]
		}
	}
	for key, want := range balances {
		item, err := f.api(0).Get(f.ctx, key)
		if err != nil || int64(number(item)) != want {
			f.violation("%v has %s, want %d with each payment applied once (error %v)", key, item.Value, want, err)
		}
	}
}

// reportFeature sums the accounts of the payments in pinned views.
type reportFeature struct{ *site }

func (f reportFeature) start(*archiver.Restored) {}

func (f reportFeature) step(ctx context.Context, rng *rand.Rand) error {
	report := func(tx *node.Tx) error {
		time.Sleep(upTo(rng, time.Second))
		total := 0
		for item, err := range tx.RangeScan(accountsIn(), base.ReadOptions{}) {
			if err != nil {
				return err
			}
			total += number(item)
		}
		if total != 0 {
			f.violation("the accounts in a pinned view add up to %d", total)
		}
		return nil
	}
	return f.c.on(rng.IntN(siteNodes), func(n *node.Node) error { return n.View(ctx, report, pinned) })
}

func (f reportFeature) check() {
	f.eventually("a pinned report", func() error { return f.step(f.ctx, f.rng) })
}
