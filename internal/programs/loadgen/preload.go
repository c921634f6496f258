package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/programs/common/accounts"
)

const (
	// preloadOps and preloadBytes bound a batch, preloaders how many are under way.
	preloadOps   = 500
	preloadBytes = 1 << 20
	preloaders   = 4
	// preloadTries is how often a batch is tried, with a pause between: elections
	// and full queues pass.
	preloadTries   = 100
	preloadTimeout = 10 * time.Second
)

// agePasses is how often every key is overwritten on an aged store.
const agePasses = 10

// preload writes a node's share of the data that the workload needs, and ages it if asked to.
func (t *target) preload(ctx context.Context, s *task) error {
	c := newClient(t, 1<<32+uint64(s.Part)) // no client of the load has this number
	sets := t.initialData(c)
	if t.work.Aged {
		sets = append(slices.Repeat(sets, 1+agePasses), t.removedData(c)...)
	}
	for _, set := range sets {
		if err := t.load(ctx, set, s); err != nil {
			return fmt.Errorf("preload: %w", err)
		}
	}
	if t.tpcc != nil {
		return t.preloadTPCC(ctx, s)
	}
	return nil
}

// initialData returns the keys that must exist before the workload starts.
func (t *target) initialData(c *client) []dataSet {
	sets := []dataSet{
		{t.work.Keys, func(i int) cache.Op { return cache.PutOp(t.work.key(i), c.newValue()) }},
	}
	if t.work.Mix.has(opMultiGetPrimary, opMultiPutPrimary, opScanPrimary, opScanRows) {
		sets = append(sets, dataSet{t.work.rowPrimaries() * rowsPerPrimary, func(i int) cache.Op {
			return cache.PutOp(rowOf(i/rowsPerPrimary, i%rowsPerPrimary), c.newValue())
		}})
	}
	if t.work.Mix.has(opTransfer, opSum) {
		sets = append(sets, dataSet{t.work.Accounts, func(i int) cache.Op {
			return accounts.In(t.store).PutOp(accounts.Key(i), accounts.Account{Balance: openingBalance})
		}})
	}
	if t.work.Mix.has(opPay, opPayHot, opPayHot2) {
		funds := strconv.AppendInt(nil, customerFunds, 10)
		sets = append(sets,
			dataSet{t.work.Accounts, func(i int) cache.Op { return cache.PutOp(customerOf(i), funds) }},
			dataSet{t.work.Accounts, func(i int) cache.Op { return cache.PutOp(shopOf(i), []byte("0")) }})
	}
	if t.work.Mix.has(opUpdateOne, opUpdatePipelined) {
		sets = append(sets, dataSet{1, func(int) cache.Op { return cache.PutOp(counterKey(), []byte("0")) }})
	}
	return sets
}

// removedData returns the history of an aged store for the workloads that do not overwrite keys: finished jobs and ended sessions.
func (t *target) removedData(c *client) (sets []dataSet) {
	writeAndDelete := func(key func(i int) cache.Key) {
		sets = append(sets,
			dataSet{t.work.Keys, func(i int) cache.Op { return cache.PutOp(key(i), c.newValue()) }},
			dataSet{t.work.Keys, func(i int) cache.Op { return cache.DeleteOp(key(i)) }})
	}
	if t.work.Mix.has(opQueue) {
		writeAndDelete(func(i int) cache.Key { return jobOf(i, int64(i), 0) })
	}
	if t.sessions != nil {
		writeAndDelete(sessionOf)
	}
	return sets
}

// dataSet is n things that are written one each. op is called by one goroutine.
type dataSet struct {
	n  int
	op func(i int) cache.Op
}

func (t *target) load(ctx context.Context, set dataSet, s *task) error {
	batches, ctx := errgroup.WithContext(ctx)
	batches.SetLimit(preloaders)
	size := min(max(preloadBytes/max(t.work.ValueBytes, 1), 1), preloadOps)
	for from, to := set.n*s.Part/s.OutOf, set.n*(s.Part+1)/s.OutOf; from < to && ctx.Err() == nil; {
		var ops []cache.Op
		for ; len(ops) < size && from < to; from++ {
			ops = append(ops, set.op(from))
		}
		batches.Go(func() error { return t.put(ctx, ops) })
	}
	return batches.Wait()
}

// put writes ops, which may be written twice, trying again while that can help.
func (t *target) put(ctx context.Context, ops []cache.Op) error {
	for try := 1; ; try++ {
		err := t.putOnce(ctx, ops)
		if err == nil || ctx.Err() != nil || try == preloadTries {
			return err
		}
		backoff.Sleep(ctx, max(retryAfter(err), 4*minRetryPause))
	}
}

func (t *target) putOnce(ctx context.Context, ops []cache.Op) error {
	ctx, cancel := context.WithTimeout(ctx, preloadTimeout)
	defer cancel()
	results, err := t.store.MultiPut(ctx, ops, cache.Independent())
	for _, r := range results {
		err = cmp.Or(err, r.Err)
	}
	return err
}
