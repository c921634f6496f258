package recovery

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// A shared add is an add to a hot key that several prepared transactions may make at the same time; see
// replication/TRANSACTIONS.md. Its decision carries the value that its prepare found, and its commit carries the sum. Both may
// include another add that the recovery rolls back. So the second pass runs the protocol again: each step gets the values that
// the preceding step returned in this pass.

// sharedKey identifies a shared add by its transaction and key.
type sharedKey struct {
	txn base.RequestID
	key base.Key
}

// foundValue is the stored value that the prepare of a shared add found, with the shard of the key and the anchor of the
// transaction.
type foundValue struct {
	number        int64
	version       base.Version
	shard, anchor base.ShardID
}

// sharedResults holds the results of the replayed steps of transactions with hot keys.
type sharedResults struct {
	found    map[sharedKey]foundValue // the results of the prepares in this pass
	original map[sharedKey]foundValue // the results of the prepares in the first pass
	verdicts map[base.RequestID]*logentry.Verdict
}

// note records the result of a prepare or decision of a transaction with hot keys.
func (s *sharedResults) note(cmd *logentry.Command, res *logentry.Result, shard base.ShardID) {
	if !cmd.Hot || res.Status != logentry.StatusApplied || res.Replayed {
		return
	}
	if s.found == nil {
		s.found, s.verdicts = map[sharedKey]foundValue{}, map[base.RequestID]*logentry.Verdict{}
	}
	switch cmd.Step.Kind {
	case logentry.StepPrepare:
		for i, sum := range res.Sums {
			if key := cmd.Writes[i].Key; cmd.Shares(key) && sum.Outcome == logentry.SumNone {
				s.found[sharedKey{cmd.Step.Txn, key}] = foundValue{sum.Number, res.Versions[i], shard, cmd.Step.Anchor}
			}
		}
	case logentry.StepDecide:
		s.verdicts[cmd.Step.Txn] = cmd.Verdict(res)
	}
}

// keepExclusive keeps a prepare in the second pass from sharing an add that the cluster did not share. After a rollback the
// stored item may allow it, but the decision does not list that add, so no shard would check its bounds.
func (s *sharedResults) keepExclusive(prepare *logentry.Command) {
	prepare.Shared = slices.DeleteFunc(slices.Clone(prepare.Shared), func(add logentry.SharedAdd) bool {
		_, shared := s.original[sharedKey{prepare.Step.Txn, add.Key}]
		return !shared
	})
}

// rebase rewrites a decision or commit in the second pass, so that it carries the values that the preceding step returned in this
// pass.
func (s *sharedResults) rebase(cmd *logentry.Command) {
	if v := s.verdicts[cmd.Step.Txn]; v != nil && cmd.Step.Kind == logentry.StepCommit {
		cmd.Step.Outcome, cmd.Shared = v.Outcome, v.Shared
	}
	if cmd.Step.Kind != logentry.StepDecide {
		return
	}
	cmd.Shared = slices.Clone(cmd.Shared)
	for i := range cmd.Shared {
		add := &cmd.Shared[i]
		if found, replayed := s.found[sharedKey{cmd.Step.Txn, add.Key}]; replayed {
			add.Number, add.Version = found.number, found.version
		}
	}
}

// reportOutdated reports committed transactions as torn if their prepare found a different value than in the cluster, but their
// decision was not replayed because the anchor's data already contained it. Their sums include an add that was rolled back.
func (p *replayer) reportOutdated(torn func(at base.Version, have, missing []int)) error {
	for k, found := range p.shared.found {
		if was, known := p.shared.original[k]; !known || was.number == found.number || p.shared.verdicts[k.txn] != nil || p.evidence.rolledBack[k.txn] {
			continue
		}
		record, err := kvfsm.LoadCommitRecord(p.store.Space(found.anchor), k.txn)
		if err != nil {
			return err
		}
		d, applied := p.evidence.outcome(k.txn, p.initialClocks[found.anchor])
		if record != nil {
			d.at, applied = record.At, true
		}
		if applied {
			torn(d.at, []int{int(found.anchor)}, []int{int(found.shard)})
		}
	}
	return nil
}
