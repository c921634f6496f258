package loadgen

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/accounts"
	"github.com/distributedcache/cache/internal/programs/loadgen/tpcc"
)

// target is what all clients of a generator share: where they call and what they
// choose from.
type target struct {
	store    cache.Store
	work     *workload
	keys     func(r *rand.Rand) int // chooses a single key
	rows     func(r *rand.Rand) int // chooses a primary with rows
	accounts func(r *rand.Rand) int
	noise    []byte // where values come from

	fees             cache.Key      // the second hot account
	latest, sessions *recent        // nil unless the mix needs them
	tpcc             *tpcc.Database // likewise
	created          atomic.Int64   // counts the calls of newNumber
	part, parts      int            // which of how many generators this is
}

// errShort is what a read comes to that finds less than there is. It would look
// fast.
var errShort = errors.New("some of what is there was not found")

func newTarget(store cache.Store, w *workload) *target {
	t := &target{
		store: store, work: w, noise: make([]byte, w.ValueBytes+maxNoise),
		keys: newChooser(w, w.Keys), rows: newChooser(w, w.rowPrimaries()), accounts: newChooser(w, w.Accounts),
		parts: 1, tpcc: w.tpccIn(store),
	}
	if w.Mix.has(opPayHot2) {
		t.fees = feeAccount(store)
	}
	if w.Mix.has(opInsert, opGetLatest) {
		t.latest = newRecent(w.Keys)
	}
	if w.Mix.has(opSessionCreate, opSessionGet, opSessionRefresh) {
		t.sessions = newRecent(w.Keys)
	}
	_, _ = rand.NewChaCha8([32]byte{}).Read(t.noise) // returns no error
	return t
}

// client makes one call at a time: prepare chooses what the next will be, which
// is not part of its latency, and call makes it.
type client struct {
	*target
	random   *rand.Rand
	number   int
	terminal *tpcc.Terminal

	fresh      int // number of the key that an insert creates
	limit      int // of a scan
	key, other cache.Key
	value      []byte
	amount     int64
	keySet     []cache.Key
	opSet      []cache.Op
	span       cache.Range
}

// maxNoise is how many different values there are: one from each of its bytes on.
const maxNoise = 1 << 20

// maxStale is how old the answer of a stale-get may be.
const maxStale = time.Second

// newClient returns the client with a number of its own.
func newClient(t *target, number uint64) *client {
	c := &client{target: t, number: int(number), random: rand.New(rand.NewPCG(t.work.Seed, number))}
	if t.tpcc != nil {
		c.terminal = t.tpcc.Terminal(c.number, c.random)
	}
	return c
}

// next chooses the next operation and prepares it.
func (c *client) next() string {
	o := c.work.Mix.pick(c.random.Float64())
	c.prepare(o)
	return o
}

func (c *client) prepare(o string) {
	switch o {
	case opGet, opStaleGet:
		c.key = c.work.key(c.keys(c.random))
	case opPut, opCAS, opGetPut:
		c.key, c.value = c.work.key(c.keys(c.random)), c.newValue()
	case opMultiGet, opMultiPut:
		c.manyKeys()
	case opMultiGetPrimary, opMultiPutPrimary:
		primary, first := c.rows(c.random), c.random.IntN(rowsPerPrimary-batchSize+1)
		c.keySet = c.keySet[:0]
		for i := range batchSize {
			c.keySet = append(c.keySet, rowOf(primary, first+i))
		}
	case opScan:
		c.span, c.limit = keysFrom(c.random.IntN(c.work.Keys-scanSize+1)), scanSize
	case opScanShort:
		first := c.keys(c.random)
		c.span, c.limit = keysFrom(first), min(1+c.random.IntN(scanSize), c.work.Keys-first)
	case opScanPrimary, opScanRows:
		c.span, c.limit = rowsFrom(c.rows(c.random), c.random.IntN(rowsPerPrimary-scanSize+1)), scanSize
		if o == opScanRows {
			c.span.End = cache.PrimaryPrefix(rowPrefix).End
		}
	case opTransfer:
		c.twoAccounts()
	case opInsert:
		c.fresh = c.newNumber()
		c.key, c.value = c.work.key(c.fresh), c.newValue()
	case opGetLatest:
		c.key = c.work.key(c.latest.pick(c.random))
	case opPay, opPayHot, opPayHot2:
		c.preparePayment(o)
	case opQueue:
		c.value = c.newValue()
	case opSessionCreate:
		c.fresh = c.newNumber()
		c.key, c.value = sessionOf(c.fresh), c.newValue()
	case opSessionGet, opSessionRefresh:
		c.key, c.value = sessionOf(c.sessions.pick(c.random)), c.newValue()
	}
	if o == opMultiPut || o == opMultiPutPrimary {
		c.opSet = c.opSet[:0]
		for _, key := range c.keySet {
			c.opSet = append(c.opSet, cache.PutOp(key, c.newValue()))
		}
	}
}

