package loadgen

import (
	"context"
	"errors"
	"fmt"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/accounts"
)

const (
	// openingBalance is what each account has at first.
	openingBalance = 1000
	// maxAmount is the most that one transfer moves.
	maxAmount = 100
)

var errWrongSum = errors.New("the sum of the accounts has changed")

// checkSum adds up all accounts, and fails if the sum has changed.
func checkSum(ctx context.Context, store cache.Store, number int) error {
	sum, err := accounts.Sum(ctx, store)
	if err == nil && !sum.Complete(number, openingBalance) {
		err = fmt.Errorf("%w: %d accounts have %d together", errWrongSum, sum.Accounts, sum.Balance)
	}
	return err
}

// audit is what became of the money of one repeat.
type audit struct {
	Books accounts.Books `json:"books"`
	// Confirmed transfers were answered as applied, Unknown ones may have been.
	Confirmed int64 `json:"confirmed"`
	Unknown   int64 `json:"unknown"`
	AddsUp    bool  `json:"adds_up"`
}

// checkTransfers checks that the sum is unchanged, that each confirmed transfer was applied
// once, and that none was applied that is known to have failed.
func checkTransfers(b accounts.Books, number int, confirmed, unknown int64) *audit {
	right := b.Complete(number, openingBalance) && b.Sent >= confirmed && b.Sent <= confirmed+unknown
	return &audit{Books: b, Confirmed: confirmed, Unknown: unknown, AddsUp: right}
}
