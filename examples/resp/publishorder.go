package resp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache"
)

// errOutOfOrder ends a run that has published, and has to wait for its keys and run again.
var errOutOfOrder = errors.New("another transaction with the same keys is publishing")

// publishOrder keeps the messages of conflicting transactions in commit order, although they are a second write. A transaction
// that publishes holds its keys from before its commit until its messages are written. Others do not take part.
//
// A ticket joins the queues of all its keys at once, so there is no deadlock.
type publishOrder struct {
	sent atomic.Uint64 // transactions that have held keys and sent their messages

	mu     sync.Mutex // protects queues, and the fields of their tickets
	queues map[keyHash][]*orderTicket
}

// keyHash stands for a primary. A collision only makes a transaction wait.
type keyHash uint64

type orderTicket struct {
	keys    []keyHash
	waiting int           // keys at which it is not the first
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

// extend returns a ticket for sorted keys, and whether it is the old one without a change. old may be nil. It keeps its
// place unless another ticket has one of the new keys.
func (o *publishOrder) extend(old *orderTicket, keys []keyHash) (_ *orderTicket, unchanged bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	t := old
	if old != nil {
		keys = slices.DeleteFunc(keys, func(key keyHash) bool { return slices.Contains(o.queues[key], old) })
		if slices.ContainsFunc(keys, func(key keyHash) bool { return o.queues[key] != nil }) {
			o.remove(old)
			t, keys = nil, append(keys, old.keys...)
		}
	}
	if t == nil {
		t = &orderTicket{ready: make(chan struct{})}
	}
	for _, key := range keys {
		if o.queues[key] != nil {
			t.waiting++
		}
		o.queues[key] = append(o.queues[key], t)
	}
	t.keys = append(t.keys, keys...)
	if t != old && t.waiting == 0 {
		close(t.ready)
	}
	return t, len(keys) == 0
}

// remove takes a ticket out of its queues. REQUIRES: o.mu is held.
func (o *publishOrder) remove(t *orderTicket) {
	for _, key := range t.keys {
		wasFirst := o.queues[key][0] == t
		queue := slices.DeleteFunc(o.queues[key], func(other *orderTicket) bool { return other == t })
		if len(queue) == 0 {
			delete(o.queues, key)
			continue
		}
		o.queues[key] = queue
		if next := queue[0]; wasFirst {
			next.waiting--
			if next.waiting == 0 {
				close(next.ready)
			}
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
	slices.Sort(t.publisherKeys)
	var unchanged bool
	p.ticket, unchanged = p.order.extend(p.ticket, slices.Compact(t.publisherKeys))
	p.held = p.held && unchanged
	// A commit checks the reads. Without one, they may be older than messages that were sent before the keys were taken.
	readsAreCurrent := t.hasWrites || p.held || p.order.sent.Load() == p.sent
	if !p.ticket.holds() || !readsAreCurrent {
		return errOutOfOrder
	}
	return nil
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

// noteKeys records the keys of a command, which has primaries in their place, if it is part of an EXEC or a script.
func (t *txn) noteKeys(cmd *command, args arguments) {
	nested := t.call != nil && t.call.cmd != cmd
	if at := cmd.keys; at.first > 0 && nested {
		for i := at.first; i <= at.lastIn(args); i += at.step {
			t.publisherKeys = append(t.publisherKeys, keyHash(xxhash.Sum64(args[i])))
		}
	}
}

// noteWatched is noteKeys for a watched key.
func (t *txn) noteWatched(key string) {
	t.publisherKeys = append(t.publisherKeys, keyHash(xxhash.Sum64String(key)))
}
