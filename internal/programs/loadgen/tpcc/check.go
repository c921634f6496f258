package tpcc

import (
	"context"
	"errors"
	"fmt"

	"github.com/distributedcache/cache"
)

// ErrInconsistent reports data that no order of the transactions can produce.
var ErrInconsistent = errors.New("the TPC-C database is inconsistent")

// Totals counts the transactions that were committed since the initial data.
type Totals struct{ Orders, Payments int }

// Check verifies consistency conditions 1 to 4 (clause 3.3.2) in a pinned view.
func (db *Database) Check(ctx context.Context) (totals Totals, _ error) {
	err := db.Store.View(ctx, func(tx *cache.Tx) (err error) {
		totals, err = db.CheckIn(tx)
		return err
	}, cache.Pinned())
	return totals, err
}

// CheckIn is Check within the caller's view.
func (db *Database) CheckIn(tx *cache.Tx) (totals Totals, _ error) {
	for w := warehouse(1); int(w) <= db.Warehouses; w++ {
		if err := checkPayments(tx, w); err != nil {
			return totals, fmt.Errorf("warehouse %d: %w", w, err)
		}
		for district := 1; district <= districts; district++ {
			orders, err := checkOrders(tx, w, district)
			if err != nil {
				return totals, fmt.Errorf("warehouse %d, district %d: %w", w, district, err)
			}
			totals.Orders += orders - db.customers()
		}
		payments, _, err := countRows(tx, w.rows(historyTable))
		if err != nil {
			return totals, err
		}
		totals.Payments += payments - districts*db.customers()
	}
	return totals, nil
}

// checkPayments verifies condition 1.
func checkPayments(tx *cache.Tx, w warehouse) error {
	rest, err := get[int64](tx, w.key(warehouseTotalTable))
	if err != nil {
		return err
	}
	totals, err := scan[int64](tx, w.rows(districtTotalTable))
	for _, total := range totals {
		rest -= total
	}
	if err == nil && rest != 0 {
		return fmt.Errorf("%w: condition 1: the total differs from that of the districts by %d", ErrInconsistent, rest)
	}
	return err
}

// checkOrders verifies conditions 2 to 4, and returns the number of orders.
func checkOrders(tx *cache.Tx, w warehouse, district int) (int, error) {
	next, nextErr := get[int](tx, w.key(nextOrderTable, district))
	orders, ordersErr := scan[order](tx, w.rows(orderTable, district))
	_, lastOrder, lastErr := countRows(tx, w.rows(orderTable, district))
	open, openErr := scan[int](tx, w.rows(newOrderTable, district))
	lines, _, linesErr := countRows(tx, w.rows(orderLineTable, district))
	if err := errors.Join(nextErr, ordersErr, lastErr, openErr, linesErr); err != nil {
		return 0, err
	}
	wantLines := 0
	for _, o := range orders {
		wantLines += o.Lines
	}
	firstOpen, lastOpen := next, next-1 // the conditions allow a district without new orders
	if len(open) > 0 {
		firstOpen, lastOpen = open[0], open[len(open)-1]
	}
	switch {
	case lastOrder != w.key(orderTable, district, next-1) || lastOpen != next-1:
		return 0, fmt.Errorf("%w: condition 2: the next order is %d, after the order %v and the new order %d", ErrInconsistent, next, lastOrder, lastOpen)
	case lastOpen-firstOpen+1 != len(open):
		return 0, fmt.Errorf("%w: condition 3: there are %d new orders from %d to %d", ErrInconsistent, len(open), firstOpen, lastOpen)
	case lines != wantLines:
		return 0, fmt.Errorf("%w: condition 4: the orders have %d of %d lines", ErrInconsistent, lines, wantLines)
	}
	return len(orders), nil
}

func countRows(tx *cache.Tx, r cache.Range) (n int, last cache.Key, _ error) {
	for item, err := range tx.RangeScan(r, cache.KeysOnly()) {
		if err != nil {
			return 0, last, err
		}
		n, last = n+1, item.Key
	}
	return n, last, nil
}
