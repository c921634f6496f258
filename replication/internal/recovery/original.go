package recovery

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// originalOutcome is the outcome that an entry had in the cluster. The first pass reproduces and records it for the second pass.
type originalOutcome struct {
	clock base.Version // the group's clock before the entry
	txns  []txnOutcome
}

// txnOutcome is the outcome of one transaction of an entry.
type txnOutcome struct {
	applied bool // false for a retry that only returned the stored result of an earlier request
	status  logentry.Status
	version base.Version
}

func outcomeOf(res *logentry.Result) txnOutcome {
	return txnOutcome{applied: res.Status == logentry.StatusApplied && !res.Replayed, status: res.Status, version: res.Version}
}

// restrict rewrites an entry for the second pass, so that it does no more than it did in the cluster. A transaction that was refused
// in the cluster is removed, because it might succeed now although its caller got an error. The read locks that it released despite
// being refused are still released. The other transactions get their original versions, because later commands refer to them.
func (o *originalOutcome) restrict(e *logentry.Entry) {
	releases, places := releasesOfClaims(e)
	var stays []bool
	for from := range e.Split() {
		was, step := o.txns[len(stays)], &e.Commands[from].Step
		switch {
		case step.Kind == logentry.StepExpire: // it either released the anchor's locks or did nothing
			step.Kind, was.applied = logentry.StepAbort, was.status == logentry.StatusExpired
		case step.Kind == logentry.StepCommit: // a commit without a version found nothing prepared
			was.applied = was.applied && was.version != 0
		case step.Kind.Regroups(), step.Kind == logentry.StepDecide && was.version == step.At: // the version did not come from the clock
		case was.applied && was.version > e.Commands[from].Stamp: // the version came from the clock
			e.Commands[from].After = was.version - 1
		}
		stays = append(stays, was.applied)
	}
	e.Keep(func(i int) bool { return stays[i] })
	e.Commands, e.Places = slices.Insert(e.Commands, 0, releases...), slices.Insert(e.Places, 0, places...)
}

// releasesOfClaims returns commands that release the read locks which the commands of an entry name in logentry.Command.Claim.
func releasesOfClaims(e *logentry.Entry) (cmds []logentry.Command, places []logentry.Place) {
	for i := range e.Commands {
		if claim := e.Commands[i].Claim; !claim.IsZero() {
			cmds = append(cmds, logentry.Command{Step: logentry.Step{Kind: logentry.StepAbort, Owner: logentry.Owner{Txn: claim}}})
			if e.Places != nil {
				places = append(places, logentry.Place{Shard: e.Places[i].Shard})
			}
		}
	}
	return cmds, places
}

// restoreClock records the clock before an entry in the first pass, and restores it in the second. Otherwise a write could get the
// version of a write that was rolled back, and be mistaken for that write.
func (p *replayer) restoreClock(s *groupLog, e *logentry.Entry) {
	if p.firstPass {
		s.outcomes = append(s.outcomes, originalOutcome{clock: s.machine.Clock()})
	} else if len(e.Commands) > 0 {
		e.Commands[0].After = max(e.Commands[0].After, s.outcomes[s.applied].clock)
	}
	s.applied++
}

// noteOutcome records the result of a transaction in the first pass. In the second pass, a transaction that is refused must
// depend on one that was rolled back. noteOutcome counts it if it fits in a single entry, and rolls it back if its decision was
// refused.
func (p *replayer) noteOutcome(s *groupLog, first *logentry.Command, res *logentry.Result) {
	now := outcomeOf(res)
	switch kind := first.Step.Kind; {
	case p.firstPass:
		was := &s.outcomes[s.applied-1]
		was.txns = append(was.txns, now)
	case !now.applied && (kind == logentry.StepNone || kind.DeletesRange()):
		p.dependents++
	case !now.applied && kind == logentry.StepDecide: // mark it here, because no log may contain its commit
		if _, received := p.evidence.commitsInData[first.Step.Txn]; !received {
			p.evidence.rolledBack[first.Step.Txn] = true
		}
	}
}
