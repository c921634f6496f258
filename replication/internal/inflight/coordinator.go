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

// LockTimeout is how long a transaction may keep its locks before others may end it.
const LockTimeout = 5 * time.Second

// On slow disks, a transaction gets the time of lockCommits commits if that is longer than LockTimeout, up to maxLockTimeout. Its
// prepare and its decision may each wait for an earlier entry.
const (
	lockCommits    = 4
	maxLockTimeout = 25 * time.Second
)

// lockTimePerWrite is the time that a transaction gets for each of its writes, if that is longer than LockTimeout in all. That takes more
// than base.HardMaxBatchOps writes, which only a bulk transaction has.
const lockTimePerWrite = LockTimeout / base.HardMaxBatchOps

// ReadLockTimeout is the LockTimeout of LockReads. The earlier deadline makes a View older than transactions that begin at the
// same time: the View has run in vain before.
const ReadLockTimeout = LockTimeout / 2

// Shards is how a coordinator reaches the shards. Its methods may be called
// concurrently.
type Shards interface {
	// Decide proposes the command of txn, which has one shard, and returns when it is applied. Its
	// errors say whether the command may have been applied.
	Decide(ctx context.Context, txn *logentry.Txn) error
	// Now is the clock of this node.
	Now() time.Time
	// Clock returns the clock of a shard, as far as this node has seen it.
	Clock(shard base.ShardID) base.Version
	// FormatRaised reports whether all nodes can read commands and results of version 2.
	FormatRaised() bool
	// HotFormatRaised reports whether all nodes can read commands of version 4. WantHotFormat starts to find out, without waiting.
	HotFormatRaised() bool
	WantHotFormat()
	// WaitReleased waits for a moment until a transaction has released its locks on a shard.
	// It is false if it has not, or if this node has no replica.
	WaitReleased(ctx context.Context, shard base.ShardID, by logentry.Owner) bool
	// Outcome reads the commit record of a transaction from its anchor. It is nil if the transaction
	// is not committed, or if the record was dropped, as all participants have committed.
	Outcome(ctx context.Context, by logentry.Owner) (*kvfsm.CommitRecord, error)
	// Background runs fn after the caller was answered, or before if there is too much of
	// that. It is false if fn is not run, since the log is being closed.
	Background(ctx context.Context, fn func(context.Context)) bool
	// Committed says that the anchor may drop the commit record of a transaction.
	Committed(anchor base.ShardID, txn base.RequestID)
}

// Coordinator applies transactions on several shards. Its methods may be called
// concurrently.
type Coordinator struct {
	Shards
	// CallTimeout bounds how long a call without a deadline meets conflicts.
	CallTimeout base.CallTimeout
	// Holding has the results of LockReads until they are released.
	Holding *Holding
	// Hot chooses the anchors of transactions with hot keys. If it is nil, each keeps its own.
	Hot *HotKeys
	// Turns queues the transactions that keep conflicting. If it is nil, they only retry.
	Turns *Turns
	// CommitTime returns how long the latest writes of this node to a shard have taken. If it is nil, the timeouts of locks are fixed.
	CommitTime func(base.ShardID) time.Duration
}

// Apply decides a transaction on all its shards.
func (c Coordinator) Apply(ctx context.Context, txn *logentry.Txn) error {
	return c.gather(ctx, txn, logentry.StepPrepare, func(a *attempt) error { return a.conclude(ctx) })
}

