package replication

import (
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/recovery"
)

// A cut (recovery.Cut) is a consistent snapshot of the whole cluster. A View that reads a cut needs neither locks nor
// validation, but taking the cut briefly pauses writes. These limits decide when a View switches to one.
const (
	// slowRun is the run time of a View's function above which a cut is cheaper than another optimistic attempt.
	slowRun = time.Second
	// maxLockedRun is the run time above which a cut is cheaper than read locks.
	maxLockedRun = 100 * time.Millisecond
	// attemptsWithoutCut is the number of attempts after which a View gives up on read locks. They do not help if each run reads
	// different keys.
	attemptsWithoutCut = 16
)

// shouldPin reports whether a View should switch to a cut after a failed attempt.
func shouldPin(attempt int, last *Tx) bool {
	switch {
	case last.overflowed, attempt >= attemptsWithoutCut:
		return true
	case attempt >= attemptsWithoutLocks:
		return last.took >= maxLockedRun
	}
	return last.took >= slowRun
}

// PinnedView runs fn once, without locks, on a consistent state of all shards that includes every acknowledged write.
func (h *Host) PinnedView(ctx context.Context, limits base.Limits, fn func(*Tx) error) error {
	tx, err := h.newTx(ctx, limits, true, false)
	if err != nil {
		return err
	}
	if !tx.consistent {
		tx.close()
		_, err = h.viewCut(ctx, limits, fn)
		return err
	}
	defer tx.close()
	tx.view.Protect()
	h.longReads.Add(1)
	defer h.longReads.Add(-1)
	_, err = tx.finishReadOnly(tx.run(fn))
	return err
}

// viewCut runs fn on a cut. ran is false if no cut could be taken.
func (h *Host) viewCut(ctx context.Context, limits base.Limits, fn func(*Tx) error) (ran bool, _ error) {
	if h.raft.cfg.ViewSnapshot == nil {
		return false, fmt.Errorf("%w: a pinned view requires RaftConfig.ViewSnapshot", base.ErrInvalid)
	}
	if !h.Finalized() {
		return false, base.NotFinalized("a pinned view across nodes")
	}
	bounded, cancel := h.cfg.CallTimeout.Bound(ctx)
	cut, release, err := h.cuts.Acquire(bounded)
	cancel()
	if err != nil {
		return false, err
	}
	defer release()
	defer context.AfterFunc(ctx, release)() // fn may be stuck
	tx := &Tx{ctx: ctx, h: h, source: cut, limits: limits, readOnly: true, consistent: true}
	return true, tx.run(fn)
}

func (h *Host) takeCut(ctx context.Context) (*recovery.Cut, error) {
	now := base.VersionAt(h.Now()) // read first: a later time could expire an item whose renewal is missing from the snapshot
	snapshot, err := h.raft.cfg.ViewSnapshot(ctx)
	if err != nil {
		return nil, fmt.Errorf("pin a snapshot: %w", err)
	}
	return recovery.OpenCut(ctx, snapshot, h.raft.cfg.Node, now)
}

// ViewSnapshot is Snapshot for pinned views. It does not count against the limit of concurrent backups.
func (h *Host) ViewSnapshot(ctx context.Context, nodes []string, bystanders ...string) (*Snapshot, error) {
	if err := h.Barrier(ctx); err != nil {
		return nil, err
	}
	return recovery.TakeViewSnapshot(ctx, h.raft.cfg.Router, nodes, len(h.Shards), h.UsesFormat(base.Format040), bystanders...)
}

// SnapshotsInUse returns the number of pinned views, backups and reads of other nodes that need this node's snapshots.
func (h *Host) SnapshotsInUse() int {
	n := int(h.longReads.Load())
	if h.raft != nil {
		n += h.snapshots.Parts() + h.KeptViews.Len()
	}
	return n
}
