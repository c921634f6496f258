package inflight

import (
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// turnPoll is how long a request waits for its turn before it has to be repeated. It is below the router's timeout for one attempt.
	turnPoll = 200 * time.Millisecond
	// turnLease is how long a turn may last. A longer turn suggests that its node is dead, or that its transaction waits for an
	// unavailable shard.
	turnLease = 600 * time.Millisecond
)

// NewClusterQueue returns the Queue that orders the conflicting transactions of all nodes. It has room for the requests of 32 nodes.
func NewClusterQueue() *Queue { return NewQueue(32*maxWaitingTurns, turnLease) }

// Handle serves a request that Turns has sent. Requests are idempotent.
func (q *Queue) Handle(ctx context.Context, id base.RequestID, request []byte) ([]byte, error) {
	m, err := decodeTurnMessage(request)
	if err != nil {
		return nil, err
	}
	if !m.waiting {
		q.leaveByID(id)
		return turnMessage{}.encode(), nil
	}
	w := q.joinByID(id, mergeUses(m.uses))
	if w == nil {
		return nil, fmt.Errorf("%w: %d transactions are waiting for their turn", base.ErrOverloaded, q.limit)
	}
	awaitClosed(ctx, w.ready, turnPoll)
	return turnMessage{waiting: !isClosed(w.ready), uses: w.contended}.encode(), nil
}

// joinByID returns the waiter of a transaction, and creates it if needed. It returns nil if the queue is full.
func (q *Queue) joinByID(id base.RequestID, uses []use) *Waiter {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.endStalled()
	w := q.byID[id]
	if w == nil {
		if w = q.join(uses); w != nil {
			q.byID[id] = w
		}
	}
	return w
}

func (q *Queue) leaveByID(id base.RequestID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if w := q.byID[id]; w != nil {
		q.leave(w, nil)
		delete(q.byID, id)
	}
}
