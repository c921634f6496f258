package inflight

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// turnPoll is how long a request waits for its turn before it has to be repeated. It is below the router's timeout for one attempt.
	turnPoll = 200 * time.Millisecond
	// turnLease is how long a turn may last. After that its node may be dead, or its transaction may be waiting for an unavailable shard.
	turnLease = 600 * time.Millisecond
	// maxTickets bounds the transactions in a TurnQueue: maxWaitingTurns from each of 32 nodes.
	maxTickets = 32 * maxWaitingTurns
)

// TurnQueue orders the conflicting transactions of all nodes, see Turns. A transaction gets its turn when no earlier one uses any of its
// keys in a conflicting mode. It joins the lines of all its keys in one step, so there is no deadlock.
//
// The zero value is ready for use, and its methods may be called concurrently.
type TurnQueue struct {
	mu      sync.Mutex // protects the fields below, and the tickets
	tickets map[base.RequestID]*ticket
	lines   map[uint64][]place // by key, in order of arrival; none is empty
	checked time.Time          // when endStalled last ran
}

// ticket is a transaction in a TurnQueue.
type ticket struct {
	uses      []use
	contended []use // those for which it has had to wait
	blocked   int   // lines in which it still waits
	granted   time.Time
	ready     chan struct{} // closed when granted is set
}

// place is a ticket in the line of one key.
type place struct {
	ticket *ticket
	mode   useMode
	waits  bool
}

// Handle serves a request of Turns. A request may be repeated.
func (q *TurnQueue) Handle(ctx context.Context, id base.RequestID, request []byte) ([]byte, error) {
	m, err := decodeTurnMessage(request)
	if err != nil {
		return nil, err
	}
	if !m.waiting {
		q.leave(id)
		return turnMessage{}.encode(), nil
	}
	t := q.join(id, mergeUses(m.uses))
	if t == nil {
		return nil, fmt.Errorf("%w: %d transactions are waiting for their turn", base.ErrOverloaded, maxTickets)
	}
	response := turnMessage{waiting: true, uses: t.contended}
	select {
	case <-t.ready:
		response.waiting = false
	case <-time.After(turnPoll):
	case <-ctx.Done():
	}
	return response.encode(), nil
}

// join returns the ticket of a transaction, and creates it if needed. It returns nil if the queue is full.
func (q *TurnQueue) join(id base.RequestID, uses []use) *ticket {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.endStalled()
	if t := q.tickets[id]; t != nil || len(q.tickets) >= maxTickets {
		return t
	}
	if q.tickets == nil {
		q.tickets = map[base.RequestID]*ticket{}
		q.lines = map[uint64][]place{}
	}
	t := &ticket{uses: uses, ready: make(chan struct{})}
	q.tickets[id] = t
	for _, u := range uses {
		line := q.lines[u.key]
		waits := len(line) > 0 && (line[len(line)-1].waits || u.mode.conflicts(line[0].mode))
		if waits {
			t.contended = append(t.contended, u)
			t.blocked++
		}
		q.lines[u.key] = append(line, place{t, u.mode, waits})
	}
	if t.blocked == 0 {
		t.grant()
	}
	return t
}

func (t *ticket) grant() {
	if t.granted.IsZero() {
		t.granted = time.Now()
		close(t.ready)
	}
}

func (q *TurnQueue) leave(id base.RequestID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if t := q.tickets[id]; t != nil {
		q.leaveLines(t)
		delete(q.tickets, id)
	}
}

// leaveLines lets a ticket, and those that wait only for it, proceed. REQUIRES: q.mu is held.
func (q *TurnQueue) leaveLines(t *ticket) {
	t.grant()
	for _, u := range t.uses {
		line := slices.DeleteFunc(q.lines[u.key], func(p place) bool { return p.ticket == t })
		if len(line) == 0 {
			delete(q.lines, u.key)
			continue
		}
		q.lines[u.key] = line
		advance(line)
	}
	t.uses = nil
}

// advance ends the wait of the first place of a line, and of those behind it that can use the key with it.
func advance(line []place) {
	for i := range line {
		p := &line[i]
		if i > 0 && p.mode.conflicts(line[0].mode) {
			return
		}
		if !p.waits {
			continue
		}
		p.waits = false
		p.ticket.blocked--
		if p.ticket.blocked == 0 {
			p.ticket.grant()
		}
	}
}

// endStalled ends the turns that have outlasted their lease, and lets everyone in their lines proceed. Many of those may have the same
// problem, and the rest must not wait a lease for each. REQUIRES: q.mu is held.
func (q *TurnQueue) endStalled() {
	if time.Since(q.checked) < turnPoll/4 {
		return
	}
	q.checked = time.Now()
	for id, t := range q.tickets {
		if t.granted.IsZero() || time.Since(t.granted) < turnLease {
			continue
		}
		for _, u := range t.uses {
			line := q.lines[u.key]
			delete(q.lines, u.key)
			for _, p := range line {
				q.leaveLines(p.ticket)
			}
		}
		delete(q.tickets, id)
	}
}
