package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
)

// Shape is a kind of payment: what it does to which accounts, and through which call.
type Shape struct {
	Hot       int // the number of hot accounts
	Steps     []ShapeStep
	Update    bool // instead of MultiPut
	RequestID bool
}

// ShapeStep is one operation of a Shape.
type ShapeStep struct {
	Kind    base.WriteKind
	Account int           // the number of a hot account, or AnyHot or Cold
	Field   string        // the secondary key
	Cond    base.CondKind // base.CondVersion requires that the key is absent
	Debit   bool          // an add subtracts, and must not go below 0
	TTL     bool
	Read    bool // an Update reads the key first
}

// Accounts of a ShapeStep that differ between payments.
const (
	AnyHot = -1 - iota // a random hot account
	Cold               // an account that no other payment uses
)

// MaxHot is the largest Shape.Hot.
const MaxHot = 10

// NewShape returns the shape of a seed.
func NewShape(seed uint64) Shape {
	rng := rand.New(rand.NewPCG(seed, 0))
	s := Shape{Hot: rng.IntN(MaxHot + 1), Update: rng.IntN(3) == 0, RequestID: rng.IntN(2) == 0}
	s.Steps = []ShapeStep{{Kind: base.WriteAdd, Account: Cold, Field: "balance"}}
	for range 1 + rng.IntN(4) {
		s.Steps = append(s.Steps, s.newStep(rng))
	}
	return s
}

func oneOf[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// newStep returns a step whose condition holds on the accounts of Opening, unless other steps interfere.
func (s Shape) newStep(rng *rand.Rand) ShapeStep {
	step := ShapeStep{Account: Cold, Read: s.Update && rng.IntN(4) == 0}
	if s.Hot > 0 {
		step.Account = oneOf(rng, Cold, AnyHot, AnyHot, rng.IntN(s.Hot), rng.IntN(s.Hot))
	}
	step.Kind = oneOf(rng, base.WriteAdd, base.WriteAdd, base.WriteAdd, base.WriteAdd, base.WritePut, base.WriteDelete, base.WriteCheck, base.WriteCheck)
	switch step.Kind {
	case base.WriteAdd:
		step.Field = oneOf(rng, "balance", "balance", "today")
		step.Debit = step.Account != Cold && step.Field == "balance" && rng.IntN(3) == 0
	case base.WritePut:
		step.Field = oneOf(rng, "state", "state", "state", "balance", "today", "closed")
	case base.WriteDelete:
		step.Field = oneOf(rng, "state", "state", "balance", "today", "closed", "closed")
	default:
		step.Field, step.Cond = "closed", base.CondVersion
		return step
	}
	step.TTL = step.Field == "today" && step.Kind != base.WriteDelete
	if step.Kind != base.WriteDelete && step.Field != "closed" && rng.IntN(3) == 0 {
		step.Cond = base.CondPresent
		if step.Account == Cold {
			step.Cond = base.CondVersion
		}
	}
	return step
}

// String describes the shape in one line.
func (s Shape) String() string {
	call := "MultiPut"
	if s.Update {
		call = "Update"
	}
	if s.RequestID {
		call += " with ID"
	}
	return fmt.Sprintf("%s, %d hot: %v", call, s.Hot, s.Steps)
}

// String describes the step.
func (s ShapeStep) String() string {
	account, varies := map[int]string{AnyHot: "any", Cold: "cold"}[s.Account]
	if !varies {
		account = strconv.Itoa(s.Account)
	}
	var options []string
	for option, set := range map[string]bool{
		" absent": s.Cond == base.CondVersion, " present": s.Cond == base.CondPresent, " min": s.Debit, " ttl": s.TTL, " read": s.Read,
	} {
		if set {
			options = append(options, option)
		}
	}
	slices.Sort(options)
	return fmt.Sprintf("%s(%s.%s%s)", [...]string{"put", "delete", "check", "add"}[s.Kind], account, s.Field, strings.Join(options, ""))
}

// Ledger is a set of accounts for payments of any Shape.
type Ledger struct {
	Prefix  string // of the primaries
	Balance int    // what a put stores
	TTL     time.Duration
}

func (l Ledger) hotKey(account int, field string) base.Key {
	return base.K(fmt.Sprint(l.Prefix, "hot/", account), field)
}

// Opening returns the transaction that opens the hot accounts, or resets them.
func (l Ledger) Opening() *Payment {
	p := new(Payment)
	for i := range MaxHot {
		today := putInt(l.hotKey(i, "today"), 0)
		today.TTL = l.TTL
		p.Writes = append(p.Writes, putInt(l.hotKey(i, "balance"), l.Balance), putInt(l.hotKey(i, "state"), 0), today,
			base.Write{Kind: base.WriteDelete, Key: l.hotKey(i, "closed")})
	}
	return p
}

// Payment returns a payment of a shape. Its number must be unique in the ledger.
func (l Ledger) Payment(s Shape, rng *rand.Rand, number int64) *Payment {
	p := &Payment{update: s.Update}
	if s.RequestID {
		p.opts.RequestID = base.NewRequestID()
	}
	shuffled := rng.Perm(s.Hot)
	for i, step := range s.Steps {
		key := l.hotKey(step.Account, step.Field)
		switch step.Account {
		case AnyHot:
			key = l.hotKey(shuffled[i%s.Hot], step.Field)
		case Cold:
			key.Primary = fmt.Sprint(l.Prefix, "cold/", number, "/", i)
		}
		if step.Read || s.Update && step.Kind == base.WriteCheck {
			p.Reads = append(p.Reads, key)
		}
		again := slices.ContainsFunc(p.Writes, func(w base.Write) bool { return w.Key == key && w.Kind != base.WriteCheck })
		if !again && (!s.Update || step.Kind != base.WriteCheck) {
			p.Writes = append(p.Writes, l.write(step, key, 1+rng.Int64N(9)))
		}
	}
	return p
}

func (l Ledger) write(step ShapeStep, key base.Key, amount int64) base.Write {
	w := base.Write{Kind: step.Kind, Key: key, Cond: base.Cond{Kind: step.Cond}}
	if step.TTL {
		w.TTL = l.TTL
	}
	switch step.Kind {
	case base.WritePut:
		w.Value = strconv.AppendInt(nil, int64(l.Balance)+amount, 10)
	case base.WriteAdd:
		add := base.Unbounded(amount)
		if step.Debit {
			add.Delta, add.Min = -amount, 0
		}
		w.Add = &add
	}
	return w
}

// Payment is one transaction, with what its caller has seen.
type Payment struct {
	Reads  []base.Key
	Writes []base.Write

	update  bool
	opts    base.TxOptions
	found   []base.Item   // for Reads
	results []base.Result // of a MultiPut
}

// Make makes the payment on a node. Without writes it is a View.
func (p *Payment) Make(ctx context.Context, n *node.Node) (err error) {
	switch {
	case len(p.Writes) == 0:
		err = n.View(ctx, p.run, p.opts)
	case p.update:
		_, err = n.Update(ctx, p.run, p.opts)
	default:
		p.results, err = n.MultiWrite(ctx, p.Writes, p.opts)
	}
	return err
}

func (p *Payment) run(tx *node.Tx) (err error) {
	p.found, err = tx.MultiGet(p.Reads)
	for i := 0; err == nil && i < len(p.Writes); i++ {
		err = tx.Write(p.Writes[i])
	}
	return err
}

// isDeclined reports whether a payment failed because of a condition or a bound.
func isDeclined(err error) bool {
	return errors.Is(err, base.ErrVersionMismatch) || errors.Is(err, base.ErrBounds)
}
