package tpcc

import (
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/distributedcache/cache"
)

// random draws the values that the specification describes.
type random struct{ *rand.Rand }

// between returns a uniform number from low to high, inclusive.
func (r random) between(low, high int) int { return low + r.IntN(high-low+1) }

func (r random) percent(p int) bool { return r.IntN(100) < p }

// skewed is NURand of clause 2.1.6, with a constant C of 0.
func (r random) skewed(a, low, high int) int {
	return (r.between(0, a)|r.between(low, high))%(high-low+1) + low
}

func (r random) text(shortest, longest int) string {
	letters := make([]byte, r.between(shortest, longest))
	for i := range letters {
		letters[i] = byte('a' + r.IntN(26))
	}
	return string(letters)
}

// lastName returns the name with a number from 0 to 999 (clause 4.3.2.3).
func lastName(n int) string {
	syllables := [...]string{"BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING"}
	return syllables[n/100] + syllables[n/10%10] + syllables[n%10]
}

// initialPayment is what each customer has paid at the start.
const initialPayment = 1000

// population collects initial rows (clause 4.3.3).
type population struct {
	*Database
	random
	home warehouse
	ops  []cache.Op
}

// Rows returns one part of the initial data: the items for 0, and a warehouse for 1 to Warehouses. Every call gives the same rows.
func (db *Database) Rows(part int) []cache.Op {
	p := &population{Database: db, random: random{rand.New(rand.NewPCG(0, uint64(part)))}, home: warehouse(part)}
	if part == 0 {
		for i := 1; i <= db.Items; i++ {
			p.put(itemKey(i), item{Name: p.text(14, 24), Data: p.text(26, 50), Price: int64(p.between(100, 10_000))})
		}
		return p.ops
	}
	districtTotal := db.customers() * initialPayment
	p.put(p.home.key(warehouseTable), p.site())
	p.put(p.home.key(warehouseTotalTable), districts*districtTotal)
	for i := 1; i <= db.Items; i++ {
		const allInfo = districts * infoBytes
		p.put(p.home.key(stockTable, i), stock{Quantity: p.between(10, 100), Info: p.text(allInfo, allInfo), Data: p.text(26, 50)})
	}
	for d := 1; d <= districts; d++ {
		p.put(p.home.key(districtTable, d), p.site())
		p.put(p.home.key(districtTotalTable, d), districtTotal)
		p.put(p.home.key(nextOrderTable, d), db.customers()+1)
		for i, buyer := range p.Perm(db.customers()) {
			p.addCustomer(d, i+1)
			p.addOrder(d, i+1, buyer+1)
		}
	}
	return p.ops
}

func (p *population) put(key cache.Key, row any) {
	p.ops = append(p.ops, cache.PutOp(key, encode(row)))
}

func (p *population) site() site {
	return site{Name: p.text(6, 10), Address: p.text(41, 71), Tax: p.between(0, 2000)}
}

func populationDate() time.Time { return time.Date(2020, time.January, 1, 0, 0, 0, 0, time.UTC) }

func (p *population) addCustomer(district, number int) {
	name := number - 1
	if name >= p.lastNames() {
		name = p.skewed(255, 0, p.lastNames()-1)
	}
	c := customer{
		First: p.text(8, 16), Last: lastName(name), Address: p.text(57, 87), BadCredit: p.percent(10), Discount: p.between(0, 5000),
		Balance: -initialPayment, Paid: initialPayment, Payments: 1, Data: p.text(300, maxCustomerData),
	}
	p.put(p.home.key(customerTable, district, number), c)
	p.put(p.home.key(customerByName, district, c.Last, c.First, number), number)
	p.put(p.home.key(historyTable, district, strconv.Itoa(number)), history{
		CustomerWarehouse: int(p.home), CustomerDistrict: district, Customer: number,
		Date: populationDate(), Amount: initialPayment, Data: p.text(12, 24),
	})
}

func (p *population) addOrder(district, number, buyer int) {
	o := order{Customer: buyer, Lines: p.between(5, 15), Entered: populationDate(), AllLocal: true}
	delivered := number <= p.customers()*7/10
	if delivered {
		o.Carrier = p.between(1, 10)
	} else {
		p.put(p.home.key(newOrderTable, district, number), number)
	}
	p.put(p.home.key(orderTable, district, number), o)
	p.put(p.home.key(orderByCustomer, district, buyer, number), number)
	for i := 1; i <= o.Lines; i++ {
		line := orderLine{Item: p.between(1, p.Items), Supplier: int(p.home), Quantity: 5, Info: p.text(infoBytes, infoBytes)}
		if delivered {
			line.Delivered = o.Entered
		} else {
			line.Amount = int64(p.between(1, 999_999))
		}
		p.put(p.home.key(orderLineTable, district, number, i), line)
	}
}
