package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/raftnode"
	"github.com/distributedcache/cache/replication/internal/reads"
)

// GroupShards lists the shards of one Raft group.
type GroupShards struct {
	Group  base.GroupID
	Shards []base.ShardID
}

// SetGroups sets the cluster's groups and the shards of each. A group that is not listed counts as gone: it no longer exists,
// so this node's proposals to it will not be decided.
func (h *Host) SetGroups(groups []GroupShards) {
	l, changed := h.raft, false
	known := map[base.GroupID]bool{}
	for _, g := range groups {
		known[g.Group] = true
		for _, id := range g.Shards {
			if to := l.group(g.Group); l.groupOf(id) != to {
				l.route(h.Shard(id), to)
				changed = true
			}
		}
	}
	l.groupsMu.Lock()
	for id, g := range l.groups {
		gone := !known[id] && id != base.CatalogGroup
		g.setGone(gone)
		if gone && g.canBeForgotten() {
			delete(l.groups, id)
		}
	}
	l.groupsMu.Unlock()
	if changed {
		h.Rearranged.Notify()
	}
}

// lifetime is a context that is canceled when its group is gone.
type lifetime struct {
	context.Context
	end context.CancelFunc
}

// forgetGroupAfter is the minimum time for which a groupLog is kept after its group is gone. By then, no caller waits for it.
const forgetGroupAfter = 10 * time.Minute

// setGone records whether the group is missing from the cluster's list of groups. REQUIRES: raftLog.groupsMu is held.
func (g *groupLog) setGone(gone bool) {
	switch {
	case gone:
		if !g.gone() {
			g.goneAt = time.Now()
		}
		g.life.Load().end()
	case g.gone(): // the group is new, and was missing from an earlier list
		g.startLifetime()
	}
}

// canBeForgotten reports whether a group that is gone can be forgotten, because it has no local replica and no pending work.
// REQUIRES: raftLog.groupsMu is held.
func (g *groupLog) canBeForgotten() bool {
	if g.Replica.Load() != nil || time.Since(g.goneAt) < forgetGroupAfter {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.mu.queue)+len(g.mu.inFlight)+len(g.mu.unresolved)+g.mu.proposers == 0
}

func (g *groupLog) startLifetime() {
	ctx, cancel := context.WithCancel(g.log.reads.Background())
	g.life.Store(&lifetime{ctx, cancel})
}

// gone reports whether the group was missing from the last call of SetGroups.
func (g *groupLog) gone() bool { return g.life.Load().Err() != nil && !g.log.reads.Stopped() }

// route assigns a shard to a group.
func (l *raftLog) route(s *reads.Shard, to *groupLog) {
	at := min(int(s.ID), len(l.routes)-1) // the catalog has the last slot
	s.SetGroup(to.Group)
	l.routes[at].Store(to)
}

// GroupOf returns the current group of a shard.
func (h *Host) GroupOf(id base.ShardID) base.GroupID { return h.raft.groupIDOf(id) }

// groupOf returns the current group of a shard, which may be the catalog.
func (l *raftLog) groupOf(id base.ShardID) *groupLog {
	return l.routes[min(int(id), len(l.routes)-1)].Load()
}

func (l *raftLog) groupIDOf(id base.ShardID) base.GroupID { return l.groupOf(id).ID }

// group returns the groupLog with the given ID, and creates it if needed. It does not require a local replica.
func (l *raftLog) group(id base.GroupID) *groupLog {
	l.groupsMu.RLock()
	g := l.groups[id]
	l.groupsMu.RUnlock()
	if g != nil {
		return g
	}
	l.groupsMu.Lock()
	defer l.groupsMu.Unlock()
	if g = l.groups[id]; g == nil {
		g = &groupLog{Group: l.reads.NewGroup(id), log: l, client: l.engine.NodeHost().GetNoOPSession(raftnode.RaftID(id))}
		g.startLifetime()
		g.mu.nextSequence, g.mu.closed = 1, l.drained.Load() && id != base.CatalogGroup
		if l.groups == nil {
			l.groups = map[base.GroupID]*groupLog{}
		}
		l.groups[id] = g
	}
	return g
}

// allGroups returns the groups that this node knows, ordered by ID.
func (l *raftLog) allGroups() []*groupLog {
	l.groupsMu.RLock()
	defer l.groupsMu.RUnlock()
	all := make([]*groupLog, 0, len(l.groups))
	for _, g := range l.groups {
		all = append(all, g)
	}
	slices.SortFunc(all, func(a, b *groupLog) int { return int(a.ID) - int(b.ID) })
	return all
}

// commonGroup returns the group that has all shards of a transaction; nil if there is none.
func (l *raftLog) commonGroup(txn *logentry.Txn) *groupLog {
	g := l.groupOf(txn.Parts[0].Shard)
	for i := range txn.Parts[1:] {
		if l.groupOf(txn.Parts[i+1].Shard) != g {
			return nil
		}
	}
	return g
}

var (
	// errRegrouped says that a group no longer has the shards of a transaction, which was not applied.
	errRegrouped = errors.New("the shard moved to another raft group")
	// errSpansGroups says that a transaction now involves several groups, so it needs two-phase commit.
	errSpansGroups = errors.New("the shards are in several raft groups")
)

// maxRegroupingPause is how long a transaction waits to learn the new group of its shard. Then it retries the old group,
// because the regrouping may have been canceled.
const maxRegroupingPause = 10 * time.Millisecond

// awaitRegrouping waits until it is worth retrying a transaction whose shards were being regrouped.
func (l *raftLog) awaitRegrouping(ctx context.Context, changed <-chan struct{}) error {
	select {
	case <-changed:
	case <-time.After(maxRegroupingPause):
	case <-l.fence.Tripped():
	case <-ctx.Done():
		return inflight.NotApplied(base.ContextEndedError(ctx))
	}
	return nil
}

// Seal makes a group stop serving its shards, for the regrouping with the given number. It is idempotent.
func (h *Host) Seal(ctx context.Context, id base.GroupID, regrouping uint64) error {
	return h.raft.regroup(ctx, id, logentry.Step{Kind: logentry.StepSeal, At: base.Version(regrouping)})
}

// Unseal cancels a Seal, so that the group serves its shards again. It is idempotent.
func (h *Host) Unseal(ctx context.Context, id base.GroupID, regrouping uint64) error {
	return h.raft.regroup(ctx, id, logentry.Step{Kind: logentry.StepUnseal, At: base.Version(regrouping)})
}

// Take assigns shards to a group that has none. clock is the highest version that any of their former groups has assigned, or 0
// while the cluster bootstraps. It is idempotent.
func (h *Host) Take(ctx context.Context, id base.GroupID, shards []base.ShardID, clock base.Version) error {
	return h.raft.regroup(ctx, id, logentry.Step{Kind: logentry.StepTake, At: clock, Shards: shards})
}

func (l *raftLog) regroup(ctx context.Context, id base.GroupID, step logentry.Step) error {
	txn := &logentry.Txn{Parts: []logentry.Part{{Command: logentry.Command{Step: step}}}}
	err := l.proposeTo(ctx, l.group(id), txn)
	if err == nil && txn.Result.Status != logentry.StatusApplied {
		err = fmt.Errorf("%w: group %d has other shards", base.ErrConflict, id)
	}
	return err
}
