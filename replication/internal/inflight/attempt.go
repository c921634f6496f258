package inflight

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// attempt is one attempt to apply a transaction on several shards.
type attempt struct {
	Coordinator
	txn       *logentry.Txn
	kind      logentry.StepKind // StepPrepare, after which the anchor decides, or StepLockReads
	owner     logentry.Owner
	parts     []participantState // one for each of txn.Parts
	home      int                // index of the part whose shard stores the request's result; the anchor unless there is a plan
	handovers int                // remaining immediate retries on a locked shard, see handoverRetries
	plan      *plan              // nil without hot keys
	order     logentry.Order     // nil unless the transaction is pipelined

	verdict *logentry.Verdict // from the anchor's decision; nil without hot keys
	retry   *conflict         // set if another attempt holds the request ID's lock, so that a refusal could not be recorded
}

// participantState is the state of a participant, which is a shard with its part of the transaction.
type participantState uint8

const (
	unprepared participantState = iota // not prepared yet, or to be prepared again after a lock conflict
	refused                            // holds no locks, and is not asked again
	prepared                           // holds its locks, or may hold them; for the anchor: has decided
)

// run makes one attempt, and calls onLocked once no locks block it. If run returns a conflict, the attempt's locks are released,
// or about to be, and the transaction must be retried. Otherwise the transaction has ended.
func (a *attempt) run(ctx context.Context, conflicts *Conflicts, onLocked func(*attempt) error) (*conflict, error) {
	for {
		err := a.prepareAndDecide(ctx)
		if home := &a.txn.Parts[a.home].Result; a.alreadyDecided(home) { // the other participants do not matter
			a.startAbort(ctx)
			a.txn.Result = *home
			return nil, nil
		}
		if err != nil {
			if IsNotApplied(err) {
				a.startAbort(ctx)
			}
			return nil, err // if the outcome is unknown, transactions that find the locks resolve them
		}
		switch blocked, mayWait := a.blocked(); {
		case blocked == nil:
			err := onLocked(a)
			return a.retry, err
		case blocked.by == (logentry.Owner{}):
			// The deadline has passed, usually because disks are slow. Waiting for the abort would take several more syncs. The
			// next attempt is queued behind it, and waits like any other transaction if it overtakes it.
			a.startAbort(ctx)
			return blocked, nil
		case a.handovers > 0:
			a.handovers--
		case a.adopts(conflicts) || !mayWait:
			a.abort(ctx)
			return blocked, nil
		default:
			if err := a.ResolveConflict(ctx, blocked.shard, blocked.by, conflicts); err != nil {
				a.startAbort(ctx)
				return nil, err
			}
		}
	}
}

// blocked returns the oldest transaction whose locks block this attempt, or nil if there is none. mayWait reports whether the
// attempt may keep its locks while it waits. A transaction keeps its locks while it waits for younger ones, and releases them for
// an older one (wait-die: Rosenkrantz, Stearns and Lewis, 1978). So there are no deadlocks, and the oldest transaction always
// proceeds.
func (a *attempt) blocked() (by *conflict, mayWait bool) {
	mayWait = true
	for i := range a.txn.Parts {
		part := &a.txn.Parts[i]
		switch part.Result.Status {
		case logentry.StatusExpired:
			return &conflict{}, false
		case logentry.StatusConflict: // the other participants do not matter
			return nil, false
		case logentry.StatusLocked:
			found := &conflict{part.Shard, part.Result.Owner}
			if by == nil || found.by.Before(by.by) {
				by = found
			}
			mayWait = mayWait && a.owner.Before(found.by)
		}
	}
	return by, mayWait
}

