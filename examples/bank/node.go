package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/accounts"
	"github.com/distributedcache/cache/internal/programs/common/childnode"
)

// openingBalance is what each account has at first.
const openingBalance = 100

// transfer is money to be moved. Each retry uses the same id.
type transfer struct {
	ID       cache.RequestID
	From, To int
	Amount   int64
}

// openAccounts opens accounts from..to-1, all or none, unless they are open.
func openAccounts(ctx context.Context, store cache.Store, from, to int) error {
	var ops []cache.Op
	for i := from; i < to; i++ {
		ops = append(ops, accounts.In(store).PutOp(accounts.Key(i), accounts.Account{Balance: openingBalance}, cache.IfAbsent()))
	}
	_, err := store.MultiPut(ctx, ops)
	if errors.Is(err, cache.ErrVersionMismatch) {
		return nil // an earlier call did it, though it was not heard
	}
	return err
}

// request asks a node for the first of the fields that is set.
type request struct {
	Open  *[2]int // accounts from, to
	Move  *transfer
	Sum   bool
	Nodes bool

	// These are for --merchant.
	OpenCustomers *[2]int // from, to
	Pay           *transfer
	SumLedger     bool
	Balanced      bool

	// These are for --report.
	OpenMerchant bool
	PayGuarded   *guardedPayment
	Report       *reportRequest
	ArchiveBase  bool
}

type answer struct {
	Sum   accounts.Books
	Nodes []cache.NodeInfo

	Merchant           int64 // its balance
	Declined, Balanced bool

	MostSpent int64 // by one customer in one day
	Archive   cache.ArchiveStatus
}

func nodes() childnode.Nodes[request, answer] {
	return childnode.Nodes[request, answer]{Answer: answerTo}
}

func answerTo(ctx context.Context, c *cache.Cache, q request) (a answer, err error) {
	switch {
	case q.Open != nil:
		err = openAccounts(ctx, c, q.Open[0], q.Open[1])
	case q.Move != nil:
		err = accounts.Transfer(ctx, c, accounts.Key(q.Move.From), accounts.Key(q.Move.To), q.Move.Amount, cache.WithRequestID(q.Move.ID))
	case q.Sum:
		a.Sum, err = accounts.Sum(ctx, c)
	case q.Nodes:
		a.Nodes, err = c.Admin().Nodes(ctx)
	case q.OpenCustomers != nil:
		err = openCustomers(ctx, c, q.OpenCustomers[0], q.OpenCustomers[1])
	case q.Pay != nil:
		a.Declined, err = pay(ctx, c, *q.Pay)
	case q.SumLedger:
		a.Sum, a.Merchant, err = sumLedger(ctx, c)
	case q.Balanced:
		a.Balanced, err = balanced(ctx, c)
	case q.OpenMerchant:
		_, _, err = c.Add(ctx, merchantKey(), 0)
	case q.PayGuarded != nil:
		a.Declined, err = payGuarded(ctx, c, *q.PayGuarded)
	case q.Report != nil:
		a, err = report(ctx, c, *q.Report)
	case q.ArchiveBase:
		a.Archive, err = c.Admin().ArchiveBase(ctx)
	}
	return a, err
}

// member is a node of the bank, up or down.
type member struct {
	childnode.Node
	peer  *childnode.Peer[request, answer] // nil while it is down
	leads int                              // number of shards, as last heard
}

// newMember adds a node that is not started yet. It joins those that are there, or, if all are new, founds the cluster with them.
func (b *bank) newMember(addr string, peers []string, expect int) *member {
	b.mu.Lock()
	defer b.mu.Unlock()
	id := fmt.Sprintf("node-%d", len(b.members)+1)
	m := &member{Node: childnode.Node{
		ID: id, Dir: filepath.Join(b.dir, id), Shards: b.cfg.shards, ArchiveDir: b.archiveDir(),
		// They are small, as several nodes share one machine.
		Storage: cache.StorageOptions{MemTableBytes: 8 << 20, BlockCacheBytes: 8 << 20, ReadCacheBytes: 8 << 20},
		Cluster: cache.ClusterOptions{Addr: addr, Peers: peers, Expect: expect, Insecure: true, ReadLeases: b.cfg.readLeases},
	}}
	b.members = append(b.members, m)
	return m
}

// launch starts a node, for the first time or again.
func (b *bank) launch(ctx context.Context, m *member) error {
	began := time.Now()
	start := func() (*childnode.Peer[request, answer], error) { return nodes().Open(ctx, m.Node) }
	if b.cfg.processes {
		log, err := os.OpenFile(m.Dir+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		defer log.Close() // the process has its own
		start = func() (*childnode.Peer[request, answer], error) { return nodes().Start(ctx, m.Node, log) }
	}
	p, err := start()
	if err != nil {
		return fmt.Errorf("start %s: %w", m.ID, err)
	}
	b.mu.Lock()
	m.peer = p
	b.mu.Unlock()
	b.say("%s is up, started in %v", m.ID, round(time.Since(began)))
	return nil
}

// kill ends the node that leads most without a shutdown. Its callers learn of it from failed calls.
func (b *bank) kill() *member {
	b.mu.Lock()
	victim := slices.MaxFunc(b.members, func(a, b *member) int { return a.leads - b.leads })
	p := victim.peer
	victim.peer, victim.leads = nil, 0
	b.mu.Unlock()
	p.Kill()
	b.say("%s was killed", victim.ID)
	return victim
}

// callTimeout bounds each call. A call that ends with it is repeated elsewhere.
const callTimeout = 2 * time.Second

// ask asks some node that is up.
func (b *bank) ask(ctx context.Context, q request) (answer, error) {
	return b.askWithin(ctx, callTimeout, q)
}

func (b *bank) askWithin(ctx context.Context, timeout time.Duration, q request) (answer, error) {
	b.mu.Lock()
	var up []*childnode.Peer[request, answer]
	for _, m := range b.members {
		if m.peer != nil {
			up = append(up, m.peer)
		}
	}
	b.mu.Unlock()
	if len(up) == 0 {
		return answer{}, errors.New("no node is up")
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return up[rand.N(len(up))].Ask(ctx, q)
}

// retryPause is long enough for most elections.
const retryPause = 20 * time.Millisecond

// askUntilAnswered repeats a question, to whichever nodes are there, until it is answered or ctx ends. retries is how often it did.
func (b *bank) askUntilAnswered(ctx context.Context, q request) (a answer, retries int64, err error) {
	for ; ; retries++ {
		if a, err = b.ask(ctx, q); err == nil || !pause(ctx, retryPause) {
			return a, retries, err
		}
	}
}

// pause waits; false if ctx ended first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
