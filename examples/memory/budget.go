package memory

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/distributedcache/cache"
)

const (
	// DefaultBytes is the default size of a budget. It has room for several of the largest Redis commands.
	DefaultBytes = 512 << 20
	// FreeBytes is the size up to which a claim is not counted. The limit on connections bounds the sum of those.
	FreeBytes = 4 << 10
	// smallBytes is the largest account that may use the last quarter of the budget.
	smallBytes = 256 << 10
)

var (
	// ErrFull reports that the memory is not available now. [Claim.Retry] waits for it.
	ErrFull = errors.New("too many large requests are in progress on this server")
	// ErrTimeout reports that the memory did not become available in time. It wraps [cache.ErrOverloaded].
	ErrTimeout = fmt.Errorf("%w: %v; retry later, or raise --request-memory-mb", cache.ErrOverloaded, ErrFull)

	errNeverFits = fmt.Errorf("%w: the request needs more memory than the server allows; make it smaller, or raise --request-memory-mb", cache.ErrTooLarge)
)

// Budget is the memory that requests share. It is safe for concurrent use.
type Budget struct {
	size int

	mu      sync.Mutex // protects the fields below, and all holdings
	used    int
	large   int // the part of used in large holdings
	partial int // the part of used in claims that may have to grow before their request can run

	overdrawn *holding // may exceed the limits; nil while they hold
	finisher  *holding // may exceed the limit of partial input; nil if nobody needs to

	*parties
	tickets uint64
	blocked uint64    // the ticket of the first waiter that lacks memory; 0 if none does
	tight   bool      // a waiter lacks memory that small holdings have
	moved   time.Time // when the queue last made progress, or was about to
	checked time.Time // when stalled accounts were last looked for

	closed int64 // accounts
}

// parties is who uses a budget. It is behind a pointer so that Budget stays comparable.
type parties struct {
	queue    []*waiter         // by ticket
	accounts map[*Account]bool // those that can be closed and have held memory
}

// holding is the sum of the claims of an account, or one claim that has no account.
type holding struct {
	counted int
	partial int
	// ticket is the place in the order of arrival. A holding keeps it while it is large or pinned, and otherwise has 0.
	ticket  uint64
	pins    int
	waiters int
}

// NewBudget returns a budget of a number of bytes.
func NewBudget(bytes int) *Budget {
	return &Budget{size: bytes, parties: &parties{accounts: map[*Account]bool{}}}
}

// Stats is the state of a budget.
type Stats struct {
	Size    int   // in bytes
	Used    int   // bytes that claims hold; one request may take it above Size
	Waiting int   // requests that wait for memory
	Closed  int64 // accounts that were closed because they stalled while others waited
}

// Stats returns the current state.
func (b *Budget) Stats() Stats {
	b.mu.Lock()
	defer b.mu.Unlock()
	return Stats{Size: b.size, Used: b.used, Waiting: len(b.queue), Closed: b.closed}
}

// Used returns the bytes that claims hold.
func (b *Budget) Used() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// Busy reports whether idle connections should give up their buffers.
func (b *Budget) Busy() bool { return b.Used() > b.size/4 }

// MaxClaim returns the size of the largest claim.
func (b *Budget) MaxClaim() int { return b.size / 4 * 3 }

// partialLimit returns how much partial input there may be besides that of the finisher, if a holding of some size is to grow.
func (b *Budget) partialLimit(holdingBytes int) int {
	if holdingBytes <= smallBytes {
		return b.MaxClaim()/2 + b.size/8
	}
	return b.MaxClaim() / 2
}

func largePart(holdingBytes int) int {
	if holdingBytes <= smallBytes {
		return 0
	}
	return holdingBytes
}

// change is a new size of a claim.
type change struct {
	claim   *Claim
	bytes   int
	partial bool
}

// growth returns by how much a change increases the counted and the partial bytes.
func (ch change) growth() (counted, partial int) {
	before, after := ch.claim.counted(ch.claim.held), ch.claim.counted(ch.bytes)
	if ch.claim.partial {
		partial -= before
	}
	if ch.partial {
		partial += after
	}
	return after - before, partial
}

// shortage is why a change cannot be made now.
type shortage int

const (
	none      shortage = iota
	ofPartial          // too much input is incomplete
	ofAll
	ofLarge
	ofTurn // there is room, but an earlier request waits
)

// shortage judges a change. REQUIRES: b.mu is held, as for all unexported methods of Budget that do not say otherwise.
func (b *Budget) shortage(ch change) shortage {
	h := ch.claim.holding
	more, morePartial := ch.growth()
	total, othersPartial := h.counted+more, b.partial
	if b.finisher != nil {
		othersPartial -= b.finisher.partial
	}
	overdraws := h == b.overdrawn && ch.claim.retrying && ch.bytes <= b.MaxClaim()
	switch {
	case morePartial > 0 && h != b.finisher && othersPartial+morePartial > b.partialLimit(total):
		return ofPartial
	case more <= 0 || overdraws:
		return none
	case total > smallBytes && b.large-largePart(h.counted)+total > b.MaxClaim():
		return ofLarge
	case b.used-max(b.large-b.MaxClaim(), 0)+more > b.size: // an overdraft takes nothing from small requests
		return ofAll
	case total > smallBytes && h != b.finisher && b.behind(h):
		return ofTurn
	}
	return none
}

// behind reports whether an earlier request lacks memory.
func (b *Budget) behind(h *holding) bool {
	return b.blocked != 0 && (h.ticket == 0 || h.ticket > b.blocked)
}

// apply makes a change, whatever the limits say.
func (b *Budget) apply(ch change) {
	c, h := ch.claim, ch.claim.holding
	more, morePartial := ch.growth()
	b.used += more
	b.large += largePart(h.counted+more) - largePart(h.counted)
	b.partial += morePartial
	h.counted += more
	h.partial += morePartial
	c.held, c.partial = ch.bytes, ch.partial
	b.updateTicket(h)
	if c.account != nil {
		c.account.counted.Store(int64(h.counted))
		b.register(c.account)
	}
}

func (b *Budget) updateTicket(h *holding) {
	switch {
	case h.counted <= smallBytes && h.pins == 0:
		h.ticket = 0
	case h.ticket == 0:
		b.tickets++
		h.ticket = b.tickets
	}
}

// try makes a change unless it has to wait. It takes b.mu.
func (b *Budget) try(ch change) bool {
	c := ch.claim
	uncounted := c.counted(max(c.held, ch.bytes)) == 0
	unchanged := c.held == ch.bytes && c.partial == ch.partial
	if uncounted || unchanged {
		c.held, c.partial = ch.bytes, ch.partial
		return true
	}
	if c.holding == nil {
		c.holding = new(holding)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.shortage(ch) != none {
		return false
	}
	h := c.holding
	more, morePartial := ch.growth()
	freesLarge := more < 0 && h.counted > smallBytes
	freesNeeded := more < 0 && b.tight
	mayHelp := freesLarge || freesNeeded || morePartial < 0 || h == b.overdrawn
	b.apply(ch)
	if freesLarge && len(b.queue) > 0 {
		b.moved = time.Now()
	}
	if mayHelp {
		b.dispatch()
	}
	return true
}
