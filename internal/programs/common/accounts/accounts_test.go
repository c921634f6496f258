package accounts_test

import (
	"errors"
	"math"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/accounts"
)

// TestWrongTransfers: none of them moves or makes money.
func TestWrongTransfers(t *testing.T) {
	c, err := cache.Open(cache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	opening := []int64{100, 100, math.MaxInt64}
	for i, balance := range opening {
		if _, err := accounts.In(c).Put(t.Context(), accounts.Key(i), accounts.Account{Balance: balance}); err != nil {
			t.Fatal(err)
		}
	}
	for _, wrong := range []struct {
		to     int
		amount int64
		want   error
	}{{0, 30, cache.ErrInvalid}, {1, -500, cache.ErrInvalid}, {9, 30, cache.ErrNotFound}, {2, 30, nil}, {1, 101, nil}} {
		if err := accounts.Transfer(t.Context(), c, accounts.Key(0), accounts.Key(wrong.to), wrong.amount); !errors.Is(err, wrong.want) {
			t.Errorf("%+v: %v", wrong, err)
		}
	}
	for i, balance := range opening {
		if got, err := accounts.In(c).Get(t.Context(), accounts.Key(i)); err != nil || got.Value.Balance != balance {
			t.Errorf("account %d: %+v, %v", i, got.Value, err)
		}
	}
}
