package inflight

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// LockTimeout is how long a transaction may keep its locks before other nodes may abort it.
const LockTimeout = 5 * time.Second

// On slow disks, a transaction's timeout is lockCommits times the commit time, if that is longer than LockTimeout, up to
// maxLockTimeout. Its prepare and its decision each need a commit, and each may have to wait for an earlier one.
const (
	lockCommits    = 4
	maxLockTimeout = 25 * time.Second
)

// lockTimePerWrite extends the timeout of a transaction with very many writes. The total exceeds LockTimeout only above
// base.HardMaxBatchOps writes, which only a bulk transaction can have.
const lockTimePerWrite = LockTimeout / base.HardMaxBatchOps

// ReadLockTimeout is the LockTimeout of a View's read locks. Age is measured by the deadline, so the earlier deadline lets a
// View win against transactions that begin at the same time. The View deserves that, because it has already failed several
// times.
const ReadLockTimeout = LockTimeout / 2

// Shards is how a coordinator reaches the shards. Its methods may be called
// concurrently.
type Shards interface {
	// Decide proposes the command of txn, which has one shard, and returns once it is applied. An error says whether the command
	// may have been applied.
	Decide(ctx context.Context, txn *logentry.Txn) error
	// Now is the clock of this node.
	Now() time.Time
	// Clock returns the clock of a shard, as far as this node has seen it.
	Clock(shard base.ShardID) base.Version
	// FormatRaised reports whether all nodes can read commands and results of version 2.
	FormatRaised() bool
	// HotFormatRaised reports whether all nodes can read commands of version 4, which hot keys need. WantHotFormat tries to raise
	// the cluster's format accordingly, in the background.
	HotFormatRaised() bool
	WantHotFormat()
	// WaitReleased waits briefly for a transaction to release its locks on a shard. It returns false if the locks are still held,
	// or if this node has no replica.
	WaitReleased(ctx context.Context, shard base.ShardID, by logentry.Owner) bool
	// Outcome reads the commit record of a transaction from its anchor. It returns nil if the transaction has not committed, or if
	// the record was dropped because all participants have committed.
	Outcome(ctx context.Context, by logentry.Owner) (*kvfsm.CommitRecord, error)
	// Background runs fn on another goroutine, or synchronously if too much background work is running. It returns false, without
	// running fn, if the log is closing.
	Background(ctx context.Context, fn func(context.Context)) bool
	// Committed says that the anchor may drop the commit record of a transaction.
	Committed(anchor base.ShardID, txn base.RequestID)
}

// Coordinator applies transactions on several shards. Its methods may be called
// concurrently.
type Coordinator struct {
	Shards
	// CallTimeout bounds how long a call without a deadline retries after conflicts.
	CallTimeout base.CallTimeout
	// Holding tracks the results of LockReads until they are released.
	Holding *Holding
	// Hot chooses the anchors of transactions with hot keys. If it is nil, every transaction keeps its default anchor.
	Hot *HotKeys
	// Turns queues the transactions that keep conflicting. If it is nil, they only retry.
	Turns *Turns
	// CommitTime returns how long the latest writes of this node to a shard have taken. If it is nil, the timeouts of locks are fixed.
	CommitTime func(base.ShardID) time.Duration
}

// Apply decides a transaction on all its shards.
func (c Coordinator) Apply(ctx context.Context, txn *logentry.Txn) error {
	return c.runAttempts(ctx, txn, logentry.StepPrepare, func(a *attempt) error { return a.conclude(ctx) })
}

