package loadgen

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/distributedcache/cache"
)

const (
	paymentPrefix = "pay/"
	// customerFunds is each customer's opening balance, enough that no payment is declined.
	customerFunds = 1_000_000_000_000
	// fee is what the second hot account receives from each payment.
	fee = 1
	// feeCandidates is how many names are tried for the fee account.
	feeCandidates = 1000
)

func balanceOf(kind string, i int) cache.Key {
	return cache.K(numbered(paymentPrefix+kind+"/", i, 7), "balance")
}

func customerOf(i int) cache.Key { return balanceOf("customer", i) }

func shopOf(i int) cache.Key { return balanceOf("shop", i) }

// feeAccount returns the second hot account. If the cluster has several replica sets, it is on a different one than the hot
// shop, and therefore in a different raft group.
func feeAccount(store cache.Store) cache.Key {
	c, ok := store.(*cache.Cache)
	if !ok {
		return balanceOf("fee", 0)
	}
	replicas := func(key cache.Key) []string { return slices.Sorted(slices.Values(c.Nodes(key))) }
	shop := replicas(shopOf(0))
	for i := range feeCandidates {
		if key := balanceOf("fee", i); !slices.Equal(replicas(key), shop) {
			return key
		}
	}
	return balanceOf("fee", 0)
}

// preparePayment debits a customer and credits a shop, as a ledger does: with atomic adds and a lower bound on the balance.
func (c *client) preparePayment(o string) {
	amount, shop, charged := 1+c.random.Int64N(maxAmount), 0, int64(0)
	c.opSet = c.opSet[:0]
	switch o {
	case opPay:
		shop = c.accounts(c.random)
	case opPayHot2:
		charged = fee
		c.opSet = append(c.opSet, cache.AddOp(c.fees, fee))
	}
	c.opSet = append(c.opSet,
		cache.AddOp(customerOf(c.accounts(c.random)), -amount-charged, cache.Min(0)),
		cache.AddOp(shopOf(shop), amount))
}

// checkPayments verifies in one snapshot that payments have neither created nor destroyed money.
func checkPayments(ctx context.Context, store cache.Store, customers int) error {
	return store.View(ctx, func(tx *cache.Tx) error {
		var total int64
		for item, err := range tx.RangeScan(cache.PrimaryPrefix(paymentPrefix)) {
			if err != nil {
				return err
			}
			balance, err := strconv.ParseInt(string(item.Value), 10, 64)
			if err != nil {
				return fmt.Errorf("balance of %v: %w", item.Key, err)
			}
			total += balance
		}
		if want := int64(customers) * customerFunds; total != want {
			return fmt.Errorf("%w: the payment accounts hold %d, want %d", errWrongSum, total, want)
		}
		return nil
	})
}
