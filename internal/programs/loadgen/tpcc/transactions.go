package tpcc

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/distributedcache/cache"
)

// ErrUnknownItem rolls back one in a hundred new orders, as specified.
var ErrUnknownItem = errors.New("the item number is not valid")

const maxCustomerData = 500

// Terminal makes the transactions of one client, one at a time. Each draws its input before its function runs.
type Terminal struct {
	db     *Database
	random random
	home   warehouse
}

// Terminal returns the client with a number. The numbers take turns among the warehouses.
func (db *Database) Terminal(number int, r *rand.Rand) *Terminal {
	return &Terminal{db: db, random: random{r}, home: warehouse(1 + number%db.Warehouses)}
}

// commit runs fn as an Update with a request ID.
func (t *Terminal) commit(ctx context.Context, id cache.RequestID, fn func(*cache.Tx) error) error {
	if !t.db.PlainIDs {
		id = id.For(t.home.primary())
	}
	_, err := t.db.Store.Update(ctx, fn, cache.WithRequestID(id))
	return err
}

// someWarehouse returns the home warehouse, or with some probability another.
func (t *Terminal) someWarehouse(percentRemote int) warehouse {
	if t.db.Warehouses == 1 || !t.random.percent(percentRemote) {
		return t.home
	}
	return warehouse(1 + (int(t.home)+t.random.IntN(t.db.Warehouses-1))%t.db.Warehouses)
}

func (t *Terminal) someDistrict() int { return t.random.between(1, districts) }

// NewOrder enters an order of 5 to 15 items (clause 2.4).
func (t *Terminal) NewOrder(ctx context.Context) error {
	district, lines := t.someDistrict(), make([]orderLine, t.random.between(5, 15))
	o := order{Customer: t.random.skewed(1023, 1, t.db.customers()), Lines: len(lines), Entered: time.Now(), AllLocal: true}
	for i := range lines {
		lines[i] = orderLine{Item: t.random.skewed(8191, 1, t.db.Items), Supplier: int(t.someWarehouse(1)), Quantity: t.random.between(1, 10)}
		o.AllLocal = o.AllLocal && lines[i].Supplier == int(t.home)
	}
	if t.random.percent(1) {
		lines[len(lines)-1].Item = t.db.Items + 1
	}
	if err := t.price(ctx, lines); err != nil {
		return err
	}
	return t.commit(ctx, cache.NewRequestID(), func(tx *cache.Tx) error {
		// A terminal would show a total with the two taxes and the discount.
		rates := []cache.Key{t.home.key(warehouseTable), t.home.key(districtTable, district), t.home.key(customerTable, district, o.Customer)}
		if _, err := tx.MultiGet(rates); err != nil {
			return err
		}
		next, err := update(tx, t.home.key(nextOrderTable, district), func(n *int) { *n++ })
		if err != nil {
			return err
		}
		number := next - 1
		return errors.Join(
			tx.Put(t.home.key(orderTable, district, number), encode(o)),
			tx.Put(t.home.key(newOrderTable, district, number), encode(number)),
			tx.Put(t.home.key(orderByCustomer, district, o.Customer, number), encode(number)),
			t.addLines(tx, district, number, lines))
	})
}

// price sets the amounts of the lines with known items. Items never change, so they are read outside the transaction.
func (t *Terminal) price(ctx context.Context, lines []orderLine) error {
	keys := make([]cache.Key, len(lines))
	for i, line := range lines {
		keys[i] = itemKey(line.Item)
	}
	items, err := cache.NewTable(t.db.Store, cache.JSON[item]()).MultiGet(ctx, keys)
	for i, it := range items {
		lines[i].Amount = it.Value.Price * int64(lines[i].Quantity)
	}
	return err
}