// runAttempts runs attempts until one has locked the transaction's keys on all shards without a conflict, and passes that
// attempt to onLocked.
func (c Coordinator) runAttempts(ctx context.Context, txn *logentry.Txn, kind logentry.StepKind, onLocked func(*attempt) error) error {
	deadline, minTimeout := base.Version(0), time.Duration(0)
	conflicts := Conflicts{Unclaim: txn.Unclaim, Order: txn.Order}
	var turn *Turn
	defer func() { turn.End(ctx) }()
	for {
		a := &attempt{Coordinator: c, txn: txn, kind: kind, home: txn.Anchor, order: txn.Order, plan: c.planFor(txn, kind, &conflicts)}
		if turn == nil && c.needsTurn(txn, &conflicts) {
			var err error
			if turn, err = c.Turns.await(ctx, usesOf(txn, a.plan)); err != nil {
				return err
			}
		}
		if turn.Waited() || txn.HasTurn && txn.Unclaim == nil {
			a.handovers = handoverRetries
		}
		if a.plan != nil || kind == logentry.StepPrepare && len(txn.Parts) == 1 {
			a.txn = arrange(txn, a.plan)
		}
		if a.order != nil {
			a.order.Anchored(ctx, a.txn.Parts[a.txn.Anchor].Shard)
		}
		timeout := max(c.lockTimeout(a.txn, kind), minTimeout)
		deadline = c.deadline(a.txn, timeout, deadline)
		a.parts = make([]participantState, len(a.txn.Parts))
		a.owner = logentry.Owner{Txn: base.NewRequestID(), Anchor: a.txn.Parts[a.txn.Anchor].Shard, Deadline: deadline}
		blocked, err := a.run(ctx, &conflicts, onLocked)
		if a.txn != txn {
			txn.Result, txn.Decision = a.txn.Result, a.txn.Decision
		}
		if err != nil && a.plan != nil && (a.plan.adopted || a.plan.linked) {
			c.Hot.forget()
		}
		if blocked == nil && err == nil && itemExpiredBeforeDecision(txn) {
			blocked = &conflict{}
		}
		if blocked == nil {
			return err
		}
		if c.bulkMissedDeadline(txn, blocked, deadline) {
			if timeout == maxLockTimeout { // a retry would take as long, and each attempt stalls all other calls of its Raft groups
				return NotApplied(fmt.Errorf("%w: the cluster could not lock %d keys in time, so nothing was applied", base.ErrTooLarge, txn.Writes()))
			}
			minTimeout = maxLockTimeout
		}
		if err := c.ResolveConflict(ctx, blocked.shard, blocked.by, &conflicts); err != nil {
			return err
		}
	}
}

// bulkMissedDeadline reports whether txn is a bulk transaction whose prepares have outlasted its deadline.
func (c Coordinator) bulkMissedDeadline(txn *logentry.Txn, blocked *conflict, deadline base.Version) bool {
	missedDeadline := blocked.by == (logentry.Owner{}) && base.VersionAt(c.Now()) > deadline
	return missedDeadline && txn.Writes() > base.HardMaxBatchOps
}

// needsTurn reports whether a transaction should wait for its turn before the next attempt. One with a claim must not: it holds locks.
func (c Coordinator) needsTurn(txn *logentry.Txn, conflicts *Conflicts) bool {
	if c.Turns == nil || !txn.Parts[0].Command.Concurrent || txn.Unclaim != nil || txn.HasTurn {
		return false
	}
	return conflicts.count >= ConflictsBeforeTurn || c.Turns.Contended(txn, nil)
}

// itemExpiredBeforeDecision reports whether a write-only transaction on one shard, which used an adopted anchor, was refused
// because an item expired between the prepare and the decision. Its caller has read nothing and does not expect a conflict, so
// runAttempts retries it.
func itemExpiredBeforeDecision(txn *logentry.Txn) bool {
	cmd := &txn.Parts[0].Command
	return txn.Result.Status == logentry.StatusConflict && len(txn.Parts) == 1 && len(cmd.Reads)+len(cmd.Ranges) == 0
}

// lockTimeout returns for how long an attempt may keep its locks.
func (c Coordinator) lockTimeout(txn *logentry.Txn, kind logentry.StepKind) time.Duration {
	timeout := min(max(LockTimeout, time.Duration(txn.Writes())*lockTimePerWrite), maxLockTimeout)
	for i := 0; c.CommitTime != nil && i < len(txn.Parts); i++ {
		timeout = max(timeout, min(lockCommits*c.CommitTime(txn.Parts[i].Shard), maxLockTimeout))
	}
	if kind == logentry.StepLockReads && txn.Writes() == 0 { // not for a claim, which would then outrank all transactions and starve large ones
		return timeout / (LockTimeout / ReadLockTimeout)
	}
	return timeout
}

// deadline returns the time after which other nodes may abort an attempt that begins now. previous is the deadline of the last
// attempt. The transaction keeps that deadline, and with it its age, while at least half of the timeout is left.
//
// Shards compare deadlines with their own clocks, which are ahead of this node's if a node with a fast clock has written to
// them. The timeout therefore counts from the latest clock that this node has seen. A shard that is even further ahead refuses
// the prepare and reports its clock.
func (c Coordinator) deadline(txn *logentry.Txn, timeout time.Duration, previous base.Version) base.Version {
	now := base.VersionAt(c.Now())
	for i := range txn.Parts {
		now = max(now, c.Clock(txn.Parts[i].Shard))
	}
	if previous >= now+base.Version((timeout/2).Microseconds()) {
		return previous
	}
	return now + base.Version(timeout.Microseconds())
}

// conflict is the reason why an attempt has to be retried: the transaction by holds a lock on shard. If by is zero, the attempt's
// deadline has passed.
type conflict struct {
	shard base.ShardID
	by    logentry.Owner
}

