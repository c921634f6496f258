package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// paymentsPerShape is how many calls of a ShapeLoad favor one shape: enough for its keys to become hot on every node.
const paymentsPerShape = 150

// ShapeLoad has clients make payments of generated shapes and view the hot accounts, and records what they see.
type ShapeLoad struct {
	Cluster *Cluster
	Ledger  Ledger
	Clients int
	Timeout time.Duration
	Think   time.Duration // see Workload.Think
	Rand    *rand.Rand
	// Shapes take turns as the shape of most payments. If it is empty, generated ones do.
	Shapes []Shape
	// Views has the options that views choose from. It may be empty.
	Views []base.TxOptions

	calls    atomic.Int64
	applied  atomic.Int64
	declined atomic.Int64

	mu       sync.Mutex // protects the fields below
	clock    stopwatch
	recorded []*recordedPayment
}

// recordedPayment is a call of a ShapeLoad. Its last write is a receipt, which tells whether it was applied and with which version.
type recordedPayment struct {
	*Payment
	txn     ListTxn
	version base.Version
}

// Run lets the clients work until done returns true. done gets the number of applied payments.
func (l *ShapeLoad) Run(ctx context.Context, done func(applied int) bool) {
	l.clock.start = time.Now()
	seed := l.Rand.Uint64()
	var clients sync.WaitGroup
	for i := range l.Clients {
		rng := testkit.Fork(l.Rand)
		clients.Go(func() {
			for ctx.Err() == nil && !done(int(l.applied.Load())) {
				l.call(ctx, l.next(rng, seed), i, rng.IntN(l.Cluster.Nodes()))
				think(rng, l.Think)
			}
		})
	}
	clients.Wait()
}

// next returns the next call. Most have the current shape, and the others interfere with it.
func (l *ShapeLoad) next(rng *rand.Rand, seed uint64) *Payment {
	number := l.calls.Add(1) - 1
	round := int(number / paymentsPerShape)
	var p *Payment
	switch n := rng.IntN(10); {
	case number%paymentsPerShape == 0:
		p = l.Ledger.Opening()
	case n == 0:
		return l.view(rng)
	case n == 1:
		p = l.Ledger.Payment(NewShape(rng.Uint64()), rng, number)
	case len(l.Shapes) > 0:
		p = l.Ledger.Payment(l.Shapes[round%len(l.Shapes)], rng, number)
	default:
		p = l.Ledger.Payment(NewShape(seed+uint64(round)), rng, number)
	}
	p.Writes = append(p.Writes, putInt(base.K(p.Writes[0].Key.Primary, fmt.Sprint("receipt/", number)), 1))
	return p
}

func (l *ShapeLoad) view(rng *rand.Rand) *Payment {
	p := new(Payment)
	if len(l.Views) > 0 {
		p.opts = oneOf(rng, l.Views...)
	}
	for range 1 + rng.IntN(3) {
		account := rng.IntN(1 + rng.IntN(MaxHot)) // more shapes use the first accounts
		p.Reads = append(p.Reads, l.Ledger.hotKey(account, oneOf(rng, "balance", "today")))
	}
	return p
}

func (l *ShapeLoad) call(ctx context.Context, p *Payment, client, on int) {
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	l.mu.Lock()
	t := ListTxn{Client: client, Call: l.clock.read(), Outcome: OK}
	l.mu.Unlock()
	err := l.Cluster.on(on, func(n *node.Node) error { return p.Make(ctx, n) })
	l.mu.Lock()
	defer l.mu.Unlock()
	t.Return = l.clock.read()
	switch e, typed := errors.AsType[*base.Error](err); {
	case err == nil:
		l.applied.Add(int64(min(len(p.Writes), 1)))
	case isDeclined(err):
		l.declined.Add(1)
		t.Outcome = Failed
	case len(p.Writes) == 0 || typed && e.Outcome == base.OutcomeNotApplied:
		t.Outcome = Failed
	default:
		t.Outcome, t.Return = Unknown, Forever
	}
	l.recorded = append(l.recorded, &recordedPayment{Payment: p, txn: t})
}

// String counts the calls.
func (l *ShapeLoad) String() string {
	return fmt.Sprintf("%d calls, %d payments applied, %d declined", l.calls.Load(), l.applied.Load(), l.declined.Load())
}

// Check returns why the history is not strictly serializable; nil if it is. REQUIRES: no transaction can still commit.
func (l *ShapeLoad) Check(ctx context.Context) error {
	final := map[base.Key]base.Item{}
	for it, err := range l.Cluster.node(0).RangeScan(ctx, base.PrimaryPrefix(l.Ledger.Prefix), base.ReadOptions{}) {
		if err != nil {
			return fmt.Errorf("final read: %w", err)
		}
		final[it.Key] = it
	}
	return checkPayments(l.recorded, final)
}