// prepareAndDecide prepares the participants that are not prepared yet. If all of them succeed, it asks the anchor to decide.
func (a *attempt) prepareAndDecide(ctx context.Context) error {
	if a.kind == logentry.StepLockReads {
		return a.prepare(ctx, len(a.parts))
	}
	anchor := &a.txn.Parts[a.txn.Anchor].Result
	anchor.Reset()
	if err := a.prepare(ctx, a.txn.Anchor); err != nil || a.alreadyDecided(&a.txn.Parts[a.home].Result) {
		return err
	}
	least, until := base.Version(0), a.txn.Until
	for i := range a.txn.Parts {
		if i != a.txn.Anchor && a.parts[i] != prepared {
			return a.checkAnchor(ctx)
		}
		part := &a.txn.Parts[i].Result
		least = max(least, part.Version)
		if part.Until != 0 && (until == 0 || part.Until < until) {
			until = part.Until
		}
	}
	if a.order != nil && !a.order.AwaitPredecessors(ctx) {
		anchor.Status = logentry.StatusConflict
		return nil
	}
	if base.VersionAt(a.Now()) > a.owner.Deadline { // the anchor would refuse, and with slow disks its response would take long
		anchor.Status = logentry.StatusExpired
		return nil
	}
	owner := a.owner
	if until != 0 {
		// Locks do not keep the items that were read from expiring, so the commit version must be below until. That version is at
		// most one more than the clock at the deadline, hence the deadline until-2.
		if least >= until {
			anchor.Status = logentry.StatusConflict
			return nil
		}
		owner.Deadline = min(owner.Deadline, until-2)
	}
	step := logentry.Step{Kind: logentry.StepDecide, Owner: owner, At: least, Shards: a.shards(), Outcome: a.collectedResult(true)}
	err := a.propose(ctx, a.txn.Anchor, a.withExpiryCheck(a.txn.Anchor, step))
	if anchor.Status == logentry.StatusExpired && owner.Deadline < a.owner.Deadline {
		anchor.Status = logentry.StatusConflict // what has expired is an item that was read, not the transaction's own deadline
	}
	return err
}

// checkAnchor makes the anchor check its own part after another participant has refused. The failed condition may be due to a
// change in something that the transaction has read, and then the result must be a conflict. StepRefuse cannot do this check. It
// ignores locks, so it could evaluate a condition against a value that an acknowledged transaction has already replaced.
func (a *attempt) checkAnchor(ctx context.Context) error {
	anchor := &a.txn.Parts[a.txn.Anchor]
	// A refusal by a table guard is not recorded, so only this check can find the result of an earlier attempt at the request.
	findsRequest := a.txn.PartWith(logentry.StatusGuarded) != nil && !a.txn.Request.IsZero()
	reads := len(anchor.Command.Reads)+len(anchor.Command.Ranges) > 0 || findsRequest
	if !reads && a.plan == nil && !slices.ContainsFunc(anchor.Command.Writes, mayFail) {
		return nil
	}
	for i := range a.txn.Parts {
		if i != a.txn.Anchor && (a.parts[i] == unprepared || a.txn.Parts[i].Result.Status == logentry.StatusConflict) {
			return nil // the transaction is tried again in any case
		}
	}
	if !reads && a.plan != nil && !slices.ContainsFunc(anchor.Command.Writes, func(w base.Write) bool { return mayFail(w) && !isUnbounded(w) }) {
		a.parts[a.txn.Anchor] = refused // skip the check, which would lock the hot key for every declined transaction
		return nil
	}
	err := a.propose(ctx, a.txn.Anchor, logentry.Step{Kind: a.kind, Owner: a.owner})
	if !reads && IsNotApplied(err) && errors.Is(err, base.ErrNoSpace) {
		a.parts[a.txn.Anchor] = refused // skip the check; recordRefusal needs no space, and finds the result of a retried request
		return nil
	}
	return undecided(err)
}

// mayFail reports whether the stored item can be a reason to refuse a write.
func mayFail(w base.Write) bool { return w.Cond.Kind != base.CondNone || !w.Settled() }

// collectedResult returns the request's result as far as the coordinator has collected it from the participants. The anchor
// completes and stores it. The anchor adds the results of its own writes, unless it has checked them before, and if applied is
// set, the version of the puts.
func (a *attempt) collectedResult(applied bool) (res logentry.Result) {
	if a.txn.Request.IsZero() && a.plan == nil {
		return res
	}
	res.Versions = make([]base.Version, a.txn.Writes())
	for i := range a.txn.Parts {
		part := &a.txn.Parts[i]
		if i == a.txn.Anchor && (applied || a.parts[i] == unprepared) {
			continue
		}
		for j, v := range part.Result.Versions {
			if applied && part.Command.Writes[j].Stores() {
				v = base.PendingVersion
			}
			res.Versions[part.Positions[j]] = v
		}
		for j, sum := range part.Result.Sums {
			if len(res.Sums) == 0 {
				res.Sums = make([]logentry.Sum, len(res.Versions))
			}
			res.Sums[part.Positions[j]] = sum
		}
		for _, j := range part.Result.Failed {
			res.Failed = append(res.Failed, part.Positions[j])
		}
	}
	slices.Sort(res.Failed)
	return res
}

