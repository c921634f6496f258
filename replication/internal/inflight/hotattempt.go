package inflight

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// conflictsBeforeAdoption is how often a call must be blocked by shared adds before it adopts their anchor, so that it can share
// the key with them. One conflict is not enough, because it may be with the last transactions of the previous adoptionPeriod.
const conflictsBeforeAdoption = 2

// conflictsBeforeYielding replaces conflictsBeforeAdoption for a call whose own anchor has the lower shard ID. If the two
// numbers were similar, two sets of nodes could keep swapping their anchors instead of agreeing on one.
const conflictsBeforeYielding = 12

// planFor returns the hot key plan for the next attempt at a transaction, or nil if the transaction keeps its default anchor.
func (c Coordinator) planFor(txn *logentry.Txn, kind logentry.StepKind, conflicts *Conflicts) *plan {
	if c.Hot == nil || kind != logentry.StepPrepare || !eligible(txn) || !c.HotFormatRaised() {
		return nil
	}
	hits := 0
	if conflicts.count == 0 {
		hits = 1
	}
	if p := c.Hot.plan(txn, hits); p != nil {
		return p
	}
	if first := &txn.Parts[0]; len(txn.Parts[txn.Anchor].Command.Writes) == 0 && len(first.Command.Writes) > 0 {
		return &plan{anchor: first.Shard} // the home shard then only locks the request ID, and these writes need no prepare
	}
	return nil
}

// arrange returns a copy of a transaction that uses the anchor of the plan, if p is not nil. The copy's parts have Positions
// even if there is only one part.
func arrange(txn *logentry.Txn, p *plan) *logentry.Txn {
	own := &logentry.Txn{Request: txn.Request, Digest: txn.Digest, Home: txn.Home, Anchor: txn.Anchor, Until: txn.Until, Unclaim: txn.Unclaim}
	own.Parts = append(make([]logentry.Part, 0, len(txn.Parts)+1), txn.Parts...)
	if only := &own.Parts[0]; len(own.Parts) == 1 {
		only.Positions = make([]int, len(only.Command.Writes))
		for i := range only.Positions {
			only.Positions[i] = i
		}
	}
	if p == nil {
		return own
	}
	own.Anchor = slices.IndexFunc(own.Parts, func(part logentry.Part) bool { return part.Shard == p.anchor })
	if own.Anchor < 0 {
		own.Anchor, own.Parts = len(own.Parts), append(own.Parts, logentry.Part{Shard: p.anchor})
	}
	return own
}

// Blocked records that locks have blocked a transaction within one Raft group. res names their owner. Blocked reports whether the
// transaction has adopted the owner's anchor, in which case the caller must continue with Apply.
func (c Coordinator) Blocked(txn *logentry.Txn, res *logentry.Result, conflicts *Conflicts) bool {
	return c.blockedAt(txn, &txn.Parts[res.Part], res, nil, conflicts)
}

// blockedAt is Blocked for any attempt; p is its plan.
func (c Coordinator) blockedAt(txn *logentry.Txn, part *logentry.Part, res *logentry.Result, p *plan, conflicts *Conflicts) (adopted bool) {
	if c.Hot == nil || !eligible(txn) {
		return false
	}
	if c.Hot.locked(part) && !c.HotFormatRaised() {
		c.WantHotFormat()
	}
	if !res.SharedLock() || !c.HotFormatRaised() {
		return false
	}
	if p != nil && p.anchor == res.Owner.Anchor && p.sharesAll(part) {
		return false // the anchors already agree, so the conflict has another cause
	}
	conflicts.shared++
	enough := conflictsBeforeAdoption
	if p != nil && p.anchor < res.Owner.Anchor { // of two anchors that block each other, the higher one yields first
		enough = conflictsBeforeYielding
	}
	if conflicts.shared < enough {
		return false
	}
	conflicts.shared = 0
	return c.Hot.adopt(part, res.Owner.Anchor)
}

// sharesAll reports whether the plan shares every add of a part that can be shared.
func (p *plan) sharesAll(part *logentry.Part) bool {
	return !slices.ContainsFunc(part.Command.Writes, func(w base.Write) bool { return canShare(part, &w) && !slices.Contains(p.hot, w.Key) })
}

