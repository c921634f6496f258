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
	// maxLargeBytes bounds the memory that the large ones among the waiting transactions hold
	// together, those of more than largeBytes. One that does not fit in waits before its values
	// are copied. A small one that does not fit into maxSmallBytes is refused.
	maxLargeBytes = 64 << 20
	maxSmallBytes = 64 << 20
	largeBytes    = 4 << 10
	// minWaitingBytes is room for two of the largest groups of a log.
	minWaitingBytes = 8 << 20
	// minRetryAfter and maxRetryAfter bound the advice to an overloaded caller.
	minRetryAfter = time.Millisecond
	maxRetryAfter = 5 * time.Second
	// minAhead is the least work in the queue for which a transaction is refused because of the
	// expected wait: less fits in one group, whose time depends on the disk.
	minAhead = 256
	// waitMargin is the part of the expected wait, as a divisor, that a caller must have left after
	// it: a late answer is wasted work, and in an overload waits vary.
	waitMargin = 4
)

// Admission bounds the transactions that wait in a log, in number and in bytes, and refuses
// those whose callers would be gone before the answer. It is safe for concurrent use.
type Admission struct {
	limit   int64
	most    int64 // bytes of large transactions, and as many of small ones
	timeout base.CallTimeout
	waiting atomic.Int64
	bytes   atomic.Int64
	large   atomic.Int64 // of these, bytes of large transactions
	refused atomic.Int64
	pace    pace
	copied  *semaphore.Weighted // bytes of large transactions whose values are copied
	pool    sync.Pool           // of *Pending
	// Waited counts how long transactions waited until the log took them. Measured are those that
	// come while nothing waits, and about one in 16 others.
	Waited base.Timer
	// Decided is called with the time when the log took one that is measured, before its caller
	// gets the answer. It may be nil, and is set before the first is let in.
	Decided func(shard base.ShardID, taken time.Time)
}

// NewAdmission returns an Admission for at most limit waiting transactions. timeout applies to callers
// without a deadline.
func NewAdmission(limit int, timeout base.CallTimeout) *Admission {
	return NewSmallAdmission(limit, maxLargeBytes, timeout)
}

// NewSmallAdmission is NewAdmission for a node with little memory: of the large transactions that wait, and of the
// small ones, at most so many bytes are held, if that is less than usual.
func NewSmallAdmission(limit int, most int64, timeout base.CallTimeout) *Admission {
	most = min(max(most, minWaitingBytes), maxLargeBytes)
	a := &Admission{limit: int64(limit), most: most, timeout: timeout, pace: pace{began: time.Now()}, copied: semaphore.NewWeighted(most)}
	a.pace.returns.Store(maxReturn)
	a.pool.New = func() any { return &Pending{done: make(chan error, 1)} }
	return a
}

// Enter admits a transaction and copies its values, or refuses it: if too many wait, or if the
// expected wait is too long for the deadline of ctx.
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

// Check returns why a small transaction would be refused now. In an overload its caller is spared the work
// that comes before Enter, and the node too.
func (a *Admission) Check(ctx context.Context) error {
	if c := a.crowded(ctx, 0, a.waiting.Load(), a.bytes.Load()); c != nil {
		return a.Overloaded(c)
	}
	return nil
}

// crowded returns what is ahead of a transaction if that is too much. waiting and waitingBytes are those
// in front of it.
func (a *Admission) crowded(ctx context.Context, bytes, waiting, waitingBytes int64) *overloadError {
	wait := time.Duration(0)
	deadline, hurried := ctx.Deadline()
	if ahead := work(waiting, waitingBytes); hurried && ahead >= minAhead {
		wait = a.pace.delay(ahead)
	}
	full := waiting >= a.limit || bytes <= largeBytes && waitingBytes-a.large.Load() >= min(a.most, maxSmallBytes)
	if full || wait > 0 && time.Until(deadline) < wait+wait/waitMargin {
		return &overloadError{writes: waiting, bytes: waitingBytes, wait: wait}
	}
	return nil
}

// admit refuses a transaction or copies its values, of which held bytes count as large.
func (a *Admission) admit(ctx context.Context, txn *logentry.Txn, bytes, waiting, waitingBytes int64) (held int64, _ error) {
	if c := a.crowded(ctx, bytes, waiting, waitingBytes); c != nil {
		return 0, a.Overloaded(c)
	}
	if bytes > largeBytes {
		held = min(bytes, a.most)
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

// overloadError says why a transaction is refused. Its text is formatted on demand: in an
// overload most calls end here.
type overloadError struct {
	writes, bytes int64
	wait          time.Duration
}

// Error says what is ahead.
func (e *overloadError) Error() string {
	if e.wait == 0 {
		return fmt.Sprintf("%v: %d writes of %d bytes are waiting", base.ErrOverloaded, e.writes, e.bytes)
	}
	return fmt.Sprintf("%v: %d writes of %d bytes are waiting, which will take about %v", base.ErrOverloaded, e.writes, e.bytes, e.wait)
}

// Unwrap returns the kind of the error.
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

// Overloaded counts a refusal and returns its error. RetryAfter is the time for the waiting work and
// for the retries of callers that were refused before, so retries are spread over time and arrive
// at the rate of the log.
func (a *Admission) Overloaded(cause error) *base.Error {
	a.refused.Add(1)
	e := NotApplied(cause)
	e.RetryAfter = min(max(a.pace.book(work(a.waiting.Load(), a.bytes.Load())), minRetryAfter), maxRetryAfter)
	e.RetryAfter += rand.N(e.RetryAfter/2) - e.RetryAfter/4
	return e
}

// enter counts a transaction, and returns how many wait with it, of how many bytes.
func (a *Admission) enter(bytes int64) (waiting, total int64) {
	if bytes > largeBytes {
		a.large.Add(bytes)
	}
	waiting, total = a.waiting.Add(1), a.bytes.Add(bytes)
	a.pace.waiting(work(waiting, total))
	return waiting, total
}

// leave releases a transaction, and reports whether any are left.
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

// InFlight returns how many wait, and how many were refused.
func (a *Admission) InFlight() (waiting, refused int64) {
	return a.waiting.Load(), a.refused.Load()
}

// txnBytes is how much memory a waiting transaction counts for.
func txnBytes(txn *logentry.Txn) int64 {
	const perWrite = 64 // beside key and value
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
