package kvfsm

import (
	"errors"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// Some writes depend on the stored record: an add, a touch, and a put that keeps the expiry. To settle such a write is to turn it
// into a plain put of the resulting value. A Machine does that when it applies the write, or when it prepares its transaction.

// evaluationTime returns the time at which the reads and conditions of a command are evaluated. From command version 2 on, that
// is the version which the command will get, and which may be later than Machine.now. An add must not increment a number that
// has expired by the time of its own version.
func (m *Machine) evaluationTime(cmd *logentry.Command) base.Version {
	if !cmd.ExceedsVersion1() {
		return m.now(cmd)
	}
	return max(m.Next(cmd.Stamp), cmd.Step.At)
}

// checkSettling reports whether write i of a command can be settled. For an add, it also stores the sum in res.
func (m *Machine) checkSettling(b *storage.Batch, cmd *logentry.Command, i int, at base.Version, res *logentry.Result) (bool, error) {
	w := &cmd.Writes[i]
	if w.Kind == base.WriteTouch { // a touch only needs the key to exist
		return res.Versions[i] != 0, nil
	}
	if w.Kind != base.WriteAdd { // read it now, so that an unreadable record fails the command before any write
		_, _, err := m.settle(b, w, at)
		return err == nil, err
	}
	if len(res.Sums) == 0 {
		res.Sums = slices.Grow(res.Sums, len(cmd.Writes))[:len(cmd.Writes)]
		clear(res.Sums)
	}
	if add := logentry.FindShared(cmd.Shared, w.Key); add != nil { // the anchor checks its bounds
		res.Sums[i] = logentry.Sum{Number: add.Number}
		return true, nil
	}
	_, sum, err := m.settle(b, w, at)
	end := logentry.SumKnown
	switch {
	case errors.Is(err, base.ErrBounds):
		end = logentry.SumOutOfBounds
	case errors.Is(err, base.ErrDecode):
		end = logentry.SumNotInteger
	case err != nil:
		return false, err
	}
	res.Sums[i] = logentry.Sum{Outcome: end, Number: sum}
	return end == logentry.SumKnown, nil
}

// settle returns the put that is equivalent to w at the version at, and the sum if w is an add.
func (m *Machine) settle(b *storage.Batch, w *base.Write, at base.Version) (base.Write, int64, error) {
	rec, err := b.Get(m.shard, w.Key)
	if err != nil {
		return base.Write{}, 0, err
	}
	if !rec.Exists() || rec.ExpiresAt != 0 && rec.ExpiresAt <= uint64(at) {
		return w.Settle(nil)
	}
	return w.Settle(&base.Write{Value: rec.Value, ExpiresAt: base.Version(rec.ExpiresAt)})
}

// settleAll settles the writes of a command that is about to be prepared. It also sets res.Until to the earliest expiry among the
// items that the writes depend on. It skips commands of version 1, whose coordinators may be unable to decode that field.
func (m *Machine) settleAll(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) error {
	onlyLocks := cmd.Step.Kind == logentry.StepLockReads // the writes of a claim were not checked, and have no results
	if !cmd.ExceedsVersion1() || cmd.Site != nil || onlyLocks {
		return nil
	}
	settled := false
	for i := range cmd.Writes {
		w := &cmd.Writes[i]
		var expires base.Version
		if res.Versions[i] != 0 || !w.Settled() {
			head, err := b.Head(m.shard, w.Key)
			if err != nil {
				return err
			}
			expires = base.Version(head.ExpiresAt)
			if expires > res.Version && (res.Until == 0 || expires < res.Until) {
				res.Until = expires
			}
		}
		if w.Settled() {
			continue
		}
		if !settled {
			cmd.Writes, settled = slices.Clone(cmd.Writes), true
			w = &cmd.Writes[i]
		}
		if cmd.Shares(w.Key) { // a shared add stays an add, and stores the key's expiry for its commit and for readers
			w.TTL, w.ExpiresAt = 0, expires
			continue
		}
		var err error
		if *w, _, err = m.settle(b, w, res.Version); err != nil {
			return err
		}
	}
	return nil
}
