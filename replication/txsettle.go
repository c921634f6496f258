package replication

import (
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
)

// Some writes, such as adds, depend on the stored value. To settle such a write is to read that value and turn the write into
// a plain put. A transaction buffers these writes unsettled, so that they do not conflict with other writers. It settles one
// only if the function later reads the key or writes it again.

// settle returns the put that is equivalent to a buffered write, and records the read of the stored value.
func (tx *Tx) settle(w base.Write) (base.Write, error) {
	it, err := tx.stored(w.Key)
	if err != nil {
		return w, err
	}
	var old *base.Write
	if it.Exists() {
		old = &base.Write{Value: it.Value}
		if !it.ExpiresAt.IsZero() {
			old.ExpiresAt = base.VersionAt(it.ExpiresAt)
		}
	}
	return settleOn(w, old)
}

func settleOn(w base.Write, old *base.Write) (base.Write, error) {
	put, _, err := w.Settle(old)
	if err != nil {
		return w, inflight.NotApplied(err)
	}
	return put, nil
}

// settleOnto returns the write that has the effect of first and then next, both to the same key.
func (tx *Tx) settleOnto(first, next base.Write) (base.Write, error) {
	if next.Settled() {
		if first.Kind != base.WriteAdd {
			return next, nil
		}
		_, err := tx.settle(first) // a failure of the add still counts, although next overwrites the sum
		return next, err
	}
	if first.Kind == base.WriteAdd && first.ExpiresAt == 0 && next.Kind == base.WriteAdd {
		by := *first.Add
		if delta, fits := by.To(next.Add.Delta); fits && by == base.Unbounded(by.Delta) && *next.Add == base.Unbounded(next.Add.Delta) {
			by.Delta = delta
			first.Add = &by
			return first, nil
		}
	}
	if !first.Settled() {
		var err error
		if first, err = tx.settle(first); err != nil {
			return first, err
		}
	}
	if first.Kind == base.WriteDelete || first.ExpiresAt != 0 && first.ExpiresAt <= base.Version(tx.view.Now()) {
		return settleOn(next, nil)
	}
	return settleOn(next, &first)
}
