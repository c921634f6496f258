// Package tpcc is a workload derived from the TPC-C specification, revision 5.11, on the cache's public API. It has the five
// transactions and consistency conditions 1 to 4. It has no terminals, think times or deferred deliveries, and its tables can be
// smaller than specified, so its figures are not tpmC and cannot be compared with published results.
//
// Each warehouse is one primary, and the secondaries of its rows are tuples. Counters and totals have separate rows, so that their
// updates do not conflict with reads of the constant columns. Money is in cents, and rates are in hundredths of a percent.
package tpcc

import (
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/distributedcache/cache"
)

const districts = 10

// Database is the size of the tables, and the store that holds them.
type Database struct {
	Store      cache.Store
	Warehouses int
	// Items is 100,000 in the specification. The other tables of a warehouse scale with it.
	Items int
	// PlainIDs leaves out [cache.RequestID.For], so that request IDs are stored on random shards.
	PlainIDs bool
}

// customers returns the number of customers in a district, and of its initial orders.
func (db *Database) customers() int { return max(db.Items*3/100, 3) }

// lastNames returns the number of different last names in a district.
func (db *Database) lastNames() int { return min(db.customers()/3, 1000) }

// site has the constant columns of a warehouse or district.
type site struct {
	Name, Address string
	Tax           int
}

type customer struct {
	First, Last, Address string
	BadCredit            bool
	Discount             int
	Balance, Paid        int64
	Payments, Deliveries int
	Data                 string
}

type history struct {
	CustomerWarehouse, CustomerDistrict, Customer int
	Date                                          time.Time
	Amount                                        int64
	Data                                          string
}

type order struct {
	Customer, Lines int
	Entered         time.Time
	Carrier         int // 0 before the delivery
	AllLocal        bool
}

type orderLine struct {
	Item, Supplier, Quantity int
	Amount                   int64
	Delivered                time.Time `json:",omitzero"`
	Info                     string
}

type item struct {
	Name, Data string
	Price      int64
}

type stock struct {
	Quantity, Sold, Orders, RemoteOrders int
	Info                                 string // infoBytes for each district
	Data                                 string
}

const infoBytes = 24

// The tables of a warehouse, with the rest of their keys and the type of their rows.
const (
	warehouseTable      = "warehouse"       // site
	warehouseTotalTable = "warehouse total" // int64
	districtTable       = "district"        // district: site
	districtTotalTable  = "district total"  // district: int64
	nextOrderTable      = "next order"      // district: int
	customerTable       = "customer"        // district, customer: customer
	customerByName      = "by name"         // district, last name, first name, customer: the customer's number
	historyTable        = "history"         // district, unique text: history
	orderTable          = "order"           // district, order: order
	orderByCustomer     = "by customer"     // district, customer, order: the order's number
	newOrderTable       = "new order"       // district, order: the order's number
	orderLineTable      = "line"            // district, order, line: orderLine
	stockTable          = "stock"           // item: stock
)

// warehouse is the number of a warehouse, from 1.
type warehouse int

func (w warehouse) primary() string { return "tpcc/warehouse/" + strconv.Itoa(int(w)) }

func (w warehouse) key(parts ...any) cache.Key { return cache.K(w.primary(), cache.Tuple(parts...)) }

// rows returns the range of the keys that begin with parts.
func (w warehouse) rows(parts ...any) cache.Range {
	return cache.Primary(w.primary()).Prefix(cache.Tuple(parts...))
}

func itemKey(number int) cache.Key { return cache.K("tpcc/item", cache.Tuple(number)) }

func encode(row any) []byte {
	data, _ := json.Marshal(row) // no row has a type that can fail
	return data
}

func decode[T any](item cache.Item) (row T, _ error) {
	if err := json.Unmarshal(item.Value, &row); err != nil {
		return row, fmt.Errorf("row %v: %w", item.Key, err)
	}
	return row, nil
}

func get[T any](tx *cache.Tx, key cache.Key) (row T, _ error) {
	item, err := tx.Get(key)
	if err != nil {
		return row, err
	}
	return decode[T](item)
}

// update changes a row, and returns it as it is afterwards.
func update[T any](tx *cache.Tx, key cache.Key, change func(*T)) (T, error) {
	row, err := get[T](tx, key)
	if err != nil {
		return row, err
	}
	change(&row)
	return row, tx.Put(key, encode(row))
}

func scan[T any](tx *cache.Tx, r cache.Range, opts ...cache.ReadOption) (rows []T, _ error) {
	for item, err := range tx.RangeScan(r, opts...) {
		if err != nil {
			return nil, err
		}
		row, err := decode[T](item)
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	return rows, nil
}
