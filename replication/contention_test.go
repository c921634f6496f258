package replication

import (
	"errors"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Readers see the expiry of a sum whose commit has not arrived, and that commit does not bring the key back.
func TestSharedAddExpiresBeforeItsCommit(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSharedAddExpiresBeforeItsCommit) {
		return
	}
	b := newHotBench(t)
	const ttl = 2 * time.Second
	created, err := b.any().Write(b.ctx, &base.Write{Key: b.fees, Value: []byte("0"), TTL: ttl}, base.RequestID{})
	if err != nil {
		t.Fatal(err)
	}
	b.payUndelivered(base.NewRequestID())
	b.expectFees(b.paid)
	if locks := b.hostOf(0).Shards[2].Replica().Machine.WriteLocks(); len(locks) != 1 || !locks[0].Shares() {
		t.Fatalf("the add is not shared: %+v", locks)
	}
	if it, err := b.hostOf(0).Get(b.ctx, 2, b.fees, base.ReadOptions{}); !it.ExpiresAt.Equal(created.Time().Add(ttl)) {
		t.Errorf("before the expiry: %+v, %v", it, err)
	}
	b.clock.Advance(ttl + time.Second)
	if it, _ := b.hostOf(0).Get(b.ctx, 2, b.fees, base.ReadOptions{}); it.Exists() {
		t.Errorf("after the expiry: %+v", it)
	}
	if _, err := b.hostOf(0).MultiWrite(b.ctx, b.payment(), base.RequestID{}); err != nil {
		t.Fatal(err)
	}
	b.expectFees(1)
}

// An add with IfPresent makes an Update depend on the existence of the key. Only a read makes it depend on the number.
func TestIfPresentInAnUpdate(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestIfPresentInAnUpdate) {
		return
	}
	_, h := settled(t)
	add := testkit.Add("", 1)
	add.Key, add.Cond.Kind = keyOn(h, 1, 1), base.CondPresent
	write := func(w base.Write) {
		if _, err := h.Write(t.Context(), &w, base.RequestID{}); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		before, after []base.Key // read around the add
		meanwhile     base.Write
		runs          int
		err           error
	}{
		"another add": {meanwhile: add, runs: 1},
		"read before": {before: []base.Key{add.Key}, meanwhile: add, runs: 2},
		"read after":  {after: []base.Key{add.Key}, meanwhile: add, runs: 2},
		"deleted":     {meanwhile: base.Write{Kind: base.WriteDelete, Key: add.Key}, runs: 2, err: base.ErrVersionMismatch},
	} {
		write(base.Write{Key: add.Key, Value: []byte("0")})
		time.Sleep(time.Second) // a first run reads without a barrier
		runs := 0
		_, err := h.Update(t.Context(), base.DefaultLimits(), base.TxOptions{RequestID: base.NewRequestID()}, func(tx *Tx) error {
			runs++
			_, before := tx.MultiGet(c.before)
			added := tx.Write(add)
			_, after := tx.MultiGet(c.after)
			if runs == 1 {
				write(c.meanwhile)
			}
			return errors.Join(before, added, after, tx.Write(base.Write{Key: keyOn(h, 2, 1)}))
		})
		if runs != c.runs || !errors.Is(err, c.err) {
			t.Errorf("%s: %d runs, %v", name, runs, err)
		}
	}
}