// newValue returns bytes that do not compress and that are not changed.
func (c *client) newValue() []byte {
	from := c.random.IntN(len(c.noise) - c.work.ValueBytes + 1)
	return c.noise[from : from+c.work.ValueBytes]
}

// manyKeys chooses batchSize different keys.
func (c *client) manyKeys() {
	c.keySet = c.keySet[:0]
	for len(c.keySet) < batchSize {
		if key := c.work.key(c.keys(c.random)); !slices.Contains(c.keySet, key) {
			c.keySet = append(c.keySet, key)
		}
	}
}

// twoAccounts chooses two accounts, nearly always of different shards.
func (c *client) twoAccounts() {
	from, to := c.accounts(c.random), c.accounts(c.random)
	if from == to {
		to = (from + 1) % c.work.Accounts
	}
	c.key, c.other, c.amount = accounts.Key(from), accounts.Key(to), 1+c.random.Int64N(maxAmount)
}

// call makes the call that was prepared.
func (c *client) call(ctx context.Context, o string) (err error) {
	switch o {
	case opGet, opGetLatest:
		_, err = c.store.Get(ctx, c.key)
	case opStaleGet:
		_, err = c.store.Get(ctx, c.key, cache.Stale(maxStale))
	case opPut:
		_, err = c.store.Put(ctx, c.key, c.value)
	case opCAS:
		var item cache.Item
		if item, err = c.store.Get(ctx, c.key); err == nil {
			_, err = c.store.Put(ctx, c.key, c.value, cache.IfVersion(item.Version))
		}
	case opMultiGet, opMultiGetPrimary:
		err = c.readMany(ctx)
	case opMultiPut, opMultiPutPrimary:
		_, err = c.store.MultiPut(ctx, c.opSet)
	case opScan, opScanPrimary, opScanRows, opScanShort:
		err = c.readRange(ctx)
	case opTransfer:
		err = accounts.Transfer(ctx, c.store, c.key, c.other, c.amount)
	case opSum:
		err = checkSum(ctx, c.store, c.work.Accounts)
	case opInsert:
		if _, err = c.store.Put(ctx, c.key, c.value); err == nil {
			c.latest.add(c.fresh)
		}
	case opGetPut:
		if _, err = c.store.Get(ctx, c.key); err == nil {
			_, err = c.store.Put(ctx, c.key, c.value)
		}
	case opPay, opPayHot, opPayHot2:
		_, err = c.store.MultiPut(ctx, c.opSet, cache.WithRequestID(cache.NewRequestID()))
	case opUpdateOne:
		err = c.updateCounter(ctx)
	case opUpdatePipelined:
		err = c.updateCounter(ctx, cache.Pipelined())
	case opQueue:
		err = c.enqueueAndTake(ctx)
	case opSessionCreate, opSessionRefresh:
		if _, err = c.store.Put(ctx, c.key, c.value, cache.TTL(sessionTTL)); err == nil && o == opSessionCreate {
			c.sessions.add(c.fresh)
		}
	case opSessionGet:
		if _, err = c.store.Get(ctx, c.key); errors.Is(err, cache.ErrNotFound) {
			err = nil // the session has expired
		}
	default:
		err = c.callTPCC(ctx, o)
	}
	return err
}

func (c *client) readMany(ctx context.Context) error {
	items, err := c.store.MultiGet(ctx, c.keySet)
	if err != nil {
		return err
	}
	items = slices.DeleteFunc(items, func(i cache.Item) bool { return !i.Exists() })
	return checkFound(len(items), len(c.keySet))
}

func (c *client) readRange(ctx context.Context) error {
	found := 0
	for _, err := range c.store.RangeScan(ctx, c.span, cache.Limit(c.limit)) {
		if err != nil {
			return err
		}
		found++
	}
	return checkFound(found, c.limit)
}

// checkFound checks how much a read has found. Nothing is ever deleted, and reads choose
// what was there before the load.
func checkFound(found, want int) error {
	if found != want {
		return fmt.Errorf("%w: %d of %d", errShort, found, want)
	}
	return nil
}
