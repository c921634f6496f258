package kvfsm

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// A shared add lets transactions with the same anchor add to a key on another shard concurrently. The key's shard only locks the
// key against all other uses, and reports its value. The anchor checks the bounds and computes the sums in the order of its log.
// Each commit then carries its sum back to the key's shard. See "Shared adds" in replication/TRANSACTIONS.md.

// narrowSharedAdds returns a prepare whose Shared list has only the adds that the shard can actually share, each with the key's
// current value. The remaining adds lock their keys exclusively.
func (m *Machine) narrowSharedAdds(b *storage.Batch, cmd *logentry.Command) (*logentry.Command, error) {
	if len(cmd.Shared) == 0 {
		return cmd, nil
	}
	narrowed := *cmd
	narrowed.Shared = nil
	for i := range cmd.Writes {
		w := &cmd.Writes[i]
		if !cmd.CanShare(w) || !cmd.Shares(w.Key) || m.history.recordsPrevious(w.Key) {
			continue
		}
		rec, err := b.Get(m.shard, w.Key)
		if err != nil {
			return nil, err
		}
		if number, ok := m.sharedNumber(cmd, w, rec); ok {
			narrowed.Shared = append(narrowed.Shared, logentry.SharedAdd{Key: w.Key, Add: *w.Add, Number: number})
		}
	}
	return &narrowed, nil
}

// sharedNumber returns the number in a record, and whether an add to it can be shared. It can if only its sum depends on the order of
// the adds. For a missing key, the order would also decide whether a condition holds and which add sets the expiry.
func (m *Machine) sharedNumber(cmd *logentry.Command, w *base.Write, rec storage.Record) (int64, bool) {
	if !rec.Exists() {
		return 0, logentry.IsPlainAdd(w)
	}
	if rec.ExpiresAt != 0 && (!cmd.Concurrent || rec.Expired(uint64(m.evaluationTime(cmd)))) {
		return 0, false
	}
	number, err := base.ParseNumber(rec.Value)
	return number, err == nil
}

// reportShared stores in the result of a prepare, for each shared add, the version up to which the key's value includes all
// adds. An add that the value lacks is still prepared, or will be prepared later, so it commits at or above the version of its
// prepare.
func (m *Machine) reportShared(cmd *logentry.Command, res *logentry.Result) {
	for i := 0; i < len(cmd.Writes) && len(cmd.Shared) > 0; i++ {
		if key := cmd.Writes[i].Key; cmd.Shares(key) {
			oldest := res.Version
			for _, t := range m.locks.sharers[key] {
				oldest = min(oldest, t.cmd.Step.At)
			}
			res.Versions[i] = max(res.Versions[i], oldest-1)
		}
	}
}

// sumShared computes the shared adds of a decision, and appends their results to those of the anchor's own writes.
func (m *Machine) sumShared(cmd *logentry.Command, res *logentry.Result) {
	if len(res.Sums) == 0 {
		res.Sums = append(res.Sums, make([]logentry.Sum, len(cmd.Writes))...)
	}
	for _, add := range cmd.Shared {
		number, from, known := m.records.valueOf(add)
		if !known { // the coordinator prepares again
			res.Reset()
			res.Status, res.Version = logentry.StatusExpired, max(m.Clock(), cmd.Stamp)
			return
		}
		sum := logentry.Sum{Outcome: logentry.SumOutOfBounds, Number: number}
		if n, fits := add.Add.To(number); fits {
			sum = logentry.Sum{Outcome: logentry.SumKnown, Number: n}
		} else {
			res.Status, res.Failed = logentry.StatusMismatch, append(res.Failed, len(res.Sums))
		}
		res.Versions, res.Sums = append(res.Versions, from), append(res.Sums, sum)
	}
}

// commitShared writes the sum of a shared add. Commits can arrive in any order, and each sum includes all earlier adds. So if
// the key already has a later version, the sum goes only into the history.
func (m *Machine) commitShared(b *storage.Batch, w *base.Write, commit *logentry.Command) error {
	at := commit.Step.At
	head, err := b.Head(m.shard, w.Key)
	if err != nil {
		return err
	}
	var put base.Write
	if add := logentry.FindShared(commit.Shared, w.Key); add != nil {
		put = add.Put(w)
	} else { // only in a recovery that has lost the verdict; the recovery's report lists the transaction
		unbounded := base.Unbounded(w.Add.Delta)
		if put, _, err = m.settle(b, &base.Write{Kind: base.WriteAdd, Key: w.Key, Add: &unbounded, ExpiresAt: w.ExpiresAt}, at); err != nil {
			return err
		}
	}
	if head.Version < at {
		m.putOver(b, &put, at, nil)
	} else {
		rec := storage.Record{Version: at, ExpiresAt: logentry.ExpiryOf(&put, at), Value: put.Value}
		m.recordChange(b, storage.Change{Kind: base.EventPut, Version: at, Key: w.Key, Record: rec})
	}
	return nil
}

// holdsRequest reports whether a prepare locks its request ID, in order to store the request's result at the commit.
func holdsRequest(prepare *logentry.Command) bool { return prepare.Hot && !prepare.Request.IsZero() }

// commitRequest stores the result of a transaction that another shard has decided.
func (m *Machine) commitRequest(b *storage.Batch, prepare, commit *logentry.Command) error {
	outcome := commit.Step.Outcome
	if !commit.Hot { // only in a recovery that has lost the verdict: a retry must still not apply the request again
		outcome = logentry.Result{Version: commit.Step.At, Versions: slices.Repeat([]base.Version{commit.Step.At}, len(prepare.Step.Outcome.Versions))}
	}
	return m.Remember(b, prepare.Request, prepare.Digest, prepare.Home, m.Clock(), &outcome)
}

// RequestOwner returns the prepared transaction that has locked a request id, and the digest of its request. If there is none, the
// results of earlier transactions are in storage.
func (m *Machine) RequestOwner(id base.RequestID) (by logentry.Owner, digest uint64, locked bool) {
	if m.locks.count.Load() == 0 {
		return by, 0, false
	}
	v := &m.locks.visible
	v.RLock()
	defer v.RUnlock()
	if t := v.requests[id]; t != nil {
		return t.Owner, t.cmd.Digest, true
	}
	return by, 0, false
}
