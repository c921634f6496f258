package memory

import (
	"context"
	"errors"
	"time"
)

// Claim is the memory of one request, or of one part of it. It is not safe for concurrent use. Call Release when the request ends.
type Claim struct {
	budget  *Budget
	account *Account // nil if the claim stands alone
	holding *holding // nil until a claim without an account is counted

	held   int // reserved in the budget; at least used
	used   int
	floor  int // what Rewind keeps
	wanted int // by the last Add that failed

	partial  bool // see AwaitPart
	retrying bool // within Retry, so the input of the request is complete
	shared   bool // see NewSharedClaim
}

// NewClaim returns an empty claim that belongs to no account.
func (b *Budget) NewClaim() Claim { return Claim{budget: b} }

// NewSharedClaim returns an empty claim for data that several connections send, see [Account.AddShared]. It is counted however
// small it is, because the number of connections does not bound the number of such claims.
func (b *Budget) NewSharedClaim() Claim { return Claim{budget: b, shared: true} }

// counted returns how much of the budget the claim takes at a size.
func (c *Claim) counted(bytes int) int {
	if bytes <= FreeBytes && !c.shared {
		return 0
	}
	return bytes
}

// Used returns the bytes that have been added.
func (c *Claim) Used() int { return c.used }

func (c *Claim) hold(bytes int) bool { return c.budget.try(change{c, bytes, c.partial}) }

// Add accounts for more bytes, or returns [ErrFull] and changes nothing. Bytes that a negative number gives back stay
// reserved for this claim.
func (c *Claim) Add(bytes int) error {
	total := c.used + bytes
	// The slack saves most visits to the budget.
	if total > c.held && !c.hold(total+total/8) && !c.hold(total) {
		c.wanted = total
		return ErrFull
	}
	c.used = total
	return nil
}

// Set changes the claim to a size, or returns [ErrFull] and changes nothing. A smaller size never fails.
func (c *Claim) Set(bytes int) error { return c.set(bytes, c.partial) }

// SetPart is [Claim.AwaitPart] that returns [ErrFull] instead of waiting.
func (c *Claim) SetPart(bytes int) error { return c.set(bytes, true) }

func (c *Claim) set(bytes int, partial bool) error {
	if !c.budget.try(change{c, bytes, partial}) {
		return ErrFull
	}
	c.used = bytes
	return nil
}

// Shrink gives bytes back to the budget.
func (c *Claim) Shrink(bytes int) { _ = c.Set(c.used - bytes) } // a smaller size never fails

// Split moves bytes to a new claim without an account. Any that this claim lacks are added to the budget, whatever its limits say.
func (c *Claim) Split(bytes int) Claim {
	b := c.budget
	part := Claim{budget: b, holding: new(holding), used: bytes}
	b.mu.Lock()
	b.apply(change{&part, bytes, false})
	b.mu.Unlock()
	c.Shrink(min(bytes, c.used))
	return part
}

// Release gives everything back. The claim can then be used again.
func (c *Claim) Release() { _ = c.set(0, false) }

// Await is Set that waits for the memory. It is for input that needs no more than that to be complete. It gives up when ctx ends,
// when the queue has not moved for timeout, or after twelve times timeout. Its error is [ErrTimeout], or wraps [cache.ErrTooLarge].
func (c *Claim) Await(ctx context.Context, timeout time.Duration, bytes int) error {
	return c.await(ctx, timeout, bytes, false)
}

// AwaitPart is Await for input that may need more memory before its request can run. The claim counts as such until the next
// Await or Release.
func (c *Claim) AwaitPart(ctx context.Context, timeout time.Duration, bytes int) error {
	return c.await(ctx, timeout, bytes, true)
}

func (c *Claim) await(ctx context.Context, timeout time.Duration, bytes int, partial bool) error {
	err := c.budget.await(ctx, timeout, change{c, bytes, partial})
	if err == nil {
		c.used = bytes
	}
	return err
}

// Retry calls attempt, which adds to the claim as it goes. While that ends with [ErrFull], Retry releases what it has added,
// waits as [Claim.Await] does for more than it has wanted, and calls it again. The input of the request must be complete, and
// attempt must not wait for the client, because it may overdraw the budget.
func (c *Claim) Retry(ctx context.Context, timeout time.Duration, attempt func() error) error {
	before, pinned := c.used, false
	c.retrying = true
	defer func() {
		c.floor, c.retrying = 0, false
		c.Shrink(0)
		if pinned {
			c.budget.pin(c, -1)
		}
	}()
	for growth := 2; ; growth = 4 {
		c.floor, c.wanted = before, 0
		err := attempt()
		if c.wanted == 0 || !errors.Is(err, ErrFull) { // ErrFull can be about another claim
			return err
		}
		if !pinned {
			pinned = true
			c.budget.pin(c, 1)
		}
		c.Shrink(c.used - before)
		largest := c.budget.MaxClaim()
		ample := min(before+growth*(c.wanted-before), largest/2)
		if err := c.Await(ctx, timeout, max(c.wanted, min(c.wanted+c.wanted/4, largest), ample)); err != nil {
			return err
		}
		c.used = before
	}
}

// Rewind forgets what the current attempt has added since [Claim.Keep], for a transaction that runs again. The bytes stay reserved.
func (c *Claim) Rewind() { c.used = c.floor }

// Keep exempts what the current attempt has added from Rewind, for an attempt that consists of several transactions.
func (c *Claim) Keep() { c.floor = c.used }
