package memory

import (
	"cmp"
	"context"
	"slices"
	"time"
)

const (
	// checksPerTimeout is how often a waiter looks for stalled accounts and for its own timeout.
	checksPerTimeout = 16
	// maxTimeouts bounds the wait in a queue that keeps moving.
	maxTimeouts = 12
)

// waiter is a change in the queue of a budget. The owner of its claim is blocked, so the budget may change the claim.
type waiter struct {
	change
	arrived time.Time
	timeout time.Duration
	done    chan error // buffered
}

// await makes a change, and waits for its turn if necessary. It takes b.mu.
func (b *Budget) await(ctx context.Context, timeout time.Duration, ch change) error {
	if b.try(ch) {
		return nil
	}
	if ch.bytes > b.MaxClaim() {
		return errNeverFits
	}
	w := &waiter{change: ch, arrived: time.Now(), timeout: timeout, done: make(chan error, 1)}
	b.enqueue(w)
	interval := max(timeout/checksPerTimeout, time.Millisecond)
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		b.check(interval)
		select {
		case err := <-w.done:
			return err
		case <-ticker.C:
		case <-ctx.Done():
			b.withdraw(w)
			return <-w.done
		}
	}
}

// enqueue takes b.mu.
func (b *Budget) enqueue(w *waiter) {
	b.mu.Lock()
	defer b.mu.Unlock()
	h := w.claim.holding
	h.pins++
	h.waiters++
	b.updateTicket(h)
	at, _ := slices.BinarySearchFunc(b.queue, h.ticket+1, func(other *waiter, ticket uint64) int {
		return cmp.Compare(other.claim.holding.ticket, ticket)
	})
	b.queue = slices.Insert(b.queue, at, w)
	b.dispatch()
}

// withdraw ends a wait, unless it has ended. It takes b.mu.
func (b *Budget) withdraw(w *waiter) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if at := slices.Index(b.queue, w); at >= 0 {
		b.queue = slices.Delete(b.queue, at, at+1)
		b.finish(w, ErrTimeout)
		b.dispatch()
	}
}

// finish wakes a waiter that is leaving the queue.
func (b *Budget) finish(w *waiter, err error) {
	h := w.claim.holding
	h.pins--
	h.waiters--
	b.updateTicket(h)
	if w.claim.account != nil {
		w.claim.account.forgive() // its client could not continue meanwhile
	}
	w.done <- err
}

// pin adds to the reasons for which a claim keeps its place in the order. It takes b.mu.
func (b *Budget) pin(c *Claim, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c.holding.pins += n
	b.updateTicket(c.holding)
}

// dispatch serves the waiters that can continue, in order, and ends the waits that have timed out.
func (b *Budget) dispatch() {
	b.endPrivileges()
	b.blocked, b.tight = 0, false
	if len(b.queue) == 0 {
		return
	}
	now := time.Now()
	b.queue = slices.DeleteFunc(b.queue, func(w *waiter) bool {
		h, lacks := w.claim.holding, b.shortageOf(w)
		switch {
		case lacks == none:
			b.apply(w.change)
			b.moved = now
			b.finish(w, nil)
			return true
		case b.expired(w, now):
			if h.counted > smallBytes { // the others can use what it will release
				b.moved = now
			}
			b.finish(w, ErrTimeout)
			return true
		case lacks != ofPartial && b.blocked == 0:
			b.blocked = h.ticket
		}
		b.tight = b.tight || lacks == ofAll
		return false
	})
}

// endPrivileges takes back the roles that are no longer needed.
func (b *Budget) endPrivileges() {
	withinLimits := b.used <= b.size && b.large <= b.MaxClaim()
	repaid := b.overdrawn != nil && b.overdrawn.counted == 0
	if withinLimits || repaid {
		b.overdrawn = nil
	}
	if h := b.finisher; h != nil && (h.partial == 0 || b.partial <= b.partialLimit(h.counted)) {
		b.finisher = nil
	}
}

// shortageOf is shortage for a waiter. If others may need the memory that the waiter holds, it gets a role that lets it continue.
func (b *Budget) shortageOf(w *waiter) shortage {
	h, lacks := w.claim.holding, b.shortage(w.change)
	smallMatters := h.counted > 0 && (b.tight || lacks == ofAll)
	inTheWay := h.counted > smallBytes || smallMatters
	switch {
	case lacks == none:
	case w.claim.retrying && inTheWay:
		if lacks == ofTurn {
			return none
		}
		if b.overdrawn == nil {
			b.overdrawn = h
			return none
		}
	case !w.claim.retrying && b.finisher == nil:
		isNext := lacks == ofPartial && !b.behind(h)
		holdsInput := inTheWay && h.partial > 0
		if isNext || holdsInput {
			b.finisher = h
			return b.shortage(w.change)
		}
	}
	return lacks
}

// expired reports whether a waiter has timed out. If the queue is stuck, those who hold memory give up first.
func (b *Budget) expired(w *waiter, now time.Time) bool {
	timeout := w.timeout
	switch h := w.claim.holding; {
	case h == b.finisher && h.counted > b.MaxClaim()/2: // it has outgrown the room that is kept for it
		timeout /= 8
	case h.counted > smallBytes:
		timeout -= timeout / 4
	}
	waited := now.Sub(w.arrived)
	return min(waited, now.Sub(b.moved)) >= timeout || waited/maxTimeouts >= w.timeout
}

// check closes stalled accounts and ends expired waits, unless that was done within an interval. It takes b.mu.
func (b *Budget) check(interval time.Duration) {
	var stalled []*Account
	b.mu.Lock()
	if now := time.Now(); len(b.queue) > 0 && now.Sub(b.checked) >= interval/2 {
		b.checked = now
		stalled = b.chooseStalled(now)
		b.dispatch()
	}
	b.mu.Unlock()
	for _, a := range stalled {
		a.disconnect()
	}
}
