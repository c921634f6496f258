package redis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/distributedcache/cache"
)

// errOutOfOrder ends a run that has published, and has to wait for its keys and run again.
var errOutOfOrder = errors.New("another transaction with the same keys is publishing")

// publishOrder keeps the messages of conflicting transactions in commit order, although they are a second write. A transaction
// that publishes holds its keys from before its commit until its messages are written. Others do not take part.
//
// A ticket joins the queues of all its keys at once, and so waits only for older ones. There is no deadlock.
type publishOrder struct {
	sent atomic.Uint64 // transactions that have held keys and sent their messages

	mu     sync.Mutex // protects queues, and the fields of their tickets
	queues map[keyHash][]*orderTurn
}

// orderTurn is the tickets that hold a key together, once it is the first of its queue.
type orderTurn struct {
	view    keyView
	tickets []*orderTicket
}

func (turn *orderTurn) admits(view keyView) bool { return view != exclusive && view == turn.view }

type orderTicket struct {
	turns   map[keyHash]*orderTurn
	waiting int           // turns that are not the first
	ready   chan struct{} // closed when waiting reaches 0
}

func (t *orderTicket) holds() bool {
	select {
	case <-t.ready:
		return true
	default:
		return false
	}
}

func (t *orderTicket) covers(use keyUse) bool {
	turn := t.turns[use.key]
	return turn != nil && (turn.view == exclusive || turn.view == use.view)
}

// extend returns a ticket for uses of distinct keys, and whether it is the old one without a change. old may be nil. It keeps its
// place if it can have the new keys at once.
func (o *publishOrder) extend(old *orderTicket, uses []keyUse) (_ *orderTicket, unchanged bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if old != nil {
		uses = slices.DeleteFunc(uses, old.covers)
		needsNewPlace := func(use keyUse) bool { return old.turns[use.key] != nil || !o.isFree(use) }
		if !slices.ContainsFunc(uses, needsNewPlace) {
			o.enqueue(old, uses)
			return old, len(uses) == 0
		}
		o.remove(old)
		uses = withEarlierUses(uses, old)
	}
	t := &orderTicket{turns: make(map[keyHash]*orderTurn, len(uses)), ready: make(chan struct{})}
	o.enqueue(t, uses)
	if t.waiting == 0 {
		close(t.ready)
	}
	return t, false
}

// withEarlierUses adds the keys of an old ticket. One whose view has changed becomes exclusive, since it may keep changing.
func withEarlierUses(uses []keyUse, old *orderTicket) []keyUse {
	for i, use := range uses {
		if old.turns[use.key] != nil {
			uses[i].view = exclusive
			delete(old.turns, use.key)
		}
	}
	for key, turn := range old.turns {
		uses = append(uses, keyUse{key, turn.view})
	}
	return uses
}

// isFree reports whether a use would not have to wait. REQUIRES: o.mu is held.
func (o *publishOrder) isFree(use keyUse) bool {
	queue := o.queues[use.key]
	if len(queue) == 1 {
		return queue[0].admits(use.view)
	}
	return len(queue) == 0
}

// enqueue adds a ticket to the ends of queues. REQUIRES: o.mu is held.
func (o *publishOrder) enqueue(t *orderTicket, uses []keyUse) {
	for _, use := range uses {
		queue := o.queues[use.key]
		if len(queue) == 0 || !queue[len(queue)-1].admits(use.view) {
			queue = append(queue, &orderTurn{view: use.view})
			o.queues[use.key] = queue
		}
		turn := queue[len(queue)-1]
		turn.tickets = append(turn.tickets, t)
		t.turns[use.key] = turn
		if len(queue) > 1 {
			t.waiting++
		}
	}
}

// remove takes a ticket out of its queues. REQUIRES: o.mu is held.
func (o *publishOrder) remove(t *orderTicket) {
	for key, turn := range t.turns {
		turn.tickets = slices.DeleteFunc(turn.tickets, func(other *orderTicket) bool { return other == t })
		if len(turn.tickets) > 0 {
			continue
		}
		at := slices.Index(o.queues[key], turn)
		queue := slices.Delete(o.queues[key], at, at+1)
		if len(queue) == 0 {
			delete(o.queues, key)
			continue
		}
		o.queues[key] = queue
		if at == 0 {
			queue[0].begin()
		}
	}
}

// begin gives the key to the tickets of a turn that has become the first.
func (turn *orderTurn) begin() {
	for _, t := range turn.tickets {
		t.waiting--
		if t.waiting == 0 {
			close(t.ready)
		}
	}
}

// publisher is the place of one transaction in a publishOrder, across its runs.
type publisher struct {
	order  *publishOrder
	ticket *orderTicket // nil until a run publishes
	// These are from before the snapshot of the current run.
	sent uint64
	held bool
}

// begin waits for the keys that earlier runs have needed.
func (p *publisher) begin(ctx context.Context) error {
	if p.ticket != nil {
		select {
		case <-p.ticket.ready:
			p.held = true
		case <-ctx.Done():
			return fmt.Errorf("%w: %v", cache.ErrUnavailable, errOutOfOrder)
		}
	}
	p.sent = p.order.sent.Load()
	return nil
}

// secure returns errOutOfOrder unless a finished run may commit. It never waits, since a run can hold up other transactions.
func (p *publisher) secure(t *txn) error {
	if len(t.published) == 0 || len(t.publisherKeys) == 0 {
		return nil
	}
	var unchanged bool
	p.ticket, unchanged = p.order.extend(p.ticket, mergeUses(t.publisherKeys))
	p.held = p.held && unchanged
	// A commit checks the reads. Without one, they may be older than messages that were sent before the keys were taken.
	readsAreCurrent := t.hasWrites || p.held || p.order.sent.Load() == p.sent
	if !p.ticket.holds() || !readsAreCurrent {
		return errOutOfOrder
	}
	return nil
}

// awaited returns the keys that others hold before this transaction.
func (p *publisher) awaited() (keys []keyHash) {
	p.order.mu.Lock()
	defer p.order.mu.Unlock()
	for key, turn := range p.ticket.turns {
		if p.order.queues[key][0] != turn {
			keys = append(keys, key)
		}
	}
	return keys
}

// end releases the keys.
func (p *publisher) end() {
	if p.ticket == nil {
		return
	}
	p.order.sent.Add(1)
	p.order.mu.Lock()
	defer p.order.mu.Unlock()
	p.order.remove(p.ticket)
}
