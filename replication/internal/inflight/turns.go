package inflight

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

const (
	// ConflictsBeforeTurn is how many conflicts a call meets before it waits for its turn. The first is often with the caller's previous
	// transaction, whose commit is still on its way.
	ConflictsBeforeTurn = 2
	// handoverRetries is how often an attempt that has waited for its turn retries a locked shard immediately, keeping its other
	// locks. The lock probably belongs to its predecessor, whose commit is in flight. The retries are bounded, so they cannot
	// deadlock.
	handoverRetries = 2
	// contendedFor is how long a key counts as contended after a transaction had to wait for it. New transactions on such a key
	// queue before their first attempt.
	contendedFor = 500 * time.Millisecond
	// maxContended bounds the keys that a node remembers as contended.
	maxContended = 4096
	// maxWaitingTurns bounds the requests of a node that wait at the queue. It is a quarter of what a connection carries at a time.
	maxWaitingTurns = 256
	// turnTimeout bounds one request to the queue. After a failure, the node does not use the queue for turnsPause.
	turnTimeout = turnPoll + 300*time.Millisecond
	turnsPause  = 5 * time.Second
	// turnSharing is how long further Updates of a node may join its turn. It leaves most of turnLease for their commits.
	turnSharing = 100 * time.Millisecond
)

// TurnSender is how Turns reaches the Queue of the cluster.
type TurnSender interface {
	// AskTurn returns the response of Queue.Handle.
	AskTurn(ctx context.Context, id base.RequestID, request []byte) ([]byte, error)
	// Background is Shards.Background.
	Background(ctx context.Context, fn func(context.Context)) bool
}

// Turns is a node's client of the cluster's Queue. It makes transactions that keep conflicting run one after another, instead of
// taking locks from each other. It affects only speed: the shards check and lock as always, and transactions continue without a
// turn if the queue fails. Its methods may be called concurrently.
type Turns struct {
	sender  TurnSender
	timeout base.CallTimeout
	slots   chan struct{} // one element for each waiting request

	mu          sync.Mutex           // protects the fields below
	contended   map[uint64]time.Time // by key hash: until when the key counts as contended
	calmAt      time.Time            // the latest of these times
	pausedUntil time.Time
}

// NewTurns returns the Turns of a node. timeout bounds the wait of a call without a deadline.
func NewTurns(sender TurnSender, timeout base.CallTimeout) *Turns {
	return &Turns{sender: sender, timeout: timeout, slots: make(chan struct{}, maxWaitingTurns), contended: map[uint64]time.Time{}}
}

// Turn is the right to run that the cluster's Queue has granted to one transaction. Updates that queue behind that transaction
// on its node can share the turn. A nil *Turn means no turn.
type Turn struct {
	sender  TurnSender
	id      base.RequestID
	uses    []use
	waited  bool
	granted time.Time
	sharers atomic.Int64  // holders in addition to the first; negative once all have called End
	ended   chan struct{} // closed once the queue has been told that the turn is over
}

// Uncontended reports whether no key is contended.
func (t *Turns) Uncontended() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Now().After(t.calmAt)
}

// Contended reports whether transactions have lately waited for a key of txn, other than those that turn covers. turn may be nil.
func (t *Turns) Contended(txn *logentry.Txn, turn *Turn) bool {
	if t.Uncontended() {
		return false
	}
	uses, now := usesOf(txn, nil), time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(uses, func(u use) bool { return now.Before(t.contended[u.key]) && !turn.covers(u) })
}

// Await waits for the turn of a transaction that holds no locks. The caller must end the turn. Await returns nil if the
// transaction has to continue without a turn. An error means that the call has timed out, and nothing was applied.
func (t *Turns) Await(ctx context.Context, txn *logentry.Txn) (*Turn, error) {
	return t.await(ctx, usesOf(txn, nil))
}

func (t *Turns) await(ctx context.Context, uses []use) (*Turn, error) {
	if len(uses) == 0 {
		return nil, nil
	}
	bounded, cancel := t.timeout.Bound(ctx)
	defer cancel()
	var turn *Turn
	select {
	case t.slots <- struct{}{}:
		turn = t.poll(bounded, uses)
		<-t.slots
	case <-bounded.Done():
	}
	if turn == nil && bounded.Err() != nil {
		return nil, NotApplied(fmt.Errorf("%w: blocked by other transactions: %w", base.ErrUnavailable, t.timeout.Ended(ctx)))
	}
	return turn, nil
}

// poll asks the queue until it grants a turn. It returns nil if the queue fails or the context ends.
func (t *Turns) poll(ctx context.Context, uses []use) *Turn {
	if t.paused() {
		return nil
	}
	turn := &Turn{sender: t.sender, id: base.NewRequestID(), uses: uses, ended: make(chan struct{})}
	for {
		response, err := turn.ask(ctx, turnMessage{waiting: true, uses: uses})
		if err != nil && ctx.Err() == nil {
			t.pause()
		}
		if err != nil || ctx.Err() != nil {
			turn.End(ctx)
			return nil
		}
		t.noteContended(response.uses)
		if !response.waiting {
			turn.waited = len(response.uses) > 0
			turn.granted = time.Now()
			return turn
		}
	}
}

func (t *Turns) paused() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Now().Before(t.pausedUntil)
}

func (t *Turns) pause() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pausedUntil = time.Now().Add(turnsPause)
}

func (t *Turns) noteContended(uses []use) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.contended)+len(uses) > maxContended {
		clear(t.contended)
	}
	for _, u := range uses {
		t.calmAt = time.Now().Add(contendedFor)
		t.contended[u.key] = t.calmAt
	}
}

func (t *Turn) ask(ctx context.Context, request turnMessage) (turnMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	response, err := t.sender.AskTurn(ctx, t.id, request.encode())
	if err != nil {
		return turnMessage{}, err
	}
	return decodeTurnMessage(response)
}

// Waited reports whether the turn came after that of a conflicting transaction.
func (t *Turn) Waited() bool { return t != nil && t.waited }

// covers reports whether the turn keeps out all transactions that conflict with a use.
func (t *Turn) covers(u use) bool {
	if t == nil {
		return false
	}
	held, found := findUse(t.uses, u.key)
	return found && (held.mode == useExclusive || held.mode == u.mode)
}

// admits reports whether a call that has waited on this node since queuedAt may share the turn. Calls that arrived after the
// turn was granted must let other nodes go first.
func (t *Turn) admits(queuedAt time.Time) bool {
	return !queuedAt.After(t.granted) && time.Since(t.granted) < turnSharing
}

// share adds a holder to the turn, who must call End. It returns false if the turn is already over.
func (t *Turn) share() bool {
	for n := t.sharers.Load(); n >= 0; n = t.sharers.Load() {
		if t.sharers.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

// End lets the next transactions run, once all that share the turn have called it.
func (t *Turn) End(ctx context.Context) {
	if t == nil || t.sharers.Add(-1) != -1 {
		return
	}
	t.sender.Background(ctx, func(ctx context.Context) {
		_, _ = t.ask(ctx, turnMessage{}) // if this fails, the queue ends the turn after turnLease
		close(t.ended)
	})
}
