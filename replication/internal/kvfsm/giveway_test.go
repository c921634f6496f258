package kvfsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// stepNow is a step of a transaction that begins now.
func stepNow(kind logentry.StepKind, txn byte, writes ...base.Write) *logentry.Command {
	c := step(base.VersionAt(time.Now()), kind, txn)
	c.Writes, c.Step.Deadline = writes, c.Stamp+5_000_000
	if kind == logentry.StepLockReads {
		c.Step.Deadline = c.Stamp + 2_500_000
	}
	return c
}

// stampedNow is a command that is repeated now.
func stampedNow(c *logentry.Command) *logentry.Command {
	c.Stamp = base.VersionAt(time.Now())
	return c
}

// givesWay reports whether the leader would have the command refused.
func (b *bench) givesWay(c *logentry.Command) bool {
	buf := (&logentry.Entry{Origin: 1, Sequence: 1, Floor: 1, Commands: []logentry.Command{*c}}).Append(nil)
	return !slices.Equal(buf, b.m.GiveWay(buf))
}

// batchWith returns writes of the keys, and of manyWrites more.
func batchWith(keys ...string) (writes []base.Write) {
	for i := range manyWrites {
		keys = append(keys, fmt.Sprint("own", i))
	}
	for _, key := range keys {
		writes = append(writes, put(key, ""))
	}
	return writes
}

// The coordinator of one payment has died. A command that waits for its lock holds up no payments on other keys for seconds.
func TestPaymentsPassTheWaitForADeadCoordinator(t *testing.T) {
	for name, waiting := range map[string]func() *logentry.Command{
		"range": func() *logentry.Command {
			c := cmd(0, put("sum", ""))
			c.Ranges = []logentry.RangeRead{{Range: base.All()}}
			return c
		},
		"batch in one group": func() *logentry.Command { return cmd(0, put("dead", ""), put("fee", "")) },
		"batch":              func() *logentry.Command { return stepNow(logentry.StepPrepare, 2, batchWith("dead", "fee")...) },
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			b := newBench(t)
			b.do(logentry.StatusApplied, stepNow(logentry.StepPrepare, 1, put("dead", "")))
			held := 0
			for i := range 100 { // 4 s
				time.Sleep(40 * time.Millisecond)
				payment := stepNow(logentry.StepPrepare, byte(10+i), put("fee", ""))
				if !b.givesWay(payment) {
					b.do(logentry.StatusApplied, payment)
				} else if i >= 50 {
					held++
				}
				b.do(logentry.StatusLocked, stampedNow(waiting()))
				b.do(logentry.StatusApplied, stepNow(logentry.StepAbort, byte(10+i)))
			}
			if held > 0 {
				t.Errorf("%d of 50 payments were refused, 2 to 4 s after another one's coordinator had died", held)
			}
		}))
	}
}

// A View and a batch have waited for the same payments. Once those are through, one of the two goes on.
func TestViewAndBatchDoNotBothGiveWay(t *testing.T) {
	if testkit.Simulate(t, TestViewAndBatchDoNotBothGiveWay) {
		return
	}
	b := newBench(t)
	view, batch := stepNow(logentry.StepLockReads, 1), stepNow(logentry.StepPrepare, 2, batchWith("fee")...)
	view.Ranges = []logentry.RangeRead{{Range: base.All()}}
	for _, payment := range []byte{10, 11} {
		time.Sleep(waitBeforePrecedence)
		b.do(logentry.StatusApplied, stepNow(logentry.StepPrepare, payment, put("fee", "")))
		if b.givesWay(view) || b.givesWay(batch) { // both are proposed before either is applied
			t.Fatal("too early")
		}
		b.do(logentry.StatusLocked, stampedNow(view))
		b.do(logentry.StatusLocked, stampedNow(batch))
		b.do(logentry.StatusApplied, stepNow(logentry.StepAbort, payment))
	}
	time.Sleep(precedenceDuration / 2)
	if b.givesWay(view) && b.givesWay(batch) {
		t.Errorf("nothing is locked, and both give way; so does a payment on another key: %v",
			b.givesWay(stepNow(logentry.StepPrepare, 12, put("other", ""))))
	}
}

// Each of two batches has many writes on its anchor, and one on the anchor of the other.
func TestTwoBatchesDoNotBothGiveWay(t *testing.T) {
	if testkit.Simulate(t, TestTwoBatchesDoNotBothGiveWay) {
		return
	}
	shards := []*bench{newBench(t), newBench(t)}
	var prepares, decisions [2]*logentry.Command
	for i, b := range shards { // an older payment, which is slow
		b.do(logentry.StatusApplied, stepNow(logentry.StepPrepare, byte(10+i), put("own0", "")))
	}
	for i := range shards {
		time.Sleep(time.Millisecond)
		prepares[i] = stepNow(logentry.StepPrepare, byte(1+i), put("fee", ""))
		decisions[i] = stepNow(logentry.StepDecide, byte(1+i), batchWith("fee")...)
	}
	for range 2 { // both prepare, are refused by their anchors, release their locks, and wait
		for i := range shards {
			shards[1-i].do(logentry.StatusApplied, stampedNow(prepares[i]))
		}
		for i := range shards {
			shards[i].do(logentry.StatusLocked, stampedNow(decisions[i]))
		}
		for i := range shards {
			shards[1-i].do(logentry.StatusApplied, stepNow(logentry.StepAbort, byte(1+i)))
		}
		time.Sleep(30 * time.Millisecond)
	}
	for i, b := range shards {
		b.do(logentry.StatusApplied, stepNow(logentry.StepAbort, byte(10+i)))
	}
	time.Sleep(precedenceDuration / 2)
	if shards[1].givesWay(prepares[0]) && shards[0].givesWay(prepares[1]) {
		t.Error("nothing is locked, and neither batch may prepare, so neither reaches its anchor")
	}
}