// gather locks the keys of a transaction on all its shards, and then calls then. It retries
// until there is no conflict.
func (c Coordinator) gather(ctx context.Context, txn *logentry.Txn, kind logentry.StepKind, then func(*attempt) error) error {
	deadline := base.Version(0)
	met := Conflicts{Unclaim: txn.Unclaim, Order: txn.Order}
	var turn *Turn
	defer func() { turn.End(ctx) }()
	for {
		a := &attempt{Coordinator: c, txn: txn, kind: kind, home: txn.Anchor, order: txn.Order, plan: c.planFor(txn, kind, &met)}
		if turn == nil && c.needsTurn(txn, &met) {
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
		deadline = c.deadline(a.txn, c.lockTimeout(a.txn, kind), deadline)
		a.parts = make([]participantState, len(a.txn.Parts))
		a.owner = logentry.Owner{Txn: base.NewRequestID(), Anchor: a.txn.Parts[a.txn.Anchor].Shard, Deadline: deadline}
		blocked, err := a.run(ctx, &met, then)
		if a.txn != txn {
			txn.Result, txn.Decision = a.txn.Result, a.txn.Decision
		}
		if err != nil && a.plan != nil && (a.plan.adopted || a.plan.linked) {
			c.Hot.forget()
		}
		if blocked == nil && err == nil && outlivedItsItem(txn) {
			blocked = &conflict{}
		}
		if blocked == nil {
			return err
		}
		if err := c.ResolveConflict(ctx, blocked.shard, blocked.by, &met); err != nil {
			return err
		}
	}
}

// needsTurn reports whether a transaction should wait for its turn before the next attempt. One with a claim must not: it holds locks.
func (c Coordinator) needsTurn(txn *logentry.Txn, met *Conflicts) bool {
	if c.Turns == nil || !txn.Parts[0].Command.Concurrent || txn.Unclaim != nil || txn.HasTurn {
		return false
	}
	return met.count >= ConflictsBeforeTurn || c.Turns.Contended(txn, nil)
}

// outlivedItsItem reports whether writes to one shard, with an adopted anchor, were refused because an item expired between the prepare and
// the decision. Their caller has read nothing, and does not expect a conflict.
func outlivedItsItem(txn *logentry.Txn) bool {
	cmd := &txn.Parts[0].Command
	return txn.Result.Status == logentry.StatusConflict && len(txn.Parts) == 1 && len(cmd.Reads)+len(cmd.Ranges) == 0
}

// lockTimeout returns for how long an attempt may keep its locks.
func (c Coordinator) lockTimeout(txn *logentry.Txn, kind logentry.StepKind) time.Duration {
	timeout := min(max(LockTimeout, time.Duration(txn.Writes())*lockTimePerWrite), maxLockTimeout)
	for i := 0; c.CommitTime != nil && i < len(txn.Parts); i++ {
		timeout = max(timeout, min(lockCommits*c.CommitTime(txn.Parts[i].Shard), maxLockTimeout))
	}
	if kind == logentry.StepLockReads && txn.Writes() == 0 { // a claim that was older than each transaction would starve large ones
		return timeout / (LockTimeout / ReadLockTimeout)
	}
	return timeout
}

// deadline returns when others may end an attempt that begins now. A transaction
// keeps that of its attempt before, and with it its age, while half of its time is
// left. The shards judge deadlines by their own clocks, which are ahead of this
// node's if another node wrote to them whose clock is: as far as this node has seen.
// A shard that is further ahead refuses the prepare and says where its clock is.
func (c Coordinator) deadline(txn *logentry.Txn, timeout time.Duration, before base.Version) base.Version {
	now := base.VersionAt(c.Now())
	for i := range txn.Parts {
		now = max(now, c.Clock(txn.Parts[i].Shard))
	}
	if before >= now+base.Version((timeout/2).Microseconds()) {
		return before
	}
	return now + base.Version(timeout.Microseconds())
}

// conflict is why an attempt had to end: a transaction that has locked a key of a shard, or, if by is zero, a
// deadline that has passed.
type conflict struct {
	shard base.ShardID
	by    logentry.Owner
}

// Conflicts are those that one call has met. The zero value has none.
type Conflicts struct {
	Unclaim func()         // see logentry.Txn
	Order   logentry.Order // as above
	count   int
	shared  int // those with shared locks, since the last adoption
	first   time.Time
}

// ResolveConflict handles a transaction that has locked a key of a shard: it waits until the lock is
// released, commits a transaction that is decided, or ends one that is past its deadline. Without an owner it
// only waits.
func (c Coordinator) ResolveConflict(ctx context.Context, shard base.ShardID, by logentry.Owner, met *Conflicts) error {
	if met.count++; met.count == 1 {
		met.first = time.Now()
		if met.Unclaim != nil {
			met.Unclaim()
		}
		if met.Order != nil {
			met.Order.Blocked()
		}
	}
	if c.CallTimeout.Over(ctx, met.first) {
		return NotApplied(fmt.Errorf("%w: blocked by other transactions: %w", base.ErrUnavailable, c.CallTimeout.Ended(ctx)))
	}
	if by != (logentry.Owner{}) {
		if c.WaitReleased(ctx, shard, by) {
			return nil
		}
		pending, err := c.ResolveLock(ctx, shard, by)
		if err != nil { // of another transaction: whether that was applied is not said
			return NotApplied(fmt.Errorf("%w: blocked by another transaction: %v", base.ErrUnavailable, err))
		}
		if !pending {
			return nil
		}
	}
	return Backoff(ctx, met.count)
}

// ResolveLock reads the outcome of a transaction from its anchor, and has the shard commit or abort
// accordingly. The transaction is pending if it may still be decided.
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
	case logentry.StatusApplied: // the decision came first, and only its record has the verdict
		if d, err = c.Outcome(ctx, by); d != nil && err == nil {
			err = c.commitOn(ctx, shard, by, d, base.MaxTouches)
		}
		return false, err
	}
	return true, nil
}

// commitOn has a participant commit a decided transaction with at most so many touches.
func (c Coordinator) commitOn(ctx context.Context, shard base.ShardID, by logentry.Owner, d *kvfsm.CommitRecord, touches int) error {
	return c.Decide(ctx, &logentry.Txn{Parts: []logentry.Part{{Shard: shard, Command: logentry.Commit(by, d.At, d.Verdict)}}, Prepared: touches})
}

// Commit has all participants commit a decided transaction, and then the anchor drop its commit
// record. The record stays if a participant fails; Commit has to be called again.
func (c Coordinator) Commit(ctx context.Context, d *kvfsm.CommitRecord, anchor base.ShardID) {
	c.commitAll(ctx, d, anchor, base.MaxTouches)
}

// commitAll is Commit for a transaction with at most so many touches.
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

// Step proposes a step of a transaction that has no command.
func (c Coordinator) Step(ctx context.Context, shard base.ShardID, s logentry.Step) (*logentry.Result, error) {
	touches := 0
	if s.Kind == logentry.StepCommit {
		touches = base.MaxTouches // what the transaction has prepared is not known
	}
	one := &logentry.Txn{Parts: []logentry.Part{{Shard: shard, Command: logentry.Command{Step: s}}}, Prepared: touches}
	err := c.Decide(ctx, one)
	return &one.Result, err
}
