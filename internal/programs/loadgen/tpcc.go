package loadgen

import (
	"context"
	"errors"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/loadgen/tpcc"
)

// tpccPreset has the weights of the specification.
func tpccPreset() preset {
	return preset{"tpcc", "tpcc-new-order=45,tpcc-payment=43,tpcc-order-status=4,tpcc-delivery=4,tpcc-stock-level=4", distUniform}
}

// tpccIn returns the workload's TPC-C database in a store, or nil if the mix needs none.
func (w *workload) tpccIn(store cache.Store) *tpcc.Database {
	if !w.Mix.has(opNewOrder, opOrderPayment, opOrderStatus, opDelivery, opStockLevel) {
		return nil
	}
	return &tpcc.Database{Store: store, Warehouses: w.Warehouses, Items: w.Keys, PlainIDs: w.PlainIDs}
}

// preloadTPCC writes a node's share of each warehouse.
func (t *target) preloadTPCC(ctx context.Context, s *task) error {
	for part := range 1 + t.tpcc.Warehouses {
		rows := t.tpcc.Rows(part)
		if err := t.load(ctx, dataSet{len(rows), func(i int) cache.Op { return rows[i] }}, s); err != nil {
			return err
		}
	}
	return nil
}

func (c *client) callTPCC(ctx context.Context, o string) (err error) {
	switch o {
	case opNewOrder:
		if err = c.terminal.NewOrder(ctx); errors.Is(err, tpcc.ErrUnknownItem) {
			err = nil // the specification counts these rollbacks as completed
		}
	case opOrderPayment:
		err = c.terminal.Payment(ctx)
	case opOrderStatus:
		err = c.terminal.OrderStatus(ctx)
	case opDelivery:
		err = c.terminal.Delivery(ctx)
	case opStockLevel:
		_, err = c.terminal.StockLevel(ctx)
	}
	return err
}