// addLines writes the lines of an order, and takes their items from the stock.
func (t *Terminal) addLines(tx *cache.Tx, district, number int, lines []orderLine) error {
	keys := make([]cache.Key, len(lines))
	for i, line := range lines {
		keys[i] = warehouse(line.Supplier).key(stockTable, line.Item)
	}
	stocks, err := tx.MultiGet(keys)
	if err != nil {
		return err
	}
	for i, line := range lines {
		if line.Amount == 0 {
			return ErrUnknownItem
		}
		if earlier := slices.Contains(keys[:i], keys[i]); earlier {
			if stocks[i], err = tx.Get(keys[i]); err != nil {
				return err
			}
		}
		s, err := decode[stock](stocks[i])
		if err != nil {
			return err
		}
		s.take(line.Quantity, line.Supplier != int(t.home))
		line.Info = s.Info[(district-1)*infoBytes:][:infoBytes]
		if err := errors.Join(tx.Put(keys[i], encode(s)), tx.Put(t.home.key(orderLineTable, district, number, i+1), encode(line))); err != nil {
			return err
		}
	}
	return nil
}

func (s *stock) take(quantity int, remote bool) {
	if s.Quantity -= quantity; s.Quantity < 10 {
		s.Quantity += 91
	}
	s.Sold += quantity
	s.Orders++
	if remote {
		s.RemoteOrders++
	}
}

// customerChoice selects a customer by last name, or by number if it has no name.
type customerChoice struct {
	home             warehouse
	district, number int
	name             string
}

func (t *Terminal) someCustomer(home warehouse, district int) customerChoice {
	if t.random.percent(60) {
		return customerChoice{home: home, district: district, name: lastName(t.random.skewed(255, 0, t.db.lastNames()-1))}
	}
	return customerChoice{home: home, district: district, number: t.random.skewed(1023, 1, t.db.customers())}
}

// find returns the customer's number. Of several with the same last name, it takes the middle one.
func (c customerChoice) find(tx *cache.Tx) (int, error) {
	if c.name == "" {
		return c.number, nil
	}
	numbers, err := scan[int](tx, c.home.rows(customerByName, c.district, c.name))
	if err != nil {
		return 0, err
	}
	if len(numbers) == 0 {
		return 0, fmt.Errorf("%w: no customer is called %s", ErrInconsistent, c.name)
	}
	return numbers[(len(numbers)-1)/2], nil
}

// Payment records a customer's payment (clause 2.5).
func (t *Terminal) Payment(ctx context.Context) error {
	district, amount, id := t.someDistrict(), int64(t.random.between(100, 500_000)), cache.NewRequestID()
	payer := t.someCustomer(t.someWarehouse(15), district)
	if payer.home != t.home {
		payer.district = t.someDistrict()
	}
	return t.commit(ctx, id, func(tx *cache.Tx) error {
		totals := []cache.Key{t.home.key(warehouseTotalTable), t.home.key(districtTotalTable, district)}
		rows, err := tx.MultiGet(append([]cache.Key{t.home.key(warehouseTable), t.home.key(districtTable, district)}, totals...))
		if err != nil {
			return err
		}
		h := history{CustomerWarehouse: int(payer.home), CustomerDistrict: payer.district, Date: time.Now(), Amount: amount}
		for i, key := range totals {
			s, siteErr := decode[site](rows[i])
			total, totalErr := decode[int64](rows[len(totals)+i])
			if err := errors.Join(siteErr, totalErr, tx.Put(key, encode(total+amount))); err != nil {
				return err
			}
			h.Data += s.Name + "    "
		}
		if h.Customer, err = payer.find(tx); err != nil {
			return err
		}
		note := fmt.Sprintln(h.Customer, payer.district, payer.home, district, t.home, amount)
		if _, err := update(tx, payer.home.key(customerTable, payer.district, h.Customer), func(c *customer) { c.pay(amount, note) }); err != nil {
			return err
		}
		return tx.Put(t.home.key(historyTable, district, id.String()), encode(h))
	})
}

func (c *customer) pay(amount int64, note string) {
	c.Balance -= amount
	c.Paid += amount
	c.Payments++
	if c.BadCredit {
		c.Data = note + c.Data[:min(len(c.Data), maxCustomerData-len(note))]
	}
}