// adopts records the locks that have blocked the attempt, and reports whether the next attempt should use their owner's anchor.
func (a *attempt) adopts(conflicts *Conflicts) (adopted bool) {
	for i := range a.txn.Parts {
		part := &a.txn.Parts[i]
		if part.Result.Status == logentry.StatusLocked && a.kind == logentry.StepPrepare && a.blockedAt(a.txn, part, &part.Result, a.plan, conflicts) {
			adopted = true
		}
	}
	return adopted
}

// delegatesRequest reports whether a participant stores the result of the request, and not the anchor.
func (a *attempt) delegatesRequest() bool { return a.home != a.txn.Anchor && !a.txn.Request.IsZero() }

// markHot adds the fields that the hot key plan requires to the command for participant i.
func (a *attempt) markHot(i int, cmd *logentry.Command) {
	switch {
	case a.plan == nil:
	case cmd.Step.Kind == logentry.StepDecide:
		a.eachShared(func(part *logentry.Part, j int) {
			w := &part.Command.Writes[j]
			cmd.Shared = append(cmd.Shared, logentry.SharedAdd{
				Key: w.Key, Add: *w.Add, Position: part.Positions[j], Number: part.Result.Sums[j].Number, Version: part.Result.Versions[j],
			})
		})
		if cmd.Hot = len(cmd.Shared) > 0 || a.delegatesRequest(); cmd.Hot {
			cmd.Positions = a.txn.Parts[i].Positions
		}
	case i != a.txn.Anchor:
		for j := range cmd.Writes {
			if w := &cmd.Writes[j]; slices.Contains(a.plan.hot, w.Key) && canShare(&a.txn.Parts[i], w) {
				cmd.Shared = append(cmd.Shared, logentry.SharedAdd{Key: w.Key})
			}
		}
		if len(cmd.Shared) > 0 { // Step.At keeps the prepare newer than the anchor's dropped records, or the anchor would refuse
			cmd.Hot, cmd.Step.At = true, a.Clock(a.owner.Anchor)+1
		}
		if i == a.home && a.delegatesRequest() { // only the length of Versions matters: it is the request's number of writes
			cmd.Hot, cmd.Step.Outcome.Versions = true, make([]base.Version, a.txn.Writes())
		}
	}
}

// eachShared calls fn with each add that a participant has prepared as shared. Such an add has no sum yet.
func (a *attempt) eachShared(fn func(part *logentry.Part, write int)) {
	for i := range a.txn.Parts {
		part := &a.txn.Parts[i]
		for j := 0; i != a.txn.Anchor && j < len(part.Result.Sums); j++ {
			if part.Command.Writes[j].Kind == base.WriteAdd && part.Result.Sums[j].Outcome == logentry.SumNone {
				fn(part, j)
			}
		}
	}
}

// takeVerdict moves the results of the shared adds from the anchor's result to the parts that they belong to.
func (a *attempt) takeVerdict(decision *logentry.Command) {
	anchor, own := &a.txn.Parts[a.txn.Anchor].Result, len(decision.Writes)
	if !decision.Hot || anchor.Replayed || anchor.Status > logentry.StatusMismatch {
		return
	}
	if anchor.Status == logentry.StatusApplied {
		a.verdict = decision.Verdict(anchor)
	}
	next := own
	a.eachShared(func(part *logentry.Part, j int) {
		res := &part.Result
		if res.Sums[j] = anchor.Sums[next]; res.Sums[j].Outcome != logentry.SumKnown {
			res.Status, res.Failed = logentry.StatusMismatch, append(res.Failed, j)
		}
		next++
	})
	anchor.Versions, anchor.Sums = anchor.Versions[:own], anchor.Sums[:min(own, len(anchor.Sums))]
	anchor.Failed = slices.DeleteFunc(anchor.Failed, func(j int) bool { return j >= own })
}

// isUnbounded reports whether a write is an add that only overflow, or a value that is not a number, can fail.
func isUnbounded(w base.Write) bool {
	return w.Kind == base.WriteAdd && w.Cond.Kind == base.CondNone && *w.Add == base.Unbounded(w.Add.Delta)
}
