package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/distributedcache/cache"
)

// A customer owns accounts.
type customer struct {
	Name  string `json:"name"`
	Email string `json:"email"`
}

// accountTerms is what an account is opened with. All amounts are in cents.
type accountTerms struct {
	Customer string `json:"customer"`
	IBAN     string `json:"iban"`
	Deposit  int64  `json:"deposit"` // the first balance
}

// accountRow is the part of an account that is in its table. The balance is a counter beside it.
type accountRow struct {
	accountTerms
	InterestPaid string `json:"interest_paid,omitempty"` // the day of the latest interest payment
}

type account struct {
	accountRow
	Balance int64 `json:"balance"`
}

// totals describes all accounts at one moment.
type totals struct {
	Accounts int   `json:"accounts"`
	Balance  int64 `json:"balance"`
	Held     int64 `json:"held,omitempty"`
}

// errIDTaken says that an ID belongs to another account or order.
var errIDTaken = errors.New("the ID was already used with other data")

// store has the tables, and all writes to them. Each write can be retried, on any node.
type store struct {
	cache     *cache.Cache
	customers *cache.IndexedTable[customer]
	accounts  *cache.IndexedTable[accountRow]
	balances  *cache.Table[int64]
	payments  *cache.IndexedTable[payment]
	holds     *cache.IndexedTable[task]
	outbox    *cache.IndexedTable[task]
	announces bool // each booked payment gets a message in the outbox
}

func newStore(c *cache.Cache) (*store, error) {
	customers, customersErr := cache.NewIndexedTable(c, customerSchema())
	accounts, accountsErr := cache.NewIndexedTable(c, accountSchema())
	payments, paymentsErr := cache.NewIndexedTable(c, paymentSchema())
	holds, holdsErr := cache.NewIndexedTable(c, taskSchema("holds", holdPrefix))
	outbox, outboxErr := cache.NewIndexedTable(c, taskSchema("outbox", messagePrefix))
	s := &store{
		cache: c, customers: customers, accounts: accounts, balances: cache.NewTable(c, cache.JSON[int64]()),
		payments: payments, holds: holds, outbox: outbox,
	}
	return s, errors.Join(customersErr, accountsErr, paymentsErr, holdsErr, outboxErr)
}

func (s *store) customer(ctx context.Context, id string) (customer, error) {
	entry, err := s.customers.Get(ctx, customerKey(id))
	return entry.Value, err
}

// putCustomer creates or replaces a customer.
func (s *store) putCustomer(ctx context.Context, id string, c customer) error {
	_, err := s.customers.Put(ctx, customerKey(id), c)
	return err
}

func (s *store) account(ctx context.Context, id string) (result account, err error) {
	err = s.cache.View(ctx, func(tx *cache.Tx) (err error) {
		result, err = s.readAccount(tx, id)
		return err
	})
	return result, err
}

func (s *store) readAccount(tx *cache.Tx, id string) (account, error) {
	row, err := s.accounts.In(tx).Get(tx.Context(), accountKey(id))
	if err != nil {
		return account{}, err
	}
	balance, err := s.balances.In(tx).Get(tx.Context(), balanceKey(id))
	return account{accountRow: row.Value, Balance: balance.Value}, err
}

// openAccount creates an account for an existing customer. If the account exists with the same terms, it is returned unchanged.
func (s *store) openAccount(ctx context.Context, id string, terms accountTerms) (account, error) {
	var result account
	_, err := s.cache.Update(ctx, func(tx *cache.Tx) (err error) {
		if result, err = s.readAccount(tx, id); !errors.Is(err, cache.ErrNotFound) {
			return err
		}
		if _, err := s.customers.In(tx).Get(ctx, customerKey(terms.Customer)); err != nil {
			return err
		}
		result = account{accountRow: accountRow{accountTerms: terms}, Balance: terms.Deposit}
		if _, err := s.accounts.In(tx).Put(ctx, accountKey(id), result.accountRow); err != nil {
			return err
		}
		return tx.Add(balanceKey(id), terms.Deposit)
	})
	if err == nil && result.accountTerms != terms {
		err = fmt.Errorf("account %s: %w", id, errIDTaken)
	}
	return result, err
}

// interestDivisor makes the interest of a day one ten-thousandth of the balance, rounded down.
const interestDivisor = 10_000

// payInterest pays each account the interest for a day, exactly once. After any error, call it again on any node.
func (s *store) payInterest(ctx context.Context, day string, opts ...cache.IndexOption) error {
	_, err := s.accounts.UpdateEach(ctx, "interest/"+day, allAccounts(), cache.Primary(everyAccount), func(tx *cache.Tx, e *cache.Entry[accountRow]) error {
		if e.Value.InterestPaid >= day { // the cache forgets a finished job after seven days
			return nil
		}
		key := balanceKey(idOf(e.Key))
		balance, err := s.balances.In(tx).Get(ctx, key)
		if err != nil {
			return err
		}
		e.Value.InterestPaid = day
		return tx.Add(key, balance.Value/interestDivisor)
	}, opts...)
	return err
}

// totals adds up all balances and holds in one snapshot, so payments in progress never change their sum.
func (s *store) totals(ctx context.Context) (totals, error) {
	var sum totals
	err := s.cache.View(ctx, func(tx *cache.Tx) error {
		for item, err := range tx.RangeScan(cache.PrimaryPrefix(accountPrefix)) {
			if err != nil {
				return err
			}
			if item.Key.Secondary != balanceSecondary {
				continue
			}
			balance, err := strconv.ParseInt(string(item.Value), 10, 64)
			if err == nil {
				err = addChecked(&sum.Balance, balance)
			}
			if err != nil {
				return err
			}
			sum.Accounts++
		}
		return s.addHolds(tx, &sum.Held)
	}, cache.Pinned()) // so the function runs once
	return sum, err
}

func (s *store) addHolds(tx *cache.Tx, sum *int64) error {
	for hold, err := range s.holds.In(tx).RangeScan(tx.Context(), cache.All()) {
		if err != nil {
			return err
		}
		p, err := s.payments.In(tx).Get(tx.Context(), paymentKey(hold.Value.Payment))
		if err == nil {
			err = addChecked(sum, p.Value.Amount)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func addChecked(sum *int64, amount int64) error {
	if *sum > math.MaxInt64-amount {
		return errors.New("the sum does not fit 64 bits")
	}
	*sum += amount
	return nil
}
