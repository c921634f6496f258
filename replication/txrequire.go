package replication

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// Require makes the Update fail with base.ErrVersionMismatch unless a key meets a condition at the commit, even if the Update
// writes nothing. Such a failure does not use up the request ID. The condition replaces an earlier one for the same key. The
// key does not count as read, so its writers cause no conflict, and a claim does not make them wait.
func (tx *Tx) Require(key base.Key, cond base.Cond) error {
	if err := tx.usable(); err != nil {
		return err
	}
	if tx.readOnly {
		return errReadOnly
	}
	check := base.Write{Kind: base.WriteCheck, Key: key, Cond: cond}
	if err := mayWrite(tx.guard, &check); err != nil {
		tx.recordErr = err
		return err
	}
	tx.required = slices.DeleteFunc(tx.required, func(w base.Write) bool { return w.Key == key })
	tx.required = append(tx.required, check)
	return nil
}

// bufferRequired appends the conditions of Require to the writes as checks, unless the transaction writes nothing.
func (tx *Tx) bufferRequired() error {
	if len(tx.writes) == 0 {
		return nil
	}
	for _, check := range tx.required {
		if _, err := tx.buffer(check); err != nil {
			return err
		}
	}
	return nil
}

// commitChecksRequired reports whether the commit can enforce the conditions of Require without storing a failure under the
// request ID. If it cannot, checkRequired must be called before the commit.
func (tx *Tx) commitChecksRequired() bool { return len(tx.writes) > 0 && tx.h.mayPipeline() }

// readRequired adds the conditions of Require to the commit as reads. A shard validates reads before conditions, and does not
// store a read conflict under the request ID.
func (tx *Tx) readRequired(txn *logentry.Txn) {
	if len(tx.required) == 0 || !tx.commitChecksRequired() {
		return
	}
	for i := range txn.Parts {
		cmd := &txn.Parts[i].Command
		cmd.Concurrent = true
		for _, check := range tx.required {
			if tx.h.ShardOf(check.Key) == txn.Parts[i].Shard {
				cmd.Reads = append(cmd.Reads, logentry.Read{Key: check.Key, Version: check.Cond.Want()})
			}
		}
	}
}

// checkRequired returns an error unless the conditions of Require hold now.
func (tx *Tx) checkRequired() error {
	for i := range tx.required {
		check := &tx.required[i]
		it, err := tx.h.Get(tx.ctx, tx.h.ShardOf(check.Key), check.Key, base.ReadOptions{})
		if err != nil {
			return err
		}
		if !check.Cond.Holds(it.Version) {
			return inflight.NotApplied(inflight.Mismatch(check, it.Version))
		}
	}
	return nil
}