// Conflicts tracks the lock conflicts that one call has encountered. The zero value is ready for use.
type Conflicts struct {
	Unclaim func()         // see logentry.Txn
	Order   logentry.Order // see logentry.Txn
	count   int
	shared  int // conflicts with shared adds since the call last adopted an anchor
	first   time.Time
}

// ResolveConflict deals with the transaction by, which holds a conflicting lock on a shard. It waits for the lock to be
// released, commits that transaction if it is decided, or aborts it if its deadline has passed. If by is zero, ResolveConflict
// only backs off.
func (c Coordinator) ResolveConflict(ctx context.Context, shard base.ShardID, by logentry.Owner, conflicts *Conflicts) error {
	if conflicts.count++; conflicts.count == 1 {
		conflicts.first = time.Now()
		if conflicts.Unclaim != nil {
			conflicts.Unclaim()
		}
		if conflicts.Order != nil {
			conflicts.Order.Blocked()
		}
	}
	if c.CallTimeout.Over(ctx, conflicts.first) {
		return NotApplied(fmt.Errorf("%w: blocked by other transactions: %w", base.ErrUnavailable, c.CallTimeout.Ended(ctx)))
	}
	if by != (logentry.Owner{}) {
		if c.WaitReleased(ctx, shard, by) {
			return nil
		}
		pending, err := c.ResolveLock(ctx, shard, by)
		if err != nil { // not wrapped, because its outcome refers to the other transaction
			return NotApplied(fmt.Errorf("%w: blocked by another transaction: %v", base.ErrUnavailable, err))
		}
		if !pending {
			return nil
		}
	}
	return Backoff(ctx, conflicts.count)
}

// ResolveLock reads the outcome of a transaction from its anchor, and commits or aborts it on the shard accordingly. pending is
// true if the transaction may still be decided.
func (c Coordinator) ResolveLock(ctx context.Context, shard base.ShardID, by logentry.Owner) (pending bool, err error) {
	d, err := c.Outcome(ctx, by)
	if err != nil {
		return false, err
	}
	if d != nil {
		return false, c.commitOn(ctx, shard, by, d, base.MaxTouches)
	}
	if base.VersionAt(c.Now()) <= by.Deadline {
		return true, nil
	}
	res, err := c.Step(ctx, by.Anchor, logentry.Step{Kind: logentry.StepExpire, Owner: by})
	if err != nil {
		return false, err
	}
	switch res.Status {
	case logentry.StatusPending:
		return true, nil
	case logentry.StatusExpired:
		_, err = c.Step(ctx, shard, logentry.Step{Kind: logentry.StepAbort, Owner: by})
		return false, err
	case logentry.StatusApplied: // the decision came before the expiry; its commit record has the verdict
		if d, err = c.Outcome(ctx, by); d != nil && err == nil {
			err = c.commitOn(ctx, shard, by, d, base.MaxTouches)
		}
		return false, err
	}
	return true, nil
}

// commitOn commits a decided transaction on one participant. touches is an upper bound for the number of its touches, which
// rewrite a stored value to change its expiry. See base.MaxTouches.
func (c Coordinator) commitOn(ctx context.Context, shard base.ShardID, by logentry.Owner, d *kvfsm.CommitRecord, touches int) error {
	return c.Decide(ctx, &logentry.Txn{Parts: []logentry.Part{{Shard: shard, Command: logentry.Commit(by, d.At, d.Verdict)}}, Prepared: touches})
}

// Commit commits a decided transaction on all participants, and then lets the anchor drop the commit record. If a participant
// fails, the record stays, and Commit has to be called again.
func (c Coordinator) Commit(ctx context.Context, d *kvfsm.CommitRecord, anchor base.ShardID) {
	c.commitAll(ctx, d, anchor, base.MaxTouches)
}

// commitAll is Commit with an upper bound for the transaction's touches, see commitOn.
func (c Coordinator) commitAll(ctx context.Context, d *kvfsm.CommitRecord, anchor base.ShardID, touches int) {
	var all errgroup.Group
	owner := logentry.Owner{Txn: d.Txn, Anchor: anchor}
	for _, id := range d.Shards {
		if id != anchor {
			all.Go(func() error { return c.commitOn(ctx, id, owner, d, touches) })
		}
	}
	if all.Wait() == nil {
		c.Committed(anchor, d.Txn)
	}
}

// Step proposes a command that consists only of a step, without reads or writes.
func (c Coordinator) Step(ctx context.Context, shard base.ShardID, s logentry.Step) (*logentry.Result, error) {
	touches := 0
	if s.Kind == logentry.StepCommit {
		touches = base.MaxTouches // assume the worst, since the prepared writes are unknown here
	}
	one := &logentry.Txn{Parts: []logentry.Part{{Shard: shard, Command: logentry.Command{Step: s}}}, Prepared: touches}
	err := c.Decide(ctx, one)
	return &one.Result, err
}
