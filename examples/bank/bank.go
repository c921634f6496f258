package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/accounts"
	"github.com/distributedcache/cache/internal/programs/common/childnode"
)

// bank is a running demonstration.
type bank struct {
	cfg    config
	dir    string
	began  time.Time
	phases []phase // with --merchant or --report

	mu      sync.Mutex // protects out, and the fields below with what they hold
	out     io.Writer
	members []*member
	now     numbers
}

// numbers are what has happened so far.
type numbers struct {
	begun, settled, retried  int64          // transfers, and calls that repeated one
	sums, wrong, unread      int64          // sums of all accounts
	sum                      accounts.Books // the latest
	last                     time.Time      // when a transfer was settled last
	longest                  time.Duration  // without one
	paid, declined, merchant int64          // with --merchant: the amount confirmed, the payments declined, and the merchant's final balance
}

const (
	// workers are the goroutines that move money.
	workers = 16
	// maxAmount is the most that is moved at once: accounts run dry at times, and then refuse.
	maxAmount = 60
	// settleTimeout bounds the work after the last transfer has begun: ending all
	// transfers, starting a node that is down, the last sum.
	settleTimeout = 2 * time.Minute
	// growTimeout bounds the wait for replicas to move to new nodes.
	growTimeout = 2 * time.Minute
	// openChunk is how many accounts are opened in one transaction.
	openChunk = 500
	// leasedAuditInterval replaces auditInterval with --read-leases, since only frequent reads get a lease.
	leasedAuditInterval = 5 * time.Millisecond
	// auditInterval is between two sums, showInterval between two lines.
	auditInterval = 250 * time.Millisecond
	showInterval  = time.Second
	maxBetween    = 6 * time.Second // between two faults
	maxDown       = 3 * time.Second // how long a killed node is away
)

// runBank runs the bank for as long as cfg says, or until ctx ends, and says in the
// end whether it kept its promises.
func runBank(ctx context.Context, cfg config, stdout io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "bank-")
	if err != nil {
		return err
	}
	b := &bank{cfg: cfg, dir: dir, out: stdout, began: time.Now()}
	defer func() {
		if err = errors.Join(err, b.close()); errors.Is(err, errWrong) {
			err = fmt.Errorf("%w; data and logs were kept in %s", err, dir)
			return
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	// What has begun may end in its own time when ctx has ended.
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*cfg.duration+growTimeout+settleTimeout)
	defer cancel()
	if err := b.prepare(ctx); err != nil {
		return err
	}
	if err := b.work(ctx, last); err != nil {
		return err
	}
	books, _, err := b.askUntilAnswered(last, b.audit())
	if err != nil {
		return fmt.Errorf("final audit: %w", err)
	}
	b.summed(books.Sum, nil)
	b.now.merchant = books.Merchant
	if err := b.summary(); err != nil || !cfg.report {
		return err
	}
	return errors.Join(b.checkLimit(books), b.checkHistory(last))
}

// audit returns the request that adds up all accounts.
func (b *bank) audit() request {
	if b.cfg.report {
		return request{Report: &reportRequest{Accounts: b.cfg.accounts}}
	}
	return request{Sum: !b.cfg.merchant, SumLedger: b.cfg.merchant}
}

// opening returns the initial balance of each account.
func (b *bank) opening() int64 {
	if b.cfg.hasMerchant() {
		return customerFunds
	}
	return openingBalance
}

// prepare starts the nodes and opens the accounts.
func (b *bank) prepare(ctx context.Context) error {
	addrs, err := childnode.FreeAddrs(b.cfg.nodes)
	if err != nil {
		return err
	}
	starting, starts := errgroup.WithContext(ctx)
	for _, addr := range addrs {
		m := b.newMember(addr, addrs, len(addrs))
		starting.Go(func() error { return b.launch(starts, m) })
	}
	if err := starting.Wait(); err != nil {
		return err
	}
	if b.cfg.report {
		if _, err := b.awaitArchive(ctx); err != nil {
			return err
		}
		if _, _, err := b.askUntilAnswered(ctx, request{OpenMerchant: true}); err != nil {
			return err
		}
	}
	for from := 0; from < b.cfg.accounts; from += openChunk {
		q := request{Open: &[2]int{from, min(from+openChunk, b.cfg.accounts)}}
		if b.cfg.hasMerchant() {
			q = request{OpenCustomers: q.Open}
		}
		if _, _, err := b.askUntilAnswered(ctx, q); err != nil {
			return err
		}
	}
	b.say("opened %d accounts with a balance of %d each", b.cfg.accounts, b.opening())
	return nil
}

func (b *bank) close() error {
	var closing errgroup.Group
	for _, m := range b.members {
		if m.peer != nil {
			closing.Go(m.peer.Close)
		}
	}
	return closing.Wait()
}

