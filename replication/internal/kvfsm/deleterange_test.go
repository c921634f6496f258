package kvfsm

import (
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

func deleteRangeCmd(stamp base.Version, r base.Range) *logentry.Command {
	return &logentry.Command{Stamp: stamp, Step: logentry.Step{Kind: logentry.StepDeleteRange}, Range: r}
}

// TestDeleteRange: commands of one batch see the removal, locks hold it up, and a sweep finds what it has left.
func TestDeleteRange(t *testing.T) {
	b := newBench(t)
	expires := put("p", "short")
	expires.TTL = 10 * time.Microsecond
	b.do(logentry.StatusApplied, keepCmd(90, 1000, base.Primary("p")))
	b.do(logentry.StatusApplied, cmd(100, expires, put("q", "stays")))
	results := b.apply(
		cmd(101, put("p", "longer")), deleteRangeCmd(102, base.Primary("p")), cmd(103, testkit.Add("p", 1)), cmd(104, testkit.Add("p", 1)),
		deleteRangeCmd(105, base.Primary("r")),
	)
	b.m.Publish()
	if got := results[3].Sums[0].Number; got != 2 {
		t.Errorf("the sum is %d, want 2: the adds came after the removal", got)
	}
	b.value("p", "2")
	b.value("q", "stays")
	b.wantHistory(0, "100 put p short", "101 put p longer", "102 delete_range p ", "103 put p 1", "104 put p 2")
	if got := b.m.NewestDeleted(); got < 102 {
		t.Errorf("a reader that has found a key absent is told that nothing was removed since %d", got)
	}
	b.do(logentry.StatusConflict, deleteRangeCmd(106, base.PrimaryPrefix("p"))) // watched, and of several primaries
	b.do(logentry.StatusApplied, prepareCmd(110, 1, put("locked", "")))
	b.do(logentry.StatusLocked, deleteRangeCmd(111, base.PrimaryPrefix("l")))
	b.do(logentry.StatusApplied, deleteRangeCmd(112, base.Primary("other")))
	b.do(logentry.StatusApplied, commitCmd(113, 1, 120))
	b.do(logentry.StatusApplied, deleteRangeCmd(121, base.PrimaryPrefix("l")))
	b.do(logentry.StatusApplied, &logentry.Command{Stamp: 200, Sweep: logentry.Sweep{Expired: []logentry.Expired{{Key: base.K("p", ""), At: 110, Version: 100}}}})
	b.value("p", "2")
}

func TestLateClearKeepsNewerWrites(t *testing.T) {
	b := newBench(t)
	evict := &logentry.Command{Stamp: 100, Step: logentry.Step{Kind: logentry.StepClear, At: 150}, Range: base.Primary("p")}
	b.do(logentry.StatusApplied, evict)
	b.do(logentry.StatusApplied, cmd(200, put("p", "new")))
	b.do(logentry.StatusExpired, evict)
	b.value("p", "new")
}
