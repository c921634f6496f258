package replication

import (
	"context"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/consistency"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

// Checker compares the replicas of shards: see internal/consistency.
type Checker = consistency.Checker

// CheckFindings describes the replicas in a directory that a comparison found to differ from their peers. It returns "" if
// there are none.
func CheckFindings(of *storage.Offline) (problem string, err error) {
	found, err := consistency.FindingsIn(of.Snapshot)
	return found.Problem(), err
}

func (h *Host) openChecker(l *raftLog) (err error) {
	h.Checker, err = consistency.Open(consistency.Config{
		Node: l.cfg.Node, Store: h.Store, Router: l.cfg.Router, Logger: h.cfg.Logger,
		Holders: l.cfg.Holders, Leads: l.Leads, DropRecords: l.dropCommitRecords, Outvoted: &h.Outvoted,
		Runs: func(shard base.ShardID) bool { return h.Shard(shard).Replica() != nil },
	})
	return err
}

func (h *Host) handleDigest(ctx context.Context, q *transport.Request, send func(piece []byte) error) error {
	if err := h.checkShards(q.Shard); err != nil {
		return err
	}
	if h.Withdrawn.Load() {
		return fmt.Errorf("%w: this node's disk is not responding", base.ErrUnavailable)
	}
	return h.Checker.HandleDigest(ctx, q, send)
}

// mustWaitForNextLeader reports whether an entry must wait until this node has transferred leadership, because the node is
// outvoted: a comparison found that its data differs from that of the majority. Callers get the leader's results, so such a
// leader could acknowledge a write that the majority refuses. Comparison markers and the steps that finish transactions need
// not wait.
func (g *groupLog) mustWaitForNextLeader(entry []byte) bool {
	if !g.Avoided() {
		return false
	}
	e, err := logentry.DecodeEntry(entry)
	return err == nil && slices.ContainsFunc(e.Commands, func(c logentry.Command) bool {
		return len(c.Writes)+len(c.Reads)+len(c.Ranges) > 0 || c.Step.Kind.DeletesRange()
	})
}

// withholdsSnapshot reports whether this node must not send a snapshot of a group. A shard that differs from the majority is never
// sent, even if the group cannot accept writes without it, because two wrong replicas would outvote the correct one.
func (h *Host) withholdsSnapshot(g *groupLog) bool {
	r := g.Replica.Load()
	isOutvoted := func(m *kvfsm.Machine) bool { return h.Checker.IsOutvoted(m.Shard()) }
	return g.Avoided() || r != nil && slices.ContainsFunc(r.Group.Machines(), isOutvoted)
}

// noteOutvotedLeaders starts the grace period in which an outvoted node must transfer the leadership of its groups. Otherwise
// the first request would start that period, and would have to wait for all of it.
func (h *Host) noteOutvotedLeaders() {
	if !h.Outvoted.Load() {
		return
	}
	for _, s := range h.Shards {
		h.raft.groupOf(s.ID).Avoided() // the first call in a term starts the grace period
	}
}

// AvoidOutvoted redirects readers to other nodes while this node is outvoted, which means that its data differs from that of
// the majority. A replica that catches up during the call is handled by the next call.
func (h *Host) AvoidOutvoted() {
	if !h.Outvoted.Load() {
		return
	}
	for _, g := range h.raft.allGroups() {
		if r := g.Readable(); r != nil && g.Avoided() {
			g.MarkBehind(r)
		}
	}
}
