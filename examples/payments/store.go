package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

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

type account struct {
	accountTerms
	Balance int64 `json:"balance"`
}

// An order asks to move an amount between two accounts.
type order struct {
	From      string `json:"from"`
	To        string `json:"to"`
	Amount    int64  `json:"amount"`
	Reference string `json:"reference,omitempty"` // optional; no two payments have the same
}

// A payment is the final result of an order.
type payment struct {
	order
	Status status    `json:"status"`
	Date   time.Time `json:"date"`
}

type status string

const (
	booked   status = "booked"
	rejected status = "rejected" // a balance would have left its range
)

// totals describes all accounts at one moment.
type totals struct {
	Accounts int   `json:"accounts"`
	Balance  int64 `json:"balance"`
}

// errIDTaken says that an ID belongs to another account or order.
var errIDTaken = errors.New("the ID was already used with other data")

// store has the tables, and all writes to them. Each write can be retried, on any node.
type store struct {
	cache     *cache.Cache
	customers *cache.IndexedTable[customer]
	accounts  *cache.IndexedTable[account]
	payments  *cache.IndexedTable[payment]
}

func newStore(c *cache.Cache) (*store, error) {
	customers, customersErr := cache.NewIndexedTable(c, customerSchema())
	accounts, accountsErr := cache.NewIndexedTable(c, accountSchema())
	payments, paymentsErr := cache.NewIndexedTable(c, paymentSchema())
	s := &store{cache: c, customers: customers, accounts: accounts, payments: payments}
	return s, errors.Join(customersErr, accountsErr, paymentsErr)
}

func (s *store) customer(ctx context.Context, id string) (customer, error) {
	entry, err := s.customers.Get(ctx, customerKey(id))
	return entry.Value, err
}

func (s *store) account(ctx context.Context, id string) (account, error) {
	entry, err := s.accounts.Get(ctx, accountKey(id))
	return entry.Value, err
}

func (s *store) payment(ctx context.Context, id cache.RequestID) (payment, error) {
	entry, err := s.payments.Get(ctx, paymentKey(id))
	return entry.Value, err
}

// putCustomer creates or replaces a customer.
func (s *store) putCustomer(ctx context.Context, id string, c customer) error {
	_, err := s.customers.Put(ctx, customerKey(id), c)
	return err
}

// openAccount creates an account for an existing customer. If the account exists with the same terms, it is returned unchanged.
func (s *store) openAccount(ctx context.Context, id string, terms accountTerms) (account, error) {
	var result account
	_, err := s.cache.Update(ctx, func(tx *cache.Tx) error {
		existing, err := s.accounts.In(tx).Get(ctx, accountKey(id))
		if !errors.Is(err, cache.ErrNotFound) {
			result = existing.Value
			return err
		}
		if _, err := s.customers.In(tx).Get(ctx, customerKey(terms.Customer)); err != nil {
			return err
		}
		result = account{accountTerms: terms, Balance: terms.Deposit}
		_, err = s.accounts.In(tx).Put(ctx, accountKey(id), result)
		return err
	})
	if err == nil && result.accountTerms != terms {
		err = fmt.Errorf("account %s: %w", id, errIDTaken)
	}
	return result, err
}

// pay executes an order at most once, and returns the same payment for each retry with the same id. The cache forgets request
// IDs after some time, so the transaction also looks for the payment's record.
func (s *store) pay(ctx context.Context, id cache.RequestID, o order) (payment, error) {
	var result payment
	var repeated bool
	_, err := s.cache.Update(ctx, func(tx *cache.Tx) error {
		earlier, err := s.payments.In(tx).Get(ctx, paymentKey(id))
		if !errors.Is(err, cache.ErrNotFound) {
			result = earlier.Value
			return err
		}
		result = payment{order: o, Date: time.Now().UTC()}
		if result.Status, err = transfer(ctx, s.accounts.In(tx), o); err != nil {
			return err
		}
		_, err = s.payments.In(tx).Put(ctx, paymentKey(id), result)
		return err
	}, cache.WithRequestID(id), cache.Fingerprint([]byte(cache.Tuple(o.From, o.To, o.Amount, o.Reference))), cache.Repeated(&repeated))
	if err == nil && repeated { // the function's result, if it ran at all, was discarded
		result, err = s.payment(ctx, id)
	}
	if otherOrder := err == nil && result.order != o; otherOrder || errors.Is(err, cache.ErrRequestReused) {
		err = fmt.Errorf("payment %s: %w", id, errIDTaken)
	}
	return result, err
}

// transfer moves the amount between two different accounts, if both balances allow it. The table is that of a transaction.
func transfer(ctx context.Context, accounts *cache.IndexedTable[account], o order) (status, error) {
	from, err := accounts.Get(ctx, accountKey(o.From))
	if err != nil {
		return "", err
	}
	to, err := accounts.Get(ctx, accountKey(o.To))
	if err != nil {
		return "", err
	}
	if from.Value.Balance < o.Amount || to.Value.Balance > math.MaxInt64-o.Amount {
		return rejected, nil
	}
	from.Value.Balance -= o.Amount
	to.Value.Balance += o.Amount
	if _, err := accounts.Put(ctx, from.Key, from.Value); err != nil {
		return "", err
	}
	_, err = accounts.Put(ctx, to.Key, to.Value)
	return booked, err
}

// totals adds up all accounts in one snapshot, so payments in progress never change the sum.
func (s *store) totals(ctx context.Context) (totals, error) {
	var sum totals
	err := s.cache.View(ctx, func(tx *cache.Tx) error {
		sum = totals{} // the function may run again
		for entry, err := range s.accounts.In(tx).RangeScan(ctx, cache.All()) {
			if err != nil {
				return err
			}
			if sum.Balance > math.MaxInt64-entry.Value.Balance {
				return errors.New("the sum of the balances does not fit 64 bits")
			}
			sum.Accounts++
			sum.Balance += entry.Value.Balance
		}
		return nil
	}, cache.Pinned())
	return sum, err
}
