package replication

import (
	"context"
	"time"
)

// runResolver finishes the transactions that their coordinators have abandoned. It may have to wait for other groups, so it runs
// separately from the sweeper. It handles one shard at a time, because each of its commits needs a separate log entry, which
// delays other writes.
//
// It sleeps while no local replica has an unfinished transaction. Followers count too, so a change of leader need not wake it.
func (h *Host) runResolver(ctx context.Context) {
	everySweep(ctx, func() (slept bool) {
		// Transactions arrive in log entries, or with a replica that is started, regrouped or loaded from a snapshot.
		applied, rearranged := h.raft.applied.Changed(), h.raft.reads.Reader.Rearranged.Changed()
		if h.resolveAll(ctx) {
			return false
		}
		select {
		case <-applied:
		case <-rearranged:
		case <-time.After(maxIdleSleep):
		case <-ctx.Done():
		}
		return true
	})
}

// resolveAll resolves the transactions on the shards that this node leads, and reports whether any local replica had unfinished ones.
func (h *Host) resolveAll(ctx context.Context) (found bool) {
	for _, s := range h.Shards {
		leads, r := h.log.Leads(s.ID), s.Replica()
		if r == nil || !r.Machine.HasUnfinished() {
			continue
		}
		found = true
		if leads && ctx.Err() == nil {
			_ = h.log.ResolveTransactions(ctx, s.ID) // repeated by the next round
		}
	}
	return found
}
