package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"

	"github.com/distributedcache/cache"
)

const (
	transferAccounts = 100_000
	openingBalance   = 1 << 40
	transferAmount   = 7
	zipfExponent     = 0.99
)

// transfer reads two balances, changes both, and adds an entry to a journal, in one serializable transaction.
type transfer struct {
	from, to int
	entry    int64
}

func (t transfer) journalKey() cache.Key { return cache.K("journal/"+paymentID(t.entry), "") }
func (t transfer) text() string {
	return fmt.Sprintf("%100s", fmt.Sprint(transferAmount, " from ", t.from, " to ", t.to))
}

func accountKey(n int) cache.Key { return cache.K("account/"+strconv.Itoa(n), "") }

// transferFunc makes a transfer, and returns once it is synced.
type transferFunc func(context.Context, transfer) error

// measureTransfers is the transfers command.
func measureTransfers(ctx context.Context, s settings, out io.Writer) error {
	r := &tableRun{settings: s, pids: []int{os.Getpid()}, out: out, clients: tableClients}
	accounts := max(cmp.Or(s.keys, transferAccounts), 2)
	if s.systems[0] == sqliteSystem {
		return withSQLite(s, func(p *sqlitePayments) error {
			run, err := sqliteTransfers(p.db, accounts)
			if err != nil {
				return err
			}
			return r.runTransfers(ctx, accounts, run)
		})
	}
	fill := func(store cache.Store) error { return openAccounts(ctx, store, accounts) }
	return withSystem(ctx, s, s.systems[0], s.dirs[0], fill, func(store cache.Store, pids []int) error {
		r.pids = pids
		return r.runTransfers(ctx, accounts, transfersOf(store))
	})
}

func openAccounts(ctx context.Context, store cache.Store, accounts int) error {
	const batchKeys = 1000
	var ops []cache.Op
	for n := range accounts {
		ops = append(ops, cache.PutOp(accountKey(n), strconv.AppendInt(nil, openingBalance, 10)))
	}
	for some := range slices.Chunk(ops, batchKeys) {
		if _, err := store.MultiPut(ctx, some); err != nil {
			return err
		}
	}
	return nil
}

func (r *tableRun) runTransfers(ctx context.Context, accounts int, run transferFunc) error {
	for _, load := range []struct {
		id   string
		pick func() int
	}{{"uniform", func() int { return rand.IntN(accounts) }}, {"zipf", zipf(accounts)}} {
		if !r.only.MatchString(load.id) {
			continue
		}
		call := func(ctx context.Context) error {
			t := transfer{from: load.pick(), to: load.pick(), entry: r.inserted.Add(1)}
			for t.to == t.from {
				t.to = load.pick()
			}
			return run(ctx, t)
		}
		var warmUp, measured usage
		if err := errors.Join(r.measure(ctx, call, r.warmUp, &warmUp), r.measure(ctx, call, r.window, &measured)); err != nil {
			return fmt.Errorf("%s: %w", load.id, err)
		}
		if err := json.NewEncoder(r.out).Encode(tableResult{ID: load.id, Call: measured.costs()}); err != nil {
			return err
		}
	}
	return nil
}

// zipf returns a function that picks a number below n. rand.Zipf does not allow an exponent below 1.
func zipf(n int) func() int {
	cumulative, sum := make([]float64, n), 0.0
	for i := range cumulative {
		sum += math.Pow(float64(i+1), -zipfExponent)
		cumulative[i] = sum
	}
	return func() int {
		i, _ := slices.BinarySearch(cumulative, rand.Float64()*sum)
		return i
	}
}
