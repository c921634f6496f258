package replication

import (
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// resolveBatches determines the outcome of the unresolved batches. For each, it proposes an empty entry with the batch's
// sequence number. The group applies only one entry per number. So it either returns the results of the original batch, or
// applies the empty entry, after which the batch can never be applied.
func (g *groupLog) resolveBatches() {
	for u := g.nextUnresolved(); u != nil; u = g.nextUnresolved() {
		b := proposalBatch{sequence: u.sequence, floor: u.floor, maybeLogged: true, empty: true}
		b.entry = logentry.AppendVoid(logentry.AppendSince(nil, u.since), g.log.origin, u.sequence, u.floor)
		results, err := g.propose(&b)
		end := (*logentry.Txn).Dropped
		if err == nil && !logentry.IsVoid(results) {
			end, err = (*logentry.Txn).Decided, g.deliverResults(u.txns, results)
		}
		if err != nil { // this node has failed or is being closed, or the group has forgotten the outcome
			end = (*logentry.Txn).Lost
		}
		for _, txn := range u.txns {
			end(txn)
		}
		g.mu.Lock()
		g.mu.unresolved, g.mu.resolving = slices.Delete(g.mu.unresolved, 0, 1), false
		g.mu.Unlock()
	}
}

// nextUnresolved returns the batch that the caller must resolve, or nil if there is none or another goroutine is resolving one.
// It first moves the batches in flight that are late and abandoned to the unresolved ones.
func (g *groupLog) nextUnresolved() *unresolvedBatch {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.resolving {
		return nil
	}
	g.mu.inFlight = slices.DeleteFunc(g.mu.inFlight, func(b *proposalBatch) bool {
		if !b.lateAndAbandoned() {
			return false
		}
		b.finished = true
		g.mu.proposers-- // b's proposer exits as soon as it sees b.finished
		g.mu.unresolved = append(g.mu.unresolved, &unresolvedBatch{b.txns(), b.sequence, b.floor, b.since})
		for _, p := range b.writes {
			g.log.admission.Answer(p, base.ErrIndeterminate) // releases its admission; the caller has already given up
		}
		return true
	})
	if len(g.mu.unresolved) == 0 {
		return nil
	}
	g.mu.resolving = true
	g.scheduleLateCheck() // without a quorum, the resolving goroutine does not return to serve the queue
	return g.mu.unresolved[0]
}

// lateAndAbandoned reports whether the batch has been in flight for at least lateBatch, and all its callers have given up.
// REQUIRES: groupLog.mu is held.
func (b *proposalBatch) lateAndAbandoned() bool {
	_, all := b.abandoned()
	return all && !b.finished && time.Since(b.started) >= lateBatch
}

// resolveAbandoned starts a proposer if a batch is late and abandoned, so that it is resolved even though no write is queued.
func (g *groupLog) resolveAbandoned() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.mu.closed && !g.mu.resolving && slices.ContainsFunc(g.mu.inFlight, (*proposalBatch).lateAndAbandoned) && g.log.reads.Tasks.Spawn(g.runProposer) {
		g.mu.proposers++
	}
}
