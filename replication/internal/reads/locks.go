package reads

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// shardLocks is the state of a shard that is captured before a snapshot.
type shardLocks struct {
	shard     base.ShardID
	watermark base.Version        // see kvfsm.Machine.DeleteWatermark
	txns      []kvfsm.PreparedTxn // the prepared transactions that hold write locks
	known     uint64              // the shard's kvfsm.Machine.PrepareCount when txns was captured
}

func (r *Reader) captureLocks(shards []base.ShardID) []shardLocks {
	locks := make([]shardLocks, len(shards))
	for i, id := range shards {
		locks[i].shard = id
		if replica := r.Shard(id).Replica(); replica != nil {
			m := replica.Machine
			locks[i].known = m.PrepareCount() // before WriteLocks, so that no prepare is missed
			locks[i].watermark, locks[i].txns = m.DeleteWatermark(), m.WriteLocks()
		}
	}
	return locks
}

// addNewLocks adds the transactions that were prepared between captureLocks and the snapshot. They may have committed since, and
// the snapshot may contain writes that were made after that commit.
func (r *Reader) addNewLocks(locks []shardLocks, sn *storage.Snapshot) error {
	for i := range locks {
		l := &locks[i]
		replica := r.Shard(l.shard).Replica()
		if replica == nil {
			continue
		}
		added, err := replica.Machine.PreparedSince(sn, l.known)
		if err != nil {
			return err
		}
		listed := l.txns
		added = slices.DeleteFunc(added, func(t kvfsm.PreparedTxn) bool {
			return slices.ContainsFunc(listed, func(o kvfsm.PreparedTxn) bool { return o.Txn == t.Txn })
		})
		if len(added) > 0 {
			l.txns = append(slices.Clone(listed), added...) // Machine.WriteLocks shares its list
		}
	}
	return nil
}

// ResolvedView returns a view of local shards that knows the outcome of every transaction which holds locks there and satisfies
// match. It fails if one of the replicas stops being readable meanwhile. causal sets View.causal.
func (r *Reader) ResolvedView(ctx context.Context, shards []base.ShardID, match func(kvfsm.PreparedTxn) bool, causal bool, ro base.ReadOptions) (*View, error) {
	for {
		if _, others := r.Split(shards, ro); len(others) > 0 {
			return nil, errNoReplica(others[0])
		}
		locks := r.captureLocks(shards)
		anchors, _ := r.Split(anchorsOf(locks, match), ro)
		if len(anchors.Shards) > 0 {
			r.awaitOwnWrites(ctx, anchors.Shards, r.Own.ofRange(ro, base.All())) // this node may have acknowledged the transaction
			if err := r.wait(ctx, anchors.Shards, ro); err != nil {
				return nil, err
			}
			locks = r.captureLocks(shards)
		}
		v, err := r.newView(locks, anchors, ro)
		if err != nil {
			return nil, err
		}
		v.causal = causal
		if r.Unchanged(anchors) {
			if err := v.Resolve(ctx, shards, match); err != nil {
				v.Close()
				return nil, err
			}
			if !v.Uncertain {
				return v, nil
			}
		}
		v.Close()
		if ctx.Err() != nil {
			return nil, base.ContextEndedError(ctx)
		}
	}
}

// anchorsOf returns the distinct anchors of the transactions that satisfy match.
func anchorsOf(locks []shardLocks, match func(kvfsm.PreparedTxn) bool) []base.ShardID {
	var ids []base.ShardID
	for i := range locks {
		for _, t := range locks[i].txns {
			if !slices.Contains(ids, t.Anchor) && match(t) {
				ids = append(ids, t.Anchor)
			}
		}
	}
	return ids
}

// Resolve determines the outcome of every transaction that holds locks on the shards and satisfies match. Afterwards, unless
// Uncertain is set, reads of the keys that these transactions write need no other node.
func (v *View) Resolve(ctx context.Context, shards []base.ShardID, match func(kvfsm.PreparedTxn) bool) error {
	var undecided map[base.ShardID][]base.RequestID
	var shared []base.ShardID
	for _, id := range shards {
		match, widened := v.withSharers(id, match)
		if widened {
			shared = append(shared, id)
		}
		for _, t := range v.locked[id] {
			key := txnKey{id, t.Txn}
			if _, known := v.outcomes[key]; known || !match(t) {
				continue
			}
			d, decided, err := v.outcome(ctx, id, t)
			if err != nil {
				return err
			}
			if decided {
				v.outcomes[key] = d
				continue
			}
			if undecided == nil {
				undecided = make(map[base.ShardID][]base.RequestID)
			}
			undecided[id] = append(undecided[id], t.Txn)
		}
	}
	err := v.resolveUndecided(ctx, undecided)
	for i := 0; err == nil && i < len(shared); i++ {
		err = v.hideOrphans(shared[i])
	}
	return err
}

// resolveUndecided finds the outcome of transactions whose anchors have no record of them.
func (v *View) resolveUndecided(ctx context.Context, undecided map[base.ShardID][]base.RequestID) error {
	if undecided == nil {
		return nil
	}
	// A missing record means that the transaction was undecided, or that it committed and the record was dropped. An anchor drops the
	// record only after every shard has applied the transaction, so if the shards still have it prepared, it was undecided. If they have
	// finished it since, that outcome is used. Retrying instead would never end, since among many transactions some have always finished.
	prepared, err := v.stillPrepared(ctx, undecided)
	if err != nil {
		return err
	}
	v.Uncertain = v.Uncertain || !prepared
	for id, txns := range undecided {
		for _, txn := range txns {
			v.outcomes[txnKey{id, txn}], _ = v.outcomeOnShard(id, txn)
		}
	}
	return nil
}

