package inflight

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

const (
	// A transaction counts as large if it exceeds largeBytes. maxLargeBytes bounds the total memory of the large transactions
	// that are waiting, and maxSmallBytes that of the small ones. A large transaction that does not fit waits before its values
	// are copied. A small transaction that does not fit is refused.
	maxLargeBytes = 64 << 20
	maxSmallBytes = 64 << 20
	largeBytes    = 4 << 10
	// minWaitingBytes is the lowest memory budget. It has room for two of the largest batches that a log commits at once.
	minWaitingBytes = 8 << 20
	// minRetryAfter and maxRetryAfter bound the RetryAfter that is suggested to a refused caller.
	minRetryAfter = time.Millisecond
	maxRetryAfter = 5 * time.Second
	// minAhead is the minimum queued work (see the function work) at which a transaction can be refused because of its expected
	// wait. Less work fits into one batch, whose duration depends on the disk rather than on the queue.
	minAhead = 256
	// waitMargin is a safety margin: a caller's deadline must exceed the expected wait by 1/waitMargin of that wait. A late
	// response is wasted work, and waits vary under overload.
	waitMargin = 4
)

// Admission limits the number and the total size of the transactions that wait in a log. It also refuses transactions that would
// not be decided before their deadline. It is safe for concurrent use.
type Admission struct {
	limit   int64
	budget  int64 // memory budget for large transactions, and separately for small ones
	timeout base.CallTimeout
	waiting atomic.Int64
	bytes   atomic.Int64
	large   atomic.Int64 // the part of bytes that belongs to large transactions
	refused atomic.Int64
	pace    pace
	copied  *semaphore.Weighted // bytes of large transactions whose values are copied
	pool    sync.Pool           // of *Pending
	// Waited measures how long transactions wait until the log takes them. It samples every transaction that arrives while
	// nothing is waiting, and about one in 16 of the others.
	Waited base.Timer
	// Decided is called for each sampled transaction before its caller gets the result, with the time at which the log took it.
	// It may be nil, and must be set before the first transaction is admitted.
	Decided func(shard base.ShardID, taken time.Time)
}

// NewAdmission returns an Admission for at most limit waiting transactions. timeout applies to callers
// without a deadline.
func NewAdmission(limit int, timeout base.CallTimeout) *Admission {
	return NewAdmissionWithBudget(limit, maxLargeBytes, timeout)
}

// NewAdmissionWithBudget is NewAdmission with a memory budget, for a node with little memory. The budget applies to large and to small
// transactions separately, and is clamped between minWaitingBytes and maxLargeBytes.
func NewAdmissionWithBudget(limit int, budget int64, timeout base.CallTimeout) *Admission {
	budget = min(max(budget, minWaitingBytes), maxLargeBytes)
	a := &Admission{limit: int64(limit), budget: budget, timeout: timeout, pace: pace{began: time.Now()}, copied: semaphore.NewWeighted(budget)}
	a.pace.retryRate.Store(maxRetryRate)
	a.pool.New = func() any { return &Pending{done: make(chan error, 1)} }
	return a
}

// Enter admits a transaction and copies its values. It refuses the transaction if too many are waiting, or if the expected wait
// is too long for the deadline of ctx.
func (a *Admission) Enter(ctx context.Context, txn *logentry.Txn) (*Pending, error) {
	bytes := txnBytes(txn)
	n, total := a.enter(bytes)
	held, err := a.admit(ctx, txn, bytes, n-1, total-bytes)
	if err != nil {
		a.leave(bytes, 0)
		return nil, err
	}
	if n == 1 {
		a.pace.start()
	}
	p := a.pending(txn, bytes)
	p.deadline, _ = ctx.Deadline()
	p.held = held
	if n%16 == 1 {
		p.entered = time.Now()
	}
	return p, nil
}

// Reserve is Enter for a transaction whose parts are admitted by Force later. The caller calls
// release when the transaction has ended.
func (a *Admission) Reserve(ctx context.Context, txn *logentry.Txn) (release func(), _ error) {
	held, err := a.admit(ctx, txn, txnBytes(txn), a.waiting.Load(), a.bytes.Load())
	return func() { a.copied.Release(held) }, err
}

// Check returns an error if a small transaction would be refused now. Under overload, that saves the work of building a
// transaction which Enter would only refuse.
func (a *Admission) Check(ctx context.Context) error {
	if c := a.checkBacklog(ctx, 0, a.waiting.Load(), a.bytes.Load()); c != nil {
		return a.Overloaded(c)
	}
	return nil
}

