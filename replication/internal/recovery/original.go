package recovery

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// originalOutcome is what became of an entry in the cluster.
type originalOutcome struct {
	clock base.Version // of the shard, before the entry
	txns  []txnOutcome
}

// txnOutcome is what became of a transaction of an entry.
type txnOutcome struct {
	applied bool // and not just answered from the memory of an earlier request
	status  logentry.Status
	version base.Version
}

func outcomeOf(res *logentry.Result) txnOutcome {
	return txnOutcome{applied: res.Status == logentry.StatusApplied && !res.Replayed, status: res.Status, version: res.Version}
}

// impose rewrites an entry so that it does no more than it did in the cluster. What was refused there is left out: it might pass now,
// and its caller has the error. The locks that it has released all the same are released. The rest gets the versions that it had,
// since later commands name them.
func (o *originalOutcome) impose(e *logentry.Entry) {
	releases, places := releasesOfClaims(e)
	var stays []bool
	for from := range e.Split() {
		was, step := o.txns[len(stays)], &e.Commands[from].Step
		switch {
		case step.Kind == logentry.StepExpire: // has released the locks on the anchor, or done nothing
			step.Kind, was.applied = logentry.StepAbort, was.status == logentry.StatusExpired
		case step.Kind == logentry.StepCommit: // without a version it has found nothing prepared
			was.applied = was.applied && was.version != 0
		case step.Kind.Regroups(), step.Kind == logentry.StepDecide && was.version == step.At: // the clock has not given the version
		case was.applied && was.version > e.Commands[from].Stamp: // it has its version from the clock
			e.Commands[from].After = was.version - 1
		}
		stays = append(stays, was.applied)
	}
	e.Keep(func(i int) bool { return stays[i] })
	e.Commands, e.Places = slices.Insert(e.Commands, 0, releases...), slices.Insert(e.Places, 0, places...)
}

// releasesOfClaims returns commands that release the claims which an entry names.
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

// restoreClock gives an entry the clock that it met in the cluster. Without that a write could get the
// version that another one had there, which was rolled back, and pass for it.
func (p *replayer) restoreClock(s *groupLog, e *logentry.Entry) {
	if p.verbatim {
		s.outcomes = append(s.outcomes, originalOutcome{clock: s.machine.Clock()})
	} else if len(e.Commands) > 0 {
		e.Commands[0].After = max(e.Commands[0].After, s.outcomes[s.applied].clock)
	}
	s.applied++
}

// noteOutcome keeps the result of a transaction in the first pass. In the second it counts the writes of a single entry that are refused
// now, and rolls back the transactions whose decisions are: they rest on one that was rolled back.
func (p *replayer) noteOutcome(s *groupLog, first *logentry.Command, res *logentry.Result) {
	now := outcomeOf(res)
	switch kind := first.Step.Kind; {
	case p.verbatim:
		was := &s.outcomes[s.applied-1]
		was.txns = append(was.txns, now)
	case !now.applied && (kind == logentry.StepNone || kind.DeletesRange()):
		p.dependents++
	case !now.applied && kind == logentry.StepDecide: // perhaps no log has its commit
		if _, received := p.evidence.commits[first.Step.Txn]; !received {
			p.evidence.rolledBack[first.Step.Txn] = true
		}
	}
}
