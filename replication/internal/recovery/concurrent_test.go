package recovery

import (
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// loseWrite commits a write to shard 1 in a transaction that the recovery rolls back.
func (s *script) loseWrite(w base.Write) {
	at := s.acked(s.entry(1, logentry.Command{Concurrent: true, Step: txnStep(logentry.StepPrepare, 98, 2, 0), Writes: []base.Write{w}})).Version
	at = s.acked(s.entry(2, logentry.Command{Concurrent: true, Step: txnStep(logentry.StepDecide, 98, 2, at, 1, 2)})).Version
	s.acked(s.entry(1, logentry.Command{Step: txnStep(logentry.StepCommit, 98, 2, at)}))
}

// A rollback changes the item that a later add finds, and so whether the add could be shared. Its bounds must hold either way.
func TestAddsAfterARollbackKeepTheirBounds(t *testing.T) {
	key := base.K("fees", "")
	put := func(value string, ttl time.Duration) base.Write {
		return base.Write{Key: key, Value: []byte(value), TTL: ttl}
	}
	add := func(delta int64, ttl time.Duration, cond base.CondKind) base.Write {
		w := testkit.Within(testkit.Add("fees", delta), 0, 100)
		w.TTL = ttl
		w.Cond.Kind = cond
		return w
	}
	remove := base.Write{Kind: base.WriteDelete, Key: key}
	for _, c := range []struct {
		name   string
		before base.Write
		lost   base.Write
		add    base.Write
		want   string // after a last add of 1
		undone int
	}{
		{"creation, then a debit", remove, put("50", 0), add(-30, 0, base.CondNone), "1", 2},
		{"creation, then a debit with a TTL", remove, put("50", 0), add(-30, time.Hour, base.CondNone), "1", 2},
		{"creation, then a credit with a TTL", remove, put("50", 0), add(30, time.Hour, base.CondNone), "31", 1},
		{"creation, then IfPresent", remove, put("50", 0), add(30, 0, base.CondPresent), "1", 2},
		{"deletion, then over the limit", put("90", 0), remove, add(30, time.Hour, base.CondNone), "91", 2},
		{"deletion, then within the limit", put("60", 0), remove, add(30, time.Hour, base.CondNone), "91", 1},
		{"expiry, then over the limit", put("90", 0), put("5", time.Microsecond), add(30, 0, base.CondNone), "91", 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newScript(t)
			s.acked(s.entry(1, logentry.Command{Writes: []base.Write{c.before}}))
			s.loseWrite(c.lost)
			s.prepareAdd(1, c.add, true).finish(logentry.StatusApplied)
			s.prepareFee(2, 1).finish(logentry.StatusApplied)
			s.expectFees(c.want, c.undone)
		})
	}
}

// Before version 5, an add to a key with an expiry is not shared. Without the key, it could be.
func TestDebitOfARolledBackExpiringKey(t *testing.T) {
	s := newScript(t)
	s.loseWrite(base.Write{Key: base.K("fees", ""), Value: []byte("50"), TTL: time.Hour})
	s.prepareAdd(1, testkit.Within(testkit.Add("fees", -30), 0, 100), false).finish(logentry.StatusApplied)
	s.expectFees("", 2)
}

func TestPipelinedWriteIsRolledBackWithItsPredecessor(t *testing.T) {
	s, key := newScript(t), base.K("fees", "")
	s.acked(s.entry(1, logentry.Command{Writes: []base.Write{{Key: key, Value: []byte("1")}}}))
	s.loseWrite(base.Write{Key: key, Value: []byte("2")})
	s.acked(s.entry(1, logentry.Command{
		Concurrent: true,
		Reads:      []logentry.Read{{Key: key, Version: base.PendingVersion, Content: new(logentry.ContentOf([]byte("2"), 0))}},
		Writes:     []base.Write{{Key: key, Value: []byte("3")}},
	}))
	s.expectFees("1", 2)
}
