package loadgen

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// The names of what clients can do.
const (
	opGet             = "get"              // read one key
	opStaleGet        = "stale-get"        // read one key from the node's own copy
	opPut             = "put"              // write one key
	opCAS             = "cas"              // read a key, and write it if it still has that version
	opMultiGet        = "multiget"         // read batchSize keys of as many primaries
	opMultiGetPrimary = "multiget-primary" // the same inside one primary
	opMultiPut        = "multiput"         // write batchSize keys of as many primaries, all or none
	opMultiPutPrimary = "multiput-primary" // the same inside one primary
	opScan            = "scan"             // read scanSize keys in order, across primaries
	opScanPrimary     = "scan-primary"     // the same inside one primary
	opScanRows        = "scan-rows"        // the keys of scan-primary, in a range that is open to later primaries
	opTransfer        = "transfer"         // read two accounts on different shards and write both
	opSum             = "sum"              // add up all accounts as they are at one moment

	opInsert          = "insert"           // write a new key
	opGetLatest       = "get-latest"       // read a recently inserted key
	opScanShort       = "scan-short"       // read 1 to scanSize keys in order, across primaries
	opGetPut          = "get-put"          // read a key, then overwrite it unconditionally
	opPay             = "pay"              // atomically debit a customer and credit one of many shops
	opPayHot          = "pay-hot"          // the same, always to one shop
	opPayHot2         = "pay-hot2"         // the same, plus a fee to one other account
	opUpdateOne       = "update-one"       // increment one shared key with Update
	opUpdatePipelined = "update-pipelined" // the same with the option Pipelined
	opQueue           = "queue"            // enqueue a job, then claim and delete one of the oldest
	opSessionCreate   = "session-create"   // write a new key with a TTL
	opSessionGet      = "session-get"      // read a recent session, which may have expired
	opSessionRefresh  = "session-refresh"  // rewrite a recent session with a new TTL

	opNewOrder     = "tpcc-new-order"
	opOrderPayment = "tpcc-payment"
	opOrderStatus  = "tpcc-order-status"
	opDelivery     = "tpcc-delivery"
	opStockLevel   = "tpcc-stock-level"
)

const (
	batchSize = 50
	scanSize  = 100
)

// operations returns all names, in the order of reports.
func operations() []string {
	return []string{
		opGet, opStaleGet, opPut, opCAS, opMultiGet, opMultiGetPrimary, opMultiPut, opMultiPutPrimary, opScan, opScanPrimary, opScanRows,
		opTransfer, opSum,
		opInsert, opGetLatest, opScanShort, opGetPut, opPay, opPayHot, opPayHot2, opUpdateOne, opQueue, opSessionCreate, opSessionGet, opSessionRefresh,
		opUpdatePipelined, opNewOrder, opOrderPayment, opOrderStatus, opDelivery, opStockLevel,
	}
}

// isWrite reports whether an operation writes.
func isWrite(operation string) bool {
	return !slices.Contains([]string{
		opGet, opStaleGet, opMultiGet, opMultiGetPrimary, opScan, opScanPrimary, opScanRows, opSum, opGetLatest, opScanShort, opSessionGet,
		opOrderStatus, opStockLevel,
	}, operation)
}

// mix says how often each operation is done: weights, which need not add up to any particular sum.
type mix []weighted

type weighted struct {
	Operation string
	Weight    float64
}

// Set implements flag.Value. It reads "get=80,put=20"; a name without a number weighs 1.
func (m *mix) Set(text string) error {
	var set mix
	for part := range strings.SplitSeq(text, ",") {
		name, number, given := strings.Cut(strings.TrimSpace(part), "=")
		if !slices.Contains(operations(), name) {
			return fmt.Errorf("unknown operation %q; choose from %s", name, strings.Join(operations(), ", "))
		}
		weight := 1.0
		if given {
			var err error
			if weight, err = strconv.ParseFloat(number, 64); err != nil || !(weight >= 0) || math.IsInf(weight, 0) {
				return fmt.Errorf("%s has weight %q; want a non-negative number", name, number)
			}
		}
		set = append(set, weighted{name, weight})
	}
	if set.sum() == 0 {
		return errors.New("the weights add up to 0")
	}
	*m = set
	return nil
}

// String implements flag.Value.
func (m *mix) String() string {
	var parts []string
	for _, w := range *m {
		parts = append(parts, fmt.Sprintf("%s=%g", w.Operation, w.Weight))
	}
	return strings.Join(parts, ",")
}

func (m *mix) sum() (sum float64) {
	for _, w := range *m {
		sum += w.Weight
	}
	return sum
}

// has reports whether any of the operations is done.
func (m *mix) has(some ...string) bool {
	return slices.ContainsFunc(*m, func(w weighted) bool { return w.Weight > 0 && slices.Contains(some, w.Operation) })
}

// writes reports whether any operation writes.
func (m *mix) writes() bool {
	return slices.ContainsFunc(*m, func(w weighted) bool { return w.Weight > 0 && isWrite(w.Operation) })
}

// pick returns the operation for x, which is uniform in [0, 1).
func (m *mix) pick(x float64) (last string) {
	x *= m.sum()
	for _, w := range *m {
		if w.Weight == 0 {
			continue
		}
		last = w.Operation
		if x -= w.Weight; x < 0 {
			break
		}
	}
	return last // also if rounding left a rest
}
