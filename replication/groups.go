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

// GroupShards says which shards a raft group has.
type GroupShards struct {
	Group  base.GroupID
	Shards []base.ShardID
}

// SetGroups says which groups there are, and which shards belong to each. A group that is not among them
// is gone: what this node has proposed to it will not be decided any more.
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
		if gone && g.isOver() {
			delete(l.groups, id)
		}
	}
	l.groupsMu.Unlock()
	if changed {
		h.Rearranged.Notify()
	}
}

// lifetime ends when a group is gone.
type lifetime struct {
	context.Context
	end context.CancelFunc
}

// forgetGroupAfter is how long a group that is gone is remembered at least. Nobody waits for it any more then.
const forgetGroupAfter = 10 * time.Minute

// setGone REQUIRES: raftLog.groupsMu is held.
func (g *groupLog) setGone(gone bool) {
	switch {
	case gone:
		if !g.gone() {
			g.goneAt = time.Now()
		}
		g.life.Load().end()
	case g.gone(): // it was not known yet
		g.begin()
	}
}

// isOver reports whether nothing is left of a group that is gone. REQUIRES: raftLog.groupsMu is held.
func (g *groupLog) isOver() bool {
	if g.Replica.Load() != nil || time.Since(g.goneAt) < forgetGroupAfter {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.mu.queue)+len(g.mu.inFlight)+len(g.mu.unresolved)+g.mu.proposers == 0
}

func (g *groupLog) begin() {
	ctx, cancel := context.WithCancel(g.log.reads.Background())
	g.life.Store(&lifetime{ctx, cancel})
}

// gone reports whether the group is none of those that the cluster has.
func (g *groupLog) gone() bool { return g.life.Load().Err() != nil && !g.log.reads.Stopped() }

// route gives a shard to a group.
func (l *raftLog) route(s *reads.Shard, to *groupLog) {
	at := min(int(s.ID), len(l.routes)-1) // the catalog is the last
	s.SetGroup(to.Group)
	l.routes[at].Store(to)
}

// GroupOf returns the group of a shard at the moment.
func (h *Host) GroupOf(id base.ShardID) base.GroupID { return h.raft.groupIDOf(id) }

// groupOf returns the group of a shard at the moment, that of the catalog included.
func (l *raftLog) groupOf(id base.ShardID) *groupLog {
	return l.routes[min(int(id), len(l.routes)-1)].Load()
}

func (l *raftLog) groupIDOf(id base.ShardID) base.GroupID { return l.groupOf(id).ID }

// group returns a group by its number. Every node has a groupLog for each, with or without a replica.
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
		g.begin()
		g.mu.nextSequence, g.mu.closed = 1, l.drained.Load() && id != base.CatalogGroup
		if l.groups == nil {
			l.groups = map[base.GroupID]*groupLog{}
		}
		l.groups[id] = g
	}
	return g
}

// allGroups returns the groups that this node knows, ordered by number.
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
	// errScattered says that the shards of a transaction are in several groups by now.
	errScattered = errors.New("the shards are in several raft groups")
)

// maxRegroupingPause is how long a transaction waits for the new group of its shard before it asks the old
// one again, which may have got the shard back.
const maxRegroupingPause = 10 * time.Millisecond

// awaitRegrouping returns once the shards of a transaction may be served again.
func (l *raftLog) awaitRegrouping(ctx context.Context, changed <-chan struct{}) error {
	select {
	case <-changed:
	case <-time.After(maxRegroupingPause):
	case <-l.fence.Tripped():
	case <-ctx.Done():
		return inflight.NotApplied(base.GivenUp(ctx))
	}
	return nil
}

// Seal ends the service of a group for a regrouping, Unseal takes that back, and Take gives shards to a group
// that has none; clock is the newest version that any of their former groups has given out, 0 if the
// cluster is being founded. Each may be repeated.
func (h *Host) Seal(ctx context.Context, id base.GroupID, regrouping uint64) error {
	return h.raft.regroup(ctx, id, logentry.Step{Kind: logentry.StepSeal, At: base.Version(regrouping)})
}

// Unseal has a group serve again: see Seal.
func (h *Host) Unseal(ctx context.Context, id base.GroupID, regrouping uint64) error {
	return h.raft.regroup(ctx, id, logentry.Step{Kind: logentry.StepUnseal, At: base.Version(regrouping)})
}

// Take gives shards to a group: see Seal.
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
