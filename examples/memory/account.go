package memory

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A client has stalled once it is behind by a third of the request timeout, within these bounds. That leaves time to serve
	// those who wait for its memory.
	minGrace = 100 * time.Millisecond
	maxGrace = 10 * time.Second
	// A client keeps up if it transfers as many bytes as its account holds in so many times the grace period.
	gracesPerTransfer = 24
)

// Account is the memory of one connection, or of one HTTP request. Its claims count as one toward the limits of the budget. It is
// safe for concurrent use. Release the claims and call Close when the connection ends.
type Account struct {
	budget     *Budget
	grace      time.Duration
	disconnect func()

	holding holding // protected by Budget.mu, as is closing
	closing bool

	registered atomic.Bool
	counted    atomic.Int64 // a copy of holding.counted
	shared     atomic.Int64

	mu        sync.Mutex // protects the fields below
	transfers int
	since     time.Time     // up to which lag is counted, while there are transfers
	lag       time.Duration // by which the client is behind, at most grace
	moved     bool          // bytes were transferred since the last check
}

// NewAccount returns an empty account. If its client stalls while other requests wait, any goroutine may call disconnect, once,
// and possibly just after Close. It must make the transfers of the connection fail, and must not block.
func (b *Budget) NewAccount(requestTimeout time.Duration, disconnect func()) *Account {
	return &Account{budget: b, grace: min(max(requestTimeout/3, minGrace), maxGrace), disconnect: disconnect}
}

// NewClaim returns an empty claim that counts toward the account.
func (a *Account) NewClaim() Claim { return Claim{budget: a.budget, account: a, holding: &a.holding} }

// Close forgets the account.
func (a *Account) Close() {
	if a.registered.Load() {
		a.budget.mu.Lock()
		defer a.budget.mu.Unlock()
		delete(a.budget.accounts, a)
	}
}

func (b *Budget) register(a *Account) {
	if !a.registered.Load() {
		a.registered.Store(true)
		b.accounts[a] = true
	}
}

// AddShared adds to the bytes of shared claims that wait for this client. They count when a stalled account is chosen.
func (a *Account) AddShared(bytes int) {
	a.shared.Add(int64(bytes))
	if !a.registered.Load() {
		a.budget.mu.Lock()
		defer a.budget.mu.Unlock()
		a.budget.register(a)
	}
}

func (a *Account) weight() int { return int(a.counted.Load() + a.shared.Load()) }

// Holds reports whether the account has memory that the budget counts. If not, transfers need not be reported.
func (a *Account) Holds() bool { return a.weight() > 0 }

// BeginTransfer reports that the connection now waits for its client to send or to read. EndTransfer must follow. Transfers may overlap.
func (a *Account) BeginTransfer() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.transfers == 0 {
		a.since = time.Now()
	}
	a.transfers++
}

// EndTransfer reports that a transfer has ended, after a number of bytes.
func (a *Account) EndTransfer(bytes int) {
	earned := time.Duration(min(float64(bytes)/float64(max(a.weight(), 1)), 1) * float64(gracesPerTransfer*a.grace))
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	a.lag = max(min(a.lag+now.Sub(a.since), a.grace)-earned, 0)
	a.since = now
	a.moved = a.moved || bytes > 0
	a.transfers--
}

func (a *Account) forgive() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.transfers > 0 {
		a.since, a.lag = time.Now(), 0
	}
}

// progress reports whether the client has stalled, or else has transferred bytes since the last call.
func (a *Account) progress(now time.Time) (stalled, moved bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	stalled = a.transfers > 0 && a.lag+now.Sub(a.since) >= a.grace
	moved = a.moved && !stalled
	a.moved = false
	return stalled, moved
}

// chooseStalled returns the largest stalled accounts whose memory the waiters need, and marks them as closing.
func (b *Budget) chooseStalled(now time.Time) (chosen []*Account) {
	type candidate struct {
		*Account
		bytes int
	}
	var stalled []candidate
	needed, small := 0, 0
	for _, w := range b.queue {
		more, morePartial := w.growth()
		needed += max(more, morePartial)
	}
	for a := range b.accounts {
		bytes := a.weight()
		hasStalled, moved := a.progress(now)
		switch {
		case a.closing:
			needed -= bytes
		case hasStalled && bytes > 0 && a.holding.waiters == 0:
			stalled = append(stalled, candidate{a, bytes})
			small += bytes - largePart(bytes)
		case moved && bytes > smallBytes:
			b.moved = now
		}
	}
	slices.SortFunc(stalled, func(x, y candidate) int { return cmp.Compare(y.bytes, x.bytes) })
	for _, c := range stalled {
		// A few small accounts are not what the others wait for.
		matters := c.bytes > smallBytes || small > b.size/16 || &c.holding == b.finisher
		if needed <= 0 || !matters {
			continue
		}
		needed -= c.bytes
		c.closing = true
		b.closed++
		b.moved = now
		chosen = append(chosen, c.Account)
	}
	return chosen
}