// work runs the workers, the auditor and the faults for as long as the flags say.
func (b *bank) work(ctx, last context.Context) error {
	callers, move, disturb, between, limit := workers, b.transfer, b.injectFaults, auditInterval, b.cfg.duration
	if b.cfg.readLeases {
		between = leasedAuditInterval
	}
	if b.cfg.merchant { // an audit pauses the payments to the merchant, so audits are less frequent
		callers, move, disturb, between, limit = payers, b.payment, b.growAndFail, showInterval, limit+growTimeout+settleTimeout
	}
	if b.cfg.report {
		callers, move, disturb, between, limit = payers, b.limitedPayment, b.runReport, showInterval, 2*limit+settleTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	b.now.last = time.Now()
	var working, watching sync.WaitGroup
	for range callers {
		working.Go(func() {
			for ctx.Err() == nil {
				move(last)
			}
		})
	}
	watched, end := context.WithCancel(last) // until the last transfer is settled
	watching.Go(func() {
		for pause(watched, between) {
			a, err := b.ask(watched, b.audit())
			if watched.Err() == nil {
				b.summed(a.Sum, err)
			}
		}
	})
	watching.Go(func() {
		for pause(watched, showInterval) {
			b.show(watched)
		}
	})
	err := disturb(ctx, last)
	cancel()
	working.Wait()
	end()
	watching.Wait()
	return err
}

// injectFaults kills nodes and starts them again, and adds one, until ctx ends, each at least once unless interrupted.
// When it returns all nodes are up, unless one could not be started.
func (b *bank) injectFaults(ctx, last context.Context) error {
	between := min(b.cfg.duration/5, maxBetween)
	for n := 0; pause(ctx, between) || n < 2 && errors.Is(ctx.Err(), context.DeadlineExceeded); n++ {
		var m *member
		if n == 1 {
			free, err := childnode.FreeAddrs(1)
			if err != nil {
				return err
			}
			m = b.newMember(free[0], b.members[0].Cluster.Peers, 0)
		} else {
			m = b.kill()
			pause(ctx, min(between/2, maxDown))
		}
		if err := b.launch(last, m); err != nil {
			return err
		}
	}
	return nil
}

// transfer makes one transfer between two accounts, which mostly live on different shards: it repeats it, always with the same
// id, until it is known to be in the books. It does not matter why a call failed, or whether it was applied all the same.
func (b *bank) transfer(ctx context.Context) {
	t := transfer{ID: cache.NewRequestID(), From: rand.N(b.cfg.accounts), To: rand.N(b.cfg.accounts - 1), Amount: 1 + rand.Int64N(maxAmount)}
	if t.To >= t.From {
		t.To++
	}
	b.settle(ctx, request{Move: &t})
}

// settle retries a transfer or payment until its result is known, and counts it.
func (b *bank) settle(ctx context.Context, q request) (_ answer, known bool) {
	b.count(func(n *numbers) { n.begun++ })
	a, retries, err := b.askUntilAnswered(ctx, q)
	b.count(func(n *numbers) {
		n.retried += retries
		if err != nil {
			return // it stays open, which the summary tells
		}
		n.settled++
		n.longest = max(n.longest, time.Since(n.last))
		n.last = time.Now()
	})
	return a, err == nil
}

func (b *bank) count(change func(n *numbers)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change(&b.now)
}

// summed notes a sum of all accounts. If it could not be read in time, that is no wrong one.
func (b *bank) summed(got accounts.Books, err error) {
	b.count(func(n *numbers) {
		if err != nil {
			n.unread++
			return
		}
		n.sums++
		n.sum = got
		if !got.Complete(b.cfg.accounts, b.opening()) {
			n.wrong++
		}
	})
}

// say prints a line.
func (b *bank) say(format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	seconds := int(time.Since(b.began).Seconds())
	fmt.Fprintf(b.out, "%02d:%02d  %s\n", seconds/60, seconds%60, fmt.Sprintf(format, args...))
}

// show prints the state in one line.
func (b *bank) show(ctx context.Context) {
	known, _ := b.ask(ctx, request{Nodes: true}) // without an answer it shows what it knows
	var leaders []string
	b.mu.Lock()
	for _, m := range b.members {
		for _, info := range known.Nodes {
			if info.ID == m.ID && m.peer != nil {
				m.leads = info.Leaders
			}
		}
		state := fmt.Sprint(m.leads)
		if m.peer == nil {
			state = "down"
		}
		leaders = append(leaders, m.ID+" "+state)
	}
	now := b.now
	b.mu.Unlock()
	verdict := "correct"
	if now.wrong > 0 {
		verdict = "WRONG"
	}
	b.say("total %d %s | %d transfers, %d retries | leaders: %s | longest pause %v",
		now.sum.Balance, verdict, now.settled, now.retried, strings.Join(leaders, ", "), round(now.longest))
}

func round(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }

var errWrong = errors.New("the books are wrong")

// summary prints the results, and returns an error if a check has failed.
func (b *bank) summary() error {
	now := b.now
	yesOrNo := map[bool]string{true: "yes", false: "NO"}
	b.say("total      %d in %d accounts, unchanged: %s", now.sum.Balance, now.sum.Accounts, yesOrNo[now.wrong == 0])
	b.say("audits     %d completed, %d wrong, %d timed out", now.sums, now.wrong, now.unread)
	b.say("transfers  %d completed, %d retries, longest pause %v", now.settled, now.retried, round(now.longest))
	recorded, confirmed, unit := now.sum.Sent, now.settled, "transfers"
	if b.cfg.hasMerchant() {
		recorded, confirmed, unit = now.merchant, now.paid, "in payments"
		b.say("merchant   received %d, %d payments declined, each payment applied exactly once: %s", recorded, now.declined, yesOrNo[recorded == confirmed])
	} else {
		b.say("books      %d paid and %d declined, each transfer applied exactly once: %s", now.sum.Sent-now.sum.Refused, now.sum.Refused, yesOrNo[recorded == confirmed])
	}
	for _, p := range b.phases {
		b.say("rate       %v", p)
	}
	switch {
	case now.wrong > 0:
		return fmt.Errorf("%w: %d of %d audits found a wrong total", errWrong, now.wrong, now.sums)
	case now.begun > now.settled:
		return fmt.Errorf("the outcome of %d transfers is still unknown", now.begun-now.settled)
	case recorded != confirmed:
		return fmt.Errorf("%w: they record %d %s, but %d were confirmed", errWrong, recorded, unit, confirmed)
	case now.sums < 2:
		return errors.New("no audit completed while transfers were running; try a longer --for")
	}
	return nil
}
