package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// errContradiction means that the replay is deadlocked: each log waits for a transaction step in another log. One of the
// sources is then an outdated copy of a directory, or has lost more than its last entries.
var errContradiction = fmt.Errorf("%w: the raft logs are inconsistent: each depends on a step in another", base.ErrCorrupt)

// logDamage is the error for a Raft log that is corrupt before its end.
type logDamage struct {
	source     *source
	group      base.GroupID
	last, term uint64 // index and term of the last readable entry; term is 0 if no entry was read
	err        error
}

func (d *logDamage) Error() string { return d.err.Error() }
func (d *logDamage) Unwrap() error { return d.err }

// fill writes all shards into the new store, and turns it into the store of a standalone node.
func (r *recovery) fill(ctx context.Context, store *storage.Store) error {
	for _, s := range r.sources {
		if s.store == nil {
			continue
		}
		if err := store.MarkFormat(s.store.Identity().ClusterFormat()); err != nil {
			return err
		}
	}
	if err := r.avoidContradictions(ctx, store); err != nil {
		return err
	}
	if err := r.avoidDoubted(ctx, store); err != nil {
		return err
	}
	former, err := LeaveSite(store, r.cluster)
	if err != nil {
		return err
	}
	if r.cfg.Former != nil {
		former.Exact = !r.multipleGroups
		*r.cfg.Former = former
	}
	if err := r.reconcile(ctx, store); err != nil {
		return err
	}
	return r.finish(store)
}

// reconcile calls Config.Reconcile.
func (r *recovery) reconcile(ctx context.Context, store *storage.Store) error {
	if r.cfg.Reconcile == nil {
		return nil
	}
	note, err := r.cfg.Reconcile(ctx, store, r.mayBeTorn())
	if note != "" {
		r.report.Notes = append(r.report.Notes, note)
	}
	return err
}

// mayBeTorn reports whether the recovered data may contain partially applied transactions. The shards of one group are always
// from the same moment. With several groups, an incomplete shard may lack parts that the report does not list; see noteUnlisted.
func (r *recovery) mayBeTorn() bool {
	damaged := len(r.report.Torn) > 0 || len(r.doubts.shards) > 0 || r.reopened
	return damaged || slices.ContainsFunc(r.report.Shards, func(s base.RecoveredShard) bool {
		incomplete := 2*s.Replicas <= s.Voters || s.Missing > 0
		return s.Source == "" || (r.multipleGroups && incomplete)
	})
}

// avoidContradictions recovers the shards into the new store. If the sources contradict one another, it leaves out the source
// with the oldest data whose removal lets the others be recovered. If no single source suffices, it drops the oldest and repeats.
func (r *recovery) avoidContradictions(ctx context.Context, store *storage.Store) error {
	err := r.attempt(ctx, store)
	left := slices.DeleteFunc(slices.Clone(r.sources), func(s *source) bool { return s.store == nil })
	slices.SortStableFunc(left, func(a, b *source) int { return cmp.Compare(a.newest, b.newest) })
	for ; errors.Is(err, errContradiction) && len(left) > 1; left = left[1:] {
		for _, s := range left {
			s.leftOut = true
			again := r.attempt(ctx, store)
			if again == nil {
				r.reportLeftOut()
				return nil
			}
			if !errors.Is(again, errContradiction) && !errors.Is(again, errLostShards) {
				return again
			}
			s.leftOut = false
		}
		left[0].leftOut = true
	}
	return err
}

// reportLeftOut records, for the report, why sources were left out.
func (r *recovery) reportLeftOut() {
	for _, s := range r.sources {
		if s.leftOut {
			s.Problem = "skipped because its raft logs are inconsistent with those of the other directories; it may be an outdated copy"
		}
	}
}

// replicas returns the replicas of a group in all sources that are not left out.
func (r *recovery) replicas(id base.GroupID) []*replica {
	return slices.DeleteFunc(slices.Clone(r.found[id]), func(c *replica) bool { return c.leftOut })
}

// attempt recovers the shards into the new store, replacing the result of any earlier attempt. If a log turns out to be corrupt,
// attempt starts over and uses that log only up to the corruption, or a better log from another directory.
func (r *recovery) attempt(ctx context.Context, store *storage.Store) error {
	for {
		r.report.Shards, r.report.Torn, r.report.Undone = nil, []base.TornTransaction{}, 0
		err := r.replayAll(ctx, store)
		damage, found := errors.AsType[*logDamage](err)
		if !found || !r.shorten(damage) {
			return err
		}
	}
}

// shorten limits a corrupt log to its readable entries, in memory only. It reports whether the log became shorter.
func (r *recovery) shorten(damage *logDamage) (shorter bool) {
	damage.source.noteProblem(damage.group, fmt.Errorf("its raft log is used only up to entry %d: %w", damage.last, damage.err))
	for _, c := range r.found[damage.group] {
		if c.source != damage.source {
			continue
		}
		shorter, c.logCorrupt = c.log != nil && c.last > damage.last, true
		if c.last, c.term = damage.last, damage.term; c.term == 0 {
			c.log, c.last = nil, c.appliedIndex
		}
	}
	r.found[damage.group] = slices.DeleteFunc(r.found[damage.group], func(c *replica) bool { return c.log == nil && c.appliedIndex == 0 && len(c.shards) == 0 })
	return shorter
}

// replayAll copies the data of all groups, and applies their logs unchanged. Usually this first pass is enough. If a shard turns
// out to have lost its part of a transaction, a second pass copies the data again, and applies the logs without the transactions
// that cannot be completed.
func (r *recovery) replayAll(ctx context.Context, store *storage.Store) error {
	p, err := r.load(ctx, store)
	if err != nil {
		return err
	}
	p.firstPass = true
	if err := p.replay(ctx); err != nil {
		return err
	}
	r.report.Torn = append(r.report.Torn, p.splitByRegrouping...)
	complete, err := p.allPartsPresent()
	if err != nil {
		return err
	}
	if !complete {
		first, found := p.groups, p.shared.found
		if p, err = r.load(ctx, store); err != nil {
			return err
		}
		p.shared.original = found
		p.last = map[base.ShardID]*groupLog{}
		for i, s := range p.groups {
			s.outcomes = first[i].outcomes
			for _, m := range first[i].machine.Machines() {
				p.last[m.Shard()] = s
			}
		}
		if err := p.replay(ctx); err != nil {
			return err
		}
	}
	if err := r.checkLost(func(id base.ShardID) bool { return p.machine(id) != nil }); err != nil {
		return err
	}
	r.reopened = p.reopened
	return r.conclude(p)
}