// conclude finishes an attempt that no locks block. The anchor has decided it, or one of its checks has failed.
func (a *attempt) conclude(ctx context.Context) error {
	res := &a.txn.Result
	res.Reset()
	if a.txn.RefuseByGuard() {
		a.abort(ctx)
		return nil
	}
	for i := range a.txn.Parts {
		switch status := a.txn.Parts[i].Result.Status; status {
		case logentry.StatusLocked, logentry.StatusExpired: // possible here only if another participant has reported a conflict
		default:
			res.Status = max(res.Status, status)
		}
	}
	switch res.Status {
	case logentry.StatusApplied:
		a.commit(ctx)
	case logentry.StatusConflict: // the next attempt must not find these locks
		a.abort(ctx)
	default:
		return a.refuse(ctx)
	}
	return nil
}

// commit sets the result of a decided transaction, and makes the participants apply it in the background.
func (a *attempt) commit(ctx context.Context) {
	version := a.txn.Parts[a.txn.Anchor].Result.Version
	for i := range a.txn.Parts {
		part := &a.txn.Parts[i]
		for j := range part.Result.Versions {
			if part.Command.Writes[j].Stores() {
				part.Result.Versions[j] = version
			}
		}
	}
	a.txn.Merge()
	a.txn.Result.Version = version
	d := &kvfsm.CommitRecord{Txn: a.owner.Txn, At: version, Shards: a.shards(), Verdict: a.verdict} // the caller may reuse txn soon
	touches := a.txn.Touches()
	a.Background(ctx, func(ctx context.Context) { a.commitAll(ctx, d, a.owner.Anchor, touches) })
}

// refuse ends a transaction with a failed condition. The anchor checks its own conditions, unless it has already done so, and the
// result is stored for retries of the request.
func (a *attempt) refuse(ctx context.Context) error {
	home, request := &a.txn.Parts[a.home].Result, !a.txn.Request.IsZero()
	step := logentry.Step{Kind: logentry.StepRefuse, Owner: a.owner, Outcome: a.collectedResult(false)}
	step.Outcome.Status = logentry.StatusMismatch
	var err error
	switch {
	case a.parts[a.txn.Anchor] == unprepared:
		err = a.propose(ctx, a.txn.Anchor, step)
	case request:
		err = a.recordRefusal(ctx, step)
	}
	if err == nil && home.Status == logentry.StatusLocked { // the request may have been applied, which could be why a condition failed
		a.retry = &conflict{a.txn.Parts[a.home].Shard, home.Owner}
		a.abort(ctx)
		return nil
	}
	a.startAbort(ctx)
	switch {
	case err != nil && (request || !IsNotApplied(err)): // the transaction is not applied in any case
		return NotApplied(fmt.Errorf("%w: the rejection could not be recorded: %v", base.ErrUnavailable, err))
	case a.alreadyDecided(home): // another attempt at the request came first
		a.txn.Result = *home
	default:
		a.txn.Merge()
	}
	return nil
}

// recordRefusal stores the refusal of a request on its home shard. The command omits that shard's writes, because a condition
// that has failed might hold if it were checked again.
func (a *attempt) recordRefusal(ctx context.Context, step logentry.Step) error {
	one := &logentry.Txn{
		Request: a.txn.Request, Digest: a.txn.Digest, Home: a.txn.Home,
		Parts: []logentry.Part{{Shard: a.txn.Parts[a.home].Shard, Command: logentry.Command{Step: step}}},
	}
	err := a.Decide(ctx, one)
	if err == nil && (a.alreadyDecided(&one.Result) || one.Result.Status == logentry.StatusLocked) {
		a.txn.Parts[a.home].Result = one.Result
	}
	return err
}

// alreadyDecided reports whether a shard's result shows that the request ID was already decided.
func (a *attempt) alreadyDecided(anchor *logentry.Result) bool {
	return anchor.Replayed || anchor.Status == logentry.StatusReused
}

// prepare makes the unprepared participants check their parts and lock their keys, except for the part with the index except.
// After an error, the transaction will never be applied.
func (a *attempt) prepare(ctx context.Context, except int) error {
	var all errgroup.Group
	for i := range a.txn.Parts {
		if i != except && a.parts[i] == unprepared {
			step := a.withExpiryCheck(i, logentry.Step{Kind: a.kind, Owner: a.owner})
			all.Go(func() error { return a.propose(ctx, i, step) })
		}
	}
	return undecided(all.Wait())
}

