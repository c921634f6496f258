package kvfsm

import (
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

func concurrent(c *logentry.Command) *logentry.Command {
	c.Concurrent = true
	return c
}

func checkAbsent(key string) base.Write {
	return base.Write{Kind: base.WriteCheck, Key: base.K(key, ""), Cond: base.Cond{Kind: base.CondVersion}}
}

func TestChecksShareTheirLock(t *testing.T) {
	eachStep(t, func(b *bench, pause func()) {
		check := checkAbsent("closed")
		b.does(concurrent(prepareCmd(1, 1, check, check)), concurrent(prepareCmd(1, 2, check)), concurrent(cmd(1, check)))
		pause()
		b.do(logentry.StatusLocked, prepareCmd(1, 3, check)) // as on a replica of 0.2.0
		b.does(commitCmd(1, 1, 20))
		upgrade := concurrent(prepareCmd(1, 3, check, put("closed", "yes")))
		b.do(logentry.StatusLocked, upgrade)
		b.does(step(1, logentry.StepAbort, 2), upgrade)
		pause()
		b.do(logentry.StatusLocked, concurrent(prepareCmd(1, 4, check)))
		if _, locked := b.m.LockOwner(check.Key); !locked {
			b.t.Error("readers do not see the write of a key that is also checked")
		}
		b.does(commitCmd(1, 3, 40))
		b.do(logentry.StatusMismatch, concurrent(prepareCmd(1, 4, check)))
		if n := len(b.m.locks.readers) + len(b.m.locks.writers); n > 0 {
			b.t.Errorf("%d locks are left", n)
		}
	})
}

// Shared locks may overlap forever, so new ones yield to a command that has waited.
func TestSharedLocksDoNotStarveOthers(t *testing.T) {
	checks := func(txn byte) *logentry.Command {
		return concurrent(stepNow(logentry.StepPrepare, txn, checkAbsent(sharedKey)))
	}
	adds := func(txn byte) *logentry.Command {
		c := concurrent(stepNow(logentry.StepPrepare, txn, testkit.Add(sharedKey, 1)))
		c.Hot, c.Shared = true, []logentry.SharedAdd{{Key: c.Writes[0].Key}}
		return c
	}
	for name, c := range map[string]struct{ stream, waiter func(byte) *logentry.Command }{
		"put behind checks": {checks, func(byte) *logentry.Command { return cmd(0, put(sharedKey, "")) }},
		"add behind checks": {checks, adds},
		"check behind adds": {adds, checks},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			b, waiter := newBench(t), c.waiter(100)
			txn := byte(1)
			for ; txn < 10 && !b.givesWay(c.stream(txn)); txn++ {
				b.does(c.stream(txn), stepNow(logentry.StepAbort, txn-1))
				b.do(logentry.StatusLocked, stampedNow(waiter))
				time.Sleep(10 * time.Millisecond)
			}
			if txn == 10 || b.givesWay(waiter) {
				t.Fatal("the waiter gets no precedence")
			}
			b.does(stepNow(logentry.StepAbort, txn-1), stampedNow(waiter))
			if b.givesWay(c.stream(txn)) {
				t.Error("the precedence has outlasted the wait")
			}
		}))
	}
}

// A payment that does not come again holds others up for about two of its retries.
func TestPrecedenceFollowsTheRetries(t *testing.T) {
	for _, retry := range []time.Duration{30 * time.Millisecond, 150 * time.Millisecond} {
		t.Run(retry.String(), testkit.Bubble(func(t *testing.T) {
			b := newBench(t)
			b.does(stepNow(logentry.StepPrepare, 1, put(sharedKey, "1")))
			for range 2 {
				b.do(logentry.StatusLocked, stampedNow(concurrent(cmd(0, testkit.Add(sharedKey, 1)))))
				time.Sleep(retry)
			}
			next := stepNow(logentry.StepPrepare, 2, put(sharedKey, "2"))
			if !b.givesWay(next) {
				t.Error("no precedence at the time of the next retry")
			}
			time.Sleep(2 * retry)
			if b.givesWay(next) {
				t.Error("still precedence after two missed retries")
			}
		}))
	}
}

func TestSweepWaitsForSharedAdds(t *testing.T) {
	b, one := newBench(t), base.Unbounded(1)
	b.does(cmd(1, base.Write{Key: base.K(sharedKey, ""), Value: []byte("4"), ExpiresAt: 500}))
	decide := sharedDecide(1, one, b.do(logentry.StatusApplied, concurrent(sharedPrepare(1, one))))
	commit := verdictCommit(decide, newBench(t).do(logentry.StatusApplied, decide))
	sweep := func() {
		b.does(&logentry.Command{Stamp: 600, Sweep: logentry.Sweep{Expired: []logentry.Expired{b.expired(sharedKey)}, SparesWriters: true}})
	}
	b.reopen()
	sweep()
	b.value(sharedKey, "4")
	b.do(logentry.StatusLocked, concurrent(sharedPrepare(2, one))) // it would start from 0
	b.does(commit)
	b.value(sharedKey, "5")
	sweep()
	if rec := b.record(sharedKey); rec.Exists() {
		t.Errorf("%+v has outlived its expiry", rec)
	}
}

func TestReadOfPresence(t *testing.T) {
	b := newBench(t)
	add := func(txn byte) *logentry.Command {
		c := concurrent(reading(sharedPrepare(txn, base.Unbounded(1)), sharedKey, base.AnyVersion))
		c.Writes[0].Cond.Kind = base.CondPresent
		return c
	}
	b.do(logentry.StatusConflict, add(1))
	b.does(cmd(1, put(sharedKey, "4")), add(1), add(2))
	b.do(logentry.StatusLocked, cmd(1, remove(sharedKey)))
}

func TestProbeTakesNoLock(t *testing.T) {
	b := newBench(t)
	probe := concurrent(prepareCmd(1, 1, checkAbsent("closed"), put("shop", "")))
	probe.Probe = true
	b.does(probe, cmd(1, put("closed", ""), put("shop", "")))
	b.do(logentry.StatusMismatch, probe)
}