// OrderStatus reads a customer's last order (clause 2.6).
func (t *Terminal) OrderStatus(ctx context.Context) error {
	buyer := t.someCustomer(t.home, t.someDistrict())
	return t.db.Store.View(ctx, func(tx *cache.Tx) error {
		number, err := buyer.find(tx)
		if err != nil {
			return err
		}
		if _, err := get[customer](tx, t.home.key(customerTable, buyer.district, number)); err != nil {
			return err
		}
		last, err := scan[int](tx, t.home.rows(orderByCustomer, buyer.district, number), cache.Reverse(), cache.Limit(1))
		if err != nil || len(last) == 0 {
			return err
		}
		_, _, err = t.readOrder(tx, buyer.district, last[0])
		return err
	})
}

func (t *Terminal) readOrder(tx *cache.Tx, district, number int) (order, []orderLine, error) {
	o, err := get[order](tx, t.home.key(orderTable, district, number))
	if err != nil {
		return o, nil, err
	}
	lines, err := scan[orderLine](tx, t.home.rows(orderLineTable, district, number))
	if err == nil && len(lines) != o.Lines {
		err = fmt.Errorf("%w: an order has %d of %d lines", ErrInconsistent, len(lines), o.Lines)
	}
	return o, lines, err
}

// Delivery delivers the oldest new order of each district, in one transaction (clause 2.7).
func (t *Terminal) Delivery(ctx context.Context) error {
	carrier := t.random.between(1, 10)
	return t.commit(ctx, cache.NewRequestID(), func(tx *cache.Tx) error {
		for district := 1; district <= districts; district++ {
			if err := t.deliverOldest(tx, district, carrier); err != nil {
				return err
			}
		}
		return nil
	})
}

func (t *Terminal) deliverOldest(tx *cache.Tx, district, carrier int) error {
	oldest, err := scan[int](tx, t.home.rows(newOrderTable, district), cache.Limit(1))
	if err != nil || len(oldest) == 0 {
		return err
	}
	number := oldest[0]
	o, lines, err := t.readOrder(tx, district, number)
	if err != nil {
		return err
	}
	var total int64
	for i, line := range lines {
		line.Delivered = time.Now()
		total += line.Amount
		if err := tx.Put(t.home.key(orderLineTable, district, number, i+1), encode(line)); err != nil {
			return err
		}
	}
	o.Carrier = carrier
	_, err = update(tx, t.home.key(customerTable, district, o.Customer), func(c *customer) {
		c.Balance += total
		c.Deliveries++
	})
	return errors.Join(err, tx.Put(t.home.key(orderTable, district, number), encode(o)), tx.Delete(t.home.key(newOrderTable, district, number)))
}

// StockLevel counts the items of a district's last 20 orders that are low on stock (clause 2.8).
func (t *Terminal) StockLevel(ctx context.Context) (low int, _ error) {
	district, threshold := t.someDistrict(), t.random.between(10, 20)
	err := t.db.Store.View(ctx, func(tx *cache.Tx) error {
		next, err := get[int](tx, t.home.key(nextOrderTable, district))
		if err != nil {
			return err
		}
		recent := cache.Range{Start: t.home.key(orderLineTable, district, next-20), End: t.home.key(orderLineTable, district, next)}
		lines, err := scan[orderLine](tx, recent)
		if err != nil {
			return err
		}
		var keys []cache.Key
		for _, line := range lines {
			keys = append(keys, t.home.key(stockTable, line.Item))
		}
		slices.SortFunc(keys, cache.Key.Compare)
		stocks, err := tx.MultiGet(slices.Compact(keys))
		low = 0
		for _, row := range stocks {
			s, err := decode[stock](row)
			if err != nil {
				return err
			}
			if s.Quantity < threshold {
				low++
			}
		}
		return err
	})
	return low, err
}
