// Package accounts transfers money between accounts in a cache, for examples/bank and loadgen. After a run, the stored accounts
// show whether money was lost, and how many transfers were applied.
package accounts

import (
	"context"
	"fmt"
	"math"

	"github.com/distributedcache/cache"
)

const prefix = "account/"

// Key returns the key of an account. The first part decides where it lives, so that the accounts are spread over all shards.
func Key(i int) cache.Key { return cache.K(fmt.Sprintf("%s%06d", prefix, i), "") }

// Account is the value of one account.
type Account struct {
	Balance int64
	// Sent counts the transfers out of this account, Refused those of them for which it had too little, or the receiver too much. They change in the
	// transaction of the transfer, so in the end they tell how often each was applied.
	Sent, Refused int64
}

// In returns the accounts of a store.
func In(store cache.Store) *cache.Table[Account] { return cache.NewTable(store, cache.JSON[Account]()) }

// Transfer moves amount between two different accounts that exist. Without an error it is in the books, as paid or as refused, now or
// since an earlier call with the same request id.
func Transfer(ctx context.Context, store cache.Store, from, to cache.Key, amount int64, opts ...cache.TxOption) error {
	if from == to || amount <= 0 { // the one would make money, the other take it from the receiver
		return fmt.Errorf("%w: a transfer of %d from %v to %v", cache.ErrInvalid, amount, from, to)
	}
	_, err := store.Update(ctx, func(tx *cache.Tx) error {
		accounts := In(store).In(tx)
		both, err := accounts.MultiGet(ctx, []cache.Key{from, to})
		if err != nil {
			return err
		}
		if both[0].Version == 0 || both[1].Version == 0 {
			return fmt.Errorf("%w: the account %v or %v", cache.ErrNotFound, from, to)
		}
		sender, receiver := both[0].Value, both[1].Value
		sender.Sent++
		// A refusal is written too, under the same id: else a repetition could not tell "refused" from "paid already, and now
		// there is too little".
		if sender.Balance < amount || receiver.Balance > math.MaxInt64-amount {
			sender.Refused++
		} else {
			sender.Balance -= amount
			receiver.Balance += amount
		}
		if _, err := accounts.Put(ctx, from, sender); err != nil {
			return err
		}
		_, err = accounts.Put(ctx, to, receiver)
		return err
	}, opts...)
	return err
}

// Books is the sum over all accounts.
type Books struct {
	Accounts int   `json:"accounts"`
	Balance  int64 `json:"balance"`
	Sent     int64 `json:"sent"`
	Refused  int64 `json:"refused"`
}

// Sum adds up all accounts as they were at one moment.
func Sum(ctx context.Context, store cache.Store) (all Books, err error) {
	err = store.View(ctx, func(tx *cache.Tx) error {
		all = Books{} // of an earlier run
		for a, err := range In(store).In(tx).RangeScan(ctx, cache.PrimaryPrefix(prefix)) {
			if err != nil {
				return err
			}
			all.Accounts++
			all.Balance += a.Value.Balance
			all.Sent += a.Value.Sent
			all.Refused += a.Value.Refused
		}
		return nil
	})
	return all, err
}

// Complete reports whether all accounts are there, with all of the money that they were opened with.
func (b Books) Complete(accounts int, opening int64) bool {
	return b.Accounts == accounts && b.Balance == int64(accounts)*opening
}