// checkBacklog returns an error if too much work is queued ahead of a transaction of the given size. waiting and waitingBytes
// are the number and the size of the transactions ahead of it.
func (a *Admission) checkBacklog(ctx context.Context, bytes, waiting, waitingBytes int64) *overloadError {
	wait := time.Duration(0)
	deadline, hasDeadline := ctx.Deadline()
	if ahead := work(waiting, waitingBytes); hasDeadline && ahead >= minAhead {
		wait = a.pace.delay(ahead)
	}
	full := waiting >= a.limit || bytes <= largeBytes && waitingBytes-a.large.Load() >= min(a.budget, maxSmallBytes)
	if full || wait > 0 && time.Until(deadline) < wait+wait/waitMargin {
		return &overloadError{writes: waiting, bytes: waitingBytes, wait: wait}
	}
	return nil
}

// admit refuses a transaction or copies its values. held is the amount that it has acquired from a.copied.
func (a *Admission) admit(ctx context.Context, txn *logentry.Txn, bytes, waiting, waitingBytes int64) (held int64, _ error) {
	if c := a.checkBacklog(ctx, bytes, waiting, waitingBytes); c != nil {
		return 0, a.Overloaded(c)
	}
	if bytes > largeBytes {
		held = min(bytes, a.budget)
		if !a.copied.TryAcquire(held) {
			ctx, cancel := a.timeout.Bound(ctx)
			defer cancel()
			if err := a.copied.Acquire(ctx, held); err != nil {
				return 0, gaveUp(base.Ended(ctx))
			}
		}
	}
	txn.Own()
	return held, nil
}

// overloadError is the cause of a refusal. Its text is formatted on demand, because under overload most calls fail with it.
type overloadError struct {
	writes, bytes int64
	wait          time.Duration
}

// Error describes the queued work.
func (e *overloadError) Error() string {
	if e.wait == 0 {
		return fmt.Sprintf("%v: %d writes of %d bytes are waiting", base.ErrOverloaded, e.writes, e.bytes)
	}
	return fmt.Sprintf("%v: %d writes of %d bytes are waiting, which will take about %v", base.ErrOverloaded, e.writes, e.bytes, e.wait)
}

// Unwrap returns base.ErrOverloaded.
func (e *overloadError) Unwrap() error { return base.ErrOverloaded }

// Force admits a transaction that must not be refused.
func (a *Admission) Force(txn *logentry.Txn) *Pending {
	txn.Own()
	bytes := txnBytes(txn)
	a.enter(bytes)
	return a.pending(txn, bytes)
}

func (a *Admission) pending(txn *logentry.Txn, bytes int64) *Pending {
	p := a.pool.Get().(*Pending)
	p.Txn, p.Bytes, p.Err, p.deadline, p.held = txn, bytes, nil, time.Time{}, 0
	p.entered, p.Touches = time.Time{}, txn.Touches()
	p.state.Store(stateQueued)
	return p
}

// Overloaded counts a refusal and returns its error. The error's RetryAfter allows for the queued work and for the retries of
// callers that were refused earlier. Retries are thereby spread over time, and arrive at the rate that the log can handle.
func (a *Admission) Overloaded(cause error) *base.Error {
	a.refused.Add(1)
	e := NotApplied(cause)
	e.RetryAfter = min(max(a.pace.scheduleRetry(work(a.waiting.Load(), a.bytes.Load())), minRetryAfter), maxRetryAfter)
	e.RetryAfter += rand.N(e.RetryAfter/2) - e.RetryAfter/4
	return e
}

// enter counts a transaction as waiting. It returns the number and the size of all waiting transactions, including this one.
func (a *Admission) enter(bytes int64) (waiting, total int64) {
	if bytes > largeBytes {
		a.large.Add(bytes)
	}
	waiting, total = a.waiting.Add(1), a.bytes.Add(bytes)
	a.pace.waiting(work(waiting, total))
	return waiting, total
}

// leave stops counting a transaction as waiting, and reports whether any others still wait.
func (a *Admission) leave(bytes, held int64) (left bool) {
	if held > 0 {
		a.copied.Release(held)
	}
	total := a.bytes.Add(-bytes)
	if bytes > largeBytes {
		a.large.Add(-bytes)
	}
	waiting := a.waiting.Add(-1)
	a.pace.waiting(work(waiting, total))
	return waiting > 0
}

// InFlight returns how many transactions are waiting, and how many were refused.
func (a *Admission) InFlight() (waiting, refused int64) {
	return a.waiting.Load(), a.refused.Load()
}

// txnBytes estimates the memory that a waiting transaction uses.
func txnBytes(txn *logentry.Txn) int64 {
	const perWrite = 64 // overhead in addition to the key and value
	n := 0
	for i := range txn.Parts {
		cmd := &txn.Parts[i].Command
		for j := range cmd.Writes {
			n += cmd.Writes[j].Bytes() + perWrite
		}
		for j := range cmd.Reads {
			n += cmd.Reads[j].Key.Bytes()
		}
		n += perWrite*(len(cmd.Reads)+len(cmd.Ranges)+len(cmd.Sweep.Expired)) + 8*len(cmd.Step.Outcome.Versions) + 16*len(cmd.DropRecords)
		n += len(cmd.Policy) + cmd.Site.Bytes() + cmd.Guards.Bytes()
	}
	return int64(n)
}
