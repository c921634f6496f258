package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/accounts"
	"github.com/distributedcache/cache/internal/programs/common/childnode"
)

const (
	// customerFunds is a customer's opening balance with --merchant. It lasts for a long run.
	customerFunds = 1_000_000
	// payers is the number of concurrent payments, and addedNodes is how many nodes join.
	payers     = 64
	addedNodes = 3
	// ledgerPrefix starts the primary key of every balance.
	ledgerPrefix = "ledger/"
)

func customerKey(i int) cache.Key {
	return cache.K(fmt.Sprintf("%scustomer/%06d", ledgerPrefix, i), "balance")
}

func merchantKey() cache.Key { return cache.K(ledgerPrefix+"merchant", "balance") }

// openCustomers opens the customer accounts from..to-1 in one batch, unless they are open already.
func openCustomers(ctx context.Context, store cache.Store, from, to int) error {
	var ops []cache.Op
	for i := from; i < to; i++ {
		ops = append(ops, cache.PutOp(customerKey(i), []byte(strconv.Itoa(customerFunds)), cache.IfAbsent()))
	}
	_, err := store.MultiPut(ctx, ops)
	if errors.Is(err, cache.ErrVersionMismatch) {
		return nil // an earlier call succeeded, but its response was lost
	}
	return err
}

// pay moves money from a customer to the merchant. It uses adds, so concurrent payments do not conflict on the merchant's
// balance. A retry with the same ID returns the first result.
func pay(ctx context.Context, store cache.Store, t transfer) (declined bool, err error) {
	_, err = store.MultiPut(ctx, []cache.Op{
		cache.AddOp(customerKey(t.From), -t.Amount, cache.Min(0)),
		cache.AddOp(merchantKey(), t.Amount),
	}, cache.WithRequestID(t.ID))
	if errors.Is(err, cache.ErrBounds) {
		return true, nil
	}
	return false, err
}

// sumLedger adds up all balances in one consistent snapshot. Accounts counts only the customers.
func sumLedger(ctx context.Context, store cache.Store) (all accounts.Books, merchant int64, err error) {
	err = store.View(ctx, func(tx *cache.Tx) error {
		all, merchant = accounts.Books{}, 0 // the function may run again
		for item, err := range tx.RangeScan(cache.PrimaryPrefix(ledgerPrefix)) {
			if err != nil {
				return err
			}
			balance, err := strconv.ParseInt(string(item.Value), 10, 64)
			if err != nil {
				return fmt.Errorf("balance of %v: %w", item.Key, err)
			}
			if all.Balance += balance; item.Key == merchantKey() {
				merchant = balance
			} else {
				all.Accounts++
			}
		}
		return nil
	})
	return all, merchant, err
}

// balanced reports whether every node has replicas and none is left to move.
func balanced(ctx context.Context, c *cache.Cache) (bool, error) {
	nodes, err := c.Admin().Nodes(ctx)
	if err != nil || slices.ContainsFunc(nodes, func(n cache.NodeInfo) bool { return n.Shards == 0 }) {
		return false, err
	}
	shards, err := c.Admin().Shards(ctx)
	if err != nil || slices.ContainsFunc(shards, func(s cache.ShardInfo) bool { return s.State != "serving" }) {
		return false, err
	}
	plan, err := c.Admin().Rebalance(ctx)
	return len(plan.Moves) == 0, err
}

// payment makes one payment to the merchant, and retries it with the same ID until its result is known.
func (b *bank) payment(ctx context.Context) {
	t := transfer{ID: cache.NewRequestID(), From: rand.N(b.cfg.accounts), Amount: 1 + rand.Int64N(maxAmount)}
	b.settlePayment(ctx, request{Pay: &t}, t.Amount)
}

// settlePayment is settle that also counts the amount, or that the payment was declined.
func (b *bank) settlePayment(ctx context.Context, q request, amount int64) {
	if a, known := b.settle(ctx, q); known {
		b.count(func(n *numbers) {
			if a.Declined {
				n.declined++
			} else {
				n.paid += amount
			}
		})
	}
}

// phase is a part of a run with --merchant or --report.
type phase struct {
	name     string
	payments int64
	took     time.Duration
}

func (p phase) String() string {
	return fmt.Sprintf("%s: %.0f payments/s (%d in %v)", p.name, float64(p.payments)/p.took.Seconds(), p.payments, round(p.took))
}

// growAndFail runs the phases: the initial cluster, its growth, the larger cluster, and that cluster without one node. Growth takes
// as long as it needs. Each other phase takes a third of --for.
func (b *bank) growAndFail(ctx, last context.Context) error {
	steady := func() error {
		pause(ctx, b.cfg.duration/3)
		return nil
	}
	grown := b.cfg.nodes + addedNodes
	return b.runPhases(ctx, []step{
		{fmt.Sprintf("%d nodes", b.cfg.nodes), steady},
		{fmt.Sprintf("growing to %d nodes", grown), func() error { return b.grow(ctx, last) }},
		{fmt.Sprintf("%d nodes", grown), steady},
		{fmt.Sprintf("%d nodes, 1 down", grown), func() error {
			b.kill()
			return steady()
		}},
	})
}

// step is a phase that is still to run.
type step struct {
	name string
	run  func() error
}

// runPhases runs the steps in order, and records the payment rate of each.
func (b *bank) runPhases(ctx context.Context, steps []step) error {
	for _, next := range steps {
		if ctx.Err() != nil { // interrupted
			return nil
		}
		b.say("phase: %s", next.name)
		p, began := phase{name: next.name}, time.Now()
		b.count(func(n *numbers) { p.payments = -n.settled })
		if err := next.run(); err != nil {
			return err
		}
		b.count(func(n *numbers) { p.payments += n.settled })
		p.took = time.Since(began)
		b.phases = append(b.phases, p)
	}
	return nil
}

// grow adds nodes, and waits until the cluster has moved replicas to them.
func (b *bank) grow(ctx, last context.Context) error {
	addrs, err := childnode.FreeAddrs(addedNodes)
	if err != nil {
		return err
	}
	errs := make([]error, len(addrs))
	var starting sync.WaitGroup
	for i, addr := range addrs {
		m := b.newMember(addr, b.members[0].Cluster.Peers, 0)
		starting.Go(func() { errs[i] = b.launch(last, m) })
	}
	starting.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	for deadline := time.Now().Add(growTimeout); pause(ctx, showInterval/4); {
		if a, err := b.ask(ctx, request{Balanced: true}); err == nil && a.Balanced {
			break
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the cluster did not spread its replicas over the new nodes within %v", growTimeout)
		}
	}
	return nil
}