// undecided converts the error of a prepare into the error of its transaction. Even if the outcome of the prepare is unknown, no
// decision was sent, so the transaction is not applied.
func undecided(err error) error {
	if err == nil || IsNotApplied(err) {
		return err
	}
	// Any locks that were taken are released or expire. The message omits the unknown outcome, which concerns only the prepare.
	for errors.Is(err, base.ErrIndeterminate) {
		err = base.CauseOf(err)
	}
	silent := fmt.Errorf("%w: not all shards responded, so nothing was applied", base.ErrUnavailable)
	if err != nil {
		silent = fmt.Errorf("%w: %v", silent, err)
	}
	return NotApplied(silent)
}

// withExpiryCheck marks the step for participant i if its writes depend on items that may expire. See logentry.NoExpiry.
func (a *attempt) withExpiryCheck(i int, step logentry.Step) logentry.Step {
	if a.FormatRaised() && slices.ContainsFunc(a.txn.Parts[i].Command.Writes, dependsOnStoredItem) {
		step.Outcome.Until = logentry.NoExpiry
	}
	return step
}

// dependsOnStoredItem reports whether the result of a write depends on a stored item, which may expire before the decision.
func dependsOnStoredItem(w base.Write) bool {
	return w.Cond.Kind != base.CondNone || w.Kind == base.WriteDelete
}

// propose proposes a step to a participant, with its part.
func (a *attempt) propose(ctx context.Context, i int, step logentry.Step) error {
	part := &a.txn.Parts[i]
	part.Result.Reset()
	cmd := part.Command
	cmd.Step = step
	cmd.Probe = cmd.Concurrent && step.Kind == logentry.StepPrepare && i == a.txn.Anchor // see checkAnchor
	a.markHot(i, &cmd)
	one := &logentry.Txn{Parts: []logentry.Part{{Shard: part.Shard, Command: cmd}}}
	if step.Kind == logentry.StepDecide {
		one.Order = a.order
	}
	if i == a.home && step.Kind != logentry.StepLockReads && !a.txn.Request.IsZero() {
		// A prepare also carries the ID, so that a retry finds the stored result before it can be blocked by a lock.
		one.Request, one.Digest, one.Home = a.txn.Request, a.txn.Digest, a.txn.Home
		if step.Kind != logentry.StepPrepare {
			one.Parts[0].Command.Positions = part.Positions
		}
	}
	err := a.Decide(ctx, one)
	if err != nil {
		if !IsNotApplied(err) {
			a.parts[i] = prepared
			if step.Kind == logentry.StepDecide {
				a.txn.Decision = one
			}
		}
		return err
	}
	part.Result = one.Result
	switch {
	case part.Result.Status == logentry.StatusLocked:
	case part.Result.Status == logentry.StatusApplied && !part.Result.Replayed:
		a.parts[i] = prepared
	default:
		a.parts[i] = refused
	}
	if step.Kind == logentry.StepDecide {
		a.takeVerdict(&cmd)
	}
	return nil
}

// abort releases the attempt's locks, and waits until they are released, because they would block the next attempt.
func (a *attempt) abort(ctx context.Context) {
	select {
	case <-a.startAbort(ctx):
	case <-ctx.Done():
	}
}

// startAbort starts to release the attempt's locks, without waiting. done is closed once they are released, or if the log is
// closing.
func (a *attempt) startAbort(ctx context.Context) (done <-chan struct{}) {
	over := make(chan struct{})
	var shards []base.ShardID // the caller may reuse txn soon
	for i, s := range a.parts {
		if s == prepared {
			shards = append(shards, a.txn.Parts[i].Shard)
		}
	}
	drop := func(ctx context.Context) {
		defer close(over)
		var all errgroup.Group
		for _, id := range shards {
			all.Go(func() error {
				_, err := a.Step(ctx, id, logentry.Step{Kind: logentry.StepAbort, Owner: a.owner})
				return err
			})
		}
		_ = all.Wait() // locks that could not be released expire
	}
	if len(shards) == 0 || !a.Background(ctx, drop) {
		close(over)
	}
	return over
}

func (a *attempt) shards() []base.ShardID {
	ids := make([]base.ShardID, len(a.txn.Parts))
	for i := range a.txn.Parts {
		ids[i] = a.txn.Parts[i].Shard
	}
	return ids
}
