package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distributedcache/cache"
)

// An order asks to move an amount between two accounts.
type order struct {
	From      string `json:"from"`
	To        string `json:"to"`
	Amount    int64  `json:"amount"`
	Reference string `json:"reference,omitempty"` // optional; no two payments have the same
	// HoldSeconds, if set, only reserves the amount. It goes back unless the payment is captured within that time.
	HoldSeconds int64 `json:"hold_seconds,omitempty"`
}

// maxHoldSeconds is 30 days.
const maxHoldSeconds = 30 * 24 * 60 * 60

// A payment is the result of an order.
type payment struct {
	order
	Status status    `json:"status"`
	Date   time.Time `json:"date"`
}

func (p *payment) holdEnds() time.Time { return p.Date.Add(time.Duration(p.HoldSeconds) * time.Second) }

type status string

const (
	booked   status = "booked"
	rejected status = "rejected" // a balance would have left its range
	held     status = "held"     // the amount has left one account, and not yet reached the other
	released status = "released" // the hold has expired, and the amount has gone back
)

// errNotHeld says that a payment cannot be captured.
var errNotHeld = errors.New("the payment was rejected, or its hold has expired")

func (s *store) payment(ctx context.Context, id cache.RequestID) (payment, error) {
	entry, err := s.payments.Get(ctx, paymentKey(id))
	return entry.Value, err
}

// pay executes an order at most once, and returns the same payment for each retry with the same id.
func (s *store) pay(ctx context.Context, id cache.RequestID, o order) (payment, error) {
	input := cache.Tuple(o.From, o.To, o.Amount, o.Reference, o.HoldSeconds)
	var repeated bool
	result, err := s.record(ctx, id, o, func(tx *cache.Tx, p *payment) error { return s.withdraw(tx, id, p) },
		cache.WithRequestID(id), cache.Fingerprint([]byte(input)), cache.Repeated(&repeated))
	switch {
	case err == nil && repeated: // the function's result, if it ran at all, was discarded
		result, err = s.payment(ctx, id)
	case errors.Is(err, cache.ErrBounds): // the request ID keeps this result, so no delayed attempt can still book the payment
		result, err = s.record(ctx, id, o, func(_ *cache.Tx, p *payment) error {
			p.Status = rejected
			return nil
		})
	}
	if otherOrder := err == nil && result.order != o; otherOrder || errors.Is(err, cache.ErrRequestReused) {
		err = fmt.Errorf("payment %s: %w", id, errIDTaken)
	}
	return result, err
}

// record stores a new payment, together with what decide writes. The cache forgets request IDs after some time, so the
// transaction first looks for the payment's record, and returns that if it exists.
func (s *store) record(ctx context.Context, id cache.RequestID, o order, decide func(*cache.Tx, *payment) error, opts ...cache.TxOption) (payment, error) {
	var result payment
	_, err := s.cache.Update(ctx, func(tx *cache.Tx) error {
		earlier, err := s.payments.In(tx).Get(ctx, paymentKey(id))
		if !errors.Is(err, cache.ErrNotFound) {
			result = earlier.Value
			return err
		}
		result = payment{order: o, Date: time.Now().UTC()}
		if err := decide(tx, &result); err != nil {
			return err
		}
		_, err = s.payments.In(tx).Put(ctx, paymentKey(id), result)
		return err
	}, opts...)
	return result, err
}

// withdraw takes the amount from its account, and books or holds it. Add does not read the balance, so the payments of a busy
// account do not conflict. If the balance is too low, the commit fails with ErrBounds.
func (s *store) withdraw(tx *cache.Tx, id cache.RequestID, p *payment) error {
	for _, account := range []string{p.From, p.To} {
		if _, err := s.accounts.In(tx).Get(tx.Context(), accountKey(account)); err != nil {
			return err
		}
	}
	if err := tx.Add(balanceKey(p.From), -p.Amount, cache.Min(0)); err != nil {
		return err
	}
	if p.HoldSeconds == 0 {
		return s.book(tx, id, p)
	}
	p.Status = held
	_, err := s.holds.In(tx).Put(tx.Context(), holdKey(id), task{Payment: id, Due: p.holdEnds()})
	return err
}

// book credits the amount, and announces that in the same commit.
func (s *store) book(tx *cache.Tx, id cache.RequestID, p *payment) error {
	p.Status = booked
	if s.announces {
		if _, err := s.outbox.In(tx).Put(tx.Context(), messageKey(id), task{Payment: id, Due: time.Now()}); err != nil {
			return err
		}
	}
	return tx.Add(balanceKey(p.To), p.Amount)
}

// capture books a held payment. It returns a booked one unchanged.
func (s *store) capture(ctx context.Context, id cache.RequestID) (payment, error) {
	result, err := s.endHold(ctx, id, func(tx *cache.Tx, p *payment) error {
		if time.Now().After(p.holdEnds()) {
			return errNotHeld
		}
		return s.book(tx, id, p)
	})
	if err == nil && result.Status != booked {
		err = errNotHeld
	}
	return result, err
}

// release returns the amount of an expired hold, unless it has been captured.
func (s *store) release(ctx context.Context, hold cache.Entry[task]) error {
	_, err := s.endHold(ctx, hold.Value.Payment, func(tx *cache.Tx, p *payment) error {
		p.Status = released
		return tx.Add(balanceKey(p.From), p.Amount)
	})
	return err
}

// endHold calls decide if a payment is held, and stores it. So only one of a capture and a release takes effect, and only once.
func (s *store) endHold(ctx context.Context, id cache.RequestID, decide func(*cache.Tx, *payment) error) (payment, error) {
	var result payment
	_, err := s.cache.Update(ctx, func(tx *cache.Tx) error {
		entry, err := s.payments.In(tx).Get(ctx, paymentKey(id))
		if result = entry.Value; err != nil || result.Status != held {
			return err
		}
		if err := decide(tx, &result); err != nil {
			return err
		}
		if _, err := s.holds.In(tx).Delete(ctx, holdKey(id)); err != nil {
			return err
		}
		_, err = s.payments.In(tx).Put(ctx, entry.Key, result)
		return err
	})
	return result, err
}
