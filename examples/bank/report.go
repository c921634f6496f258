package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/distributedcache/cache"
)

const (
	// reportNodes is the default of --nodes with --report.
	reportNodes = 6
	// dailyLimit is the most that a customer may spend in one day.
	dailyLimit = 10_000
	// One in largeEvery payments is so large that a second one exceeds the daily limit.
	largeEvery  = 20
	largeAmount = dailyLimit/2 + 1
	// spentTTL keeps the counter of a day until that day is over.
	spentTTL = 48 * time.Hour
	// reportPageTime is how long a slow report spends on each page of accounts.
	reportPageTime = 300 * time.Millisecond
)

// stopKey is a switch: while it exists, all payments are declined.
func stopKey() cache.Key { return cache.K("switch/stop-payments", "") }

// guardedPayment is a payment with --report. It includes its day, so that a retry after midnight is identical.
type guardedPayment struct {
	ID       cache.RequestID
	Customer int
	Amount   int64
	Day      string
}

// payGuarded pays the merchant if payments are not stopped, both accounts exist, and the customer has the funds and stays
// within the daily limit.
func payGuarded(ctx context.Context, store cache.Store, p guardedPayment) (declined bool, err error) {
	customer := customerKey(p.Customer)
	_, err = store.MultiPut(ctx, []cache.Op{
		cache.CheckOp(stopKey(), 0),
		cache.AddOp(customer, -p.Amount, cache.IfPresent(), cache.Min(0)),
		cache.AddOp(cache.K(customer.Primary, "spent/"+p.Day), p.Amount, cache.Max(dailyLimit), cache.TTL(spentTTL)),
		cache.AddOp(merchantKey(), p.Amount, cache.IfPresent()),
	}, cache.WithRequestID(p.ID))
	if errors.Is(err, cache.ErrBounds) || errors.Is(err, cache.ErrVersionMismatch) {
		return true, nil
	}
	return false, err
}

// reportRequest asks for the sum of all accounts.
type reportRequest struct {
	Accounts int
	Duration time.Duration // over which the reads are spread
}

// report adds up all balances as of one moment, however long that takes. It blocks no payment.
func report(ctx context.Context, store cache.Store, q reportRequest) (a answer, err error) {
	pages := max(int(q.Duration/reportPageTime), 1)
	err = store.View(ctx, func(tx *cache.Tx) error {
		began := time.Now()
		for page := 1; page <= pages; page++ {
			pause(ctx, q.Duration/time.Duration(pages)*time.Duration(page)-time.Since(began))
			keys := cache.Range{Start: customerKey(q.Accounts * (page - 1) / pages), End: customerKey(q.Accounts * page / pages)}
			if page == pages { // the merchant follows the customers
				keys.End = cache.PrimaryPrefix(ledgerPrefix).End
			}
			if err := a.addPage(tx, keys); err != nil {
				return err
			}
		}
		return nil
	}, cache.Pinned())
	return a, err
}

// addPage adds the balances and daily counters in a range to a report.
func (a *answer) addPage(tx *cache.Tx, keys cache.Range) error {
	for item, err := range tx.RangeScan(keys) {
		if err != nil {
			return err
		}
		amount, err := strconv.ParseInt(string(item.Value), 10, 64)
		switch {
		case err != nil:
			return fmt.Errorf("%v: %w", item.Key, err)
		case item.Key == merchantKey():
			a.Merchant = amount
			a.Sum.Balance += amount
		case item.Key.Secondary == "balance":
			a.Sum.Accounts++
			a.Sum.Balance += amount
		default:
			a.MostSpent = max(a.MostSpent, amount)
		}
	}
	return nil
}

// limitedPayment makes one guarded payment, and retries it until its result is known.
func (b *bank) limitedPayment(ctx context.Context) {
	p := guardedPayment{ID: cache.NewRequestID(), Customer: rand.N(b.cfg.accounts), Amount: 1 + rand.Int64N(maxAmount)}
	p.Day = time.Now().UTC().Format(time.DateOnly)
	if rand.N(largeEvery) == 0 {
		p.Amount = largeAmount
	}
	b.settlePayment(ctx, request{PayGuarded: &p}, p.Amount)
}

// runReport runs a report that takes --for. For comparison, payments run without it for a sixth of that time before and after.
func (b *bank) runReport(ctx, _ context.Context) error {
	steady := func() error {
		pause(ctx, b.cfg.duration/6)
		return nil
	}
	return b.runPhases(ctx, []step{
		{"before the report", steady},
		{"during the report", func() error { return b.slowReport(ctx) }},
		{"after the report", steady},
	})
}

func (b *bank) slowReport(ctx context.Context) error {
	began := time.Now()
	a, err := b.askWithin(ctx, b.cfg.duration+settleTimeout, request{Report: &reportRequest{Accounts: b.cfg.accounts, Duration: b.cfg.duration}})
	if err != nil {
		return fmt.Errorf("report: %w", err)
	}
	b.summed(a.Sum, nil)
	b.say("report     total %d in %d accounts, of which the merchant had %d, read over %v", a.Sum.Balance, a.Sum.Accounts, a.Merchant, round(time.Since(began)))
	return nil
}

// checkLimit compares the final daily counters with the limit.
func (b *bank) checkLimit(final answer) error {
	b.say("limit      at most %d spent by a customer in a day, of %d allowed", final.MostSpent, dailyLimit)
	if final.MostSpent > dailyLimit {
		return fmt.Errorf("%w: a customer has exceeded the daily limit", errWrong)
	}
	return nil
}