// outcome returns the decision of a transaction that a shard had prepared. It returns the zero Decision if the snapshot shows that
// the shard has already applied or aborted the transaction. decided is false if the anchor has no commit record.
//
// An anchor that was confirmed before the snapshot is read from the snapshot. Any other anchor is read in its present state. So is an
// anchor that had not decided in the snapshot, if the view is causal: it may have decided since, and the shard may already show writes
// that were made after that decision.
func (v *View) outcome(ctx context.Context, shard base.ShardID, t kvfsm.PreparedTxn) (_ kvfsm.Decision, decided bool, err error) {
	prepared, err := kvfsm.PreparedIn(v.snap, shard, t.Txn)
	if err != nil || !prepared {
		return kvfsm.Decision{}, err == nil, err
	}
	v.ReadLocked = true
	if d, ended := t.Outcome(); ended && t.Shares() { // saves most requests to the anchor of a hot key
		return d, true, nil
	}
	d, err := v.decision(ctx, t)
	if err != nil || d == nil {
		return kvfsm.Decision{}, false, err
	}
	return kvfsm.Decision{At: d.At, Verdict: d.Verdict}, true, nil
}

func (v *View) decision(ctx context.Context, t kvfsm.PreparedTxn) (*kvfsm.CommitRecord, error) {
	by := t.Owner
	if !slices.Contains(v.local.Shards, by.Anchor) {
		return v.r.TxnOutcome(ctx, by)
	}
	d, err := kvfsm.CommitRecordIn(v.snap, by.Anchor, by.Txn)
	if d == nil && err == nil && v.Unconfirmed { // the anchor's replica may lack a decision that the reader's node has acknowledged
		return v.r.TxnOutcome(ctx, by)
	}
	// Even a stale read needs the latest decision of a shared add, because a sum in the snapshot may include that add.
	if d != nil || err != nil || !v.causal || v.ro.Stale && !t.Shares() {
		return d, err
	}
	if !v.anchorsConfirmed { // one barrier serves all anchors
		if err := v.r.Log.WaitCurrent(ctx, v.local.Shards); err != nil {
			return nil, err
		}
		v.anchorsConfirmed = true
	}
	d, err = kvfsm.LoadCommitRecord(v.r.Shard(by.Anchor).Space, by.Txn)
	if v.Unchanged() {
		return d, err
	}
	return v.r.TxnOutcome(ctx, by)
}

// TxnOutcome reads the commit record of a transaction from its anchor, on whichever node that is. The record is nil if the
// transaction has not committed, or if all participants have committed and the record was dropped.
func (r *Reader) TxnOutcome(ctx context.Context, by logentry.Owner) (*kvfsm.CommitRecord, error) {
	anchor := r.Shard(by.Anchor)
	for {
		replica := anchor.Readable()
		if replica == nil {
			return r.Remote.TxnOutcome(ctx, by.Anchor, by.Txn)
		}
		if err := r.Log.WaitCurrent(ctx, anchor.List[:]); err != nil {
			return nil, err
		}
		d, err := kvfsm.LoadCommitRecord(anchor.Space, by.Txn)
		if anchor.Replica() == replica {
			return d, err
		}
	}
}

// stillPrepared reports whether, in the present state of the shards, each of the transactions is either still prepared or has an
// outcome that its shard knows.
func (v *View) stillPrepared(ctx context.Context, txns map[base.ShardID][]base.RequestID) (bool, error) {
	shards := slices.Collect(maps.Keys(txns))
	ro := v.ro
	if ro.Stale && !v.startedWithin(txns, ro.MaxStale) {
		ro = base.ReadOptions{} // the values before the transaction may be too old, however recent the replica is
	}
	local, others := v.r.Split(shards, ro)
	switch {
	case len(others) > 0 && v.ro.Stale:
		return false, fmt.Errorf("%w: the keys are locked by a transaction, and the nodes that know its outcome are unreachable", base.ErrUnavailable)
	case len(others) > 0:
		return false, nil
	default:
		if err := v.r.wait(ctx, shards, ro); err != nil {
			return false, err
		}
	}
	for id, txns := range txns {
		replica := v.r.Shard(id).Replica()
		vanished := func(txn base.RequestID) bool {
			prepared := replica.Machine.HasPrepared(txn) // checked first, because the outcome is recorded before the locks are released
			_, known := v.outcomeOnShard(id, txn)
			return !prepared && !known
		}
		if replica == nil || slices.ContainsFunc(txns, vanished) {
			return false, nil
		}
	}
	return v.r.Unchanged(local), nil
}

// outcomeOnShard is kvfsm.PreparedTxn.Outcome for a transaction that has locks in the view.
func (v *View) outcomeOnShard(shard base.ShardID, txn base.RequestID) (_ kvfsm.Decision, known bool) {
	for _, t := range v.locked[shard] {
		if t.Txn == txn {
			return t.Outcome()
		}
	}
	return kvfsm.Decision{}, false
}

// startedWithin reports whether all the transactions started at most age ago. A stale read may then return the values from before
// them, whether or not they have committed.
func (v *View) startedWithin(txns map[base.ShardID][]base.RequestID, age time.Duration) bool {
	oldest := v.r.Now().Add(-age)
	for id, txns := range txns {
		if replica := v.r.Shard(id).Replica(); replica != nil {
			for _, by := range replica.Machine.Prepared() {
				started := by.Deadline.Time().Add(-inflight.LockTimeout)
				if prepared, found := replica.Machine.PreparedAt(by.Txn); found && prepared.Time().Before(started) {
					started = prepared.Time() // the deadline was extended for slow disks, so the estimate was too late
				}
				if started.Before(oldest) && slices.Contains(txns, by.Txn) {
					return false
				}
			}
		}
	}
	return true
}
