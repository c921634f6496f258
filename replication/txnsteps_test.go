package replication

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// stepsBench is a cluster whose clock stands still, and a transaction on three shards that the test
// coordinates step by step.
type stepsBench struct {
	*cluster
	ctx  context.Context
	keys []base.Key // one on each shard
	txn  logentry.Owner
	at   base.Version // the least version that every shard can assign
}

func newStepsBench(t *testing.T, nodes int) *stepsBench {
	b := &stepsBench{cluster: newCluster(t, nodes), ctx: testkit.Context(t)}
	b.clock = testkit.NewClock(time.Time{})
	b.startAll()
	for shard := range base.ShardID(3) {
		b.keys = append(b.keys, b.keyOn(shard))
		b.leader(shard)
	}
	return b
}

// any returns a node, whichever.
func (b *stepsBench) any() *Host { return b.hostOf(len(b.nodes) - 1) }

func (b *stepsBench) raftlog() *raftLog { return b.any().log.(*raftLog) }

// keyOn returns a key on a shard.
func (b *stepsBench) keyOn(id base.ShardID) base.Key {
	for i := 0; ; i++ {
		if key := base.K(fmt.Sprint("key-", i), ""); b.any().ShardOf(key) == id {
			return key
		}
	}
}

func (b *stepsBench) write(value string) {
	b.t.Helper()
	writes := make([]base.Write, len(b.keys))
	for i, key := range b.keys {
		writes[i] = base.Write{Key: key, Value: []byte(value)}
	}
	if _, err := b.any().MultiWrite(b.ctx, writes, base.RequestID{}); err != nil {
		b.t.Fatal(err)
	}
	b.drained()
}

// drained waits until no shard of any node has locks or outcomes.
func (b *stepsBench) drained() {
	b.t.Helper()
	testkit.Eventually(b.t, time.Minute, "the end of all transactions", func() bool {
		for i := range b.nodes {
			h := b.hostOf(i)
			for _, g := range h.Shards {
				left, err := g.Replica().Machine.CommitRecords(1)
				if err != nil || len(left)+len(g.Replica().Machine.Prepared()) > 0 {
					return false
				}
			}
		}
		return true
	})
}

// step makes one step on a shard and checks its status.
func (b *stepsBench) step(shard base.ShardID, want logentry.Status, kind logentry.StepKind) {
	b.t.Helper()
	cmd := logentry.Command{Step: logentry.Step{Kind: kind, Owner: b.txn, At: b.at}}
	switch kind {
	case logentry.StepDecide:
		cmd.Step.Shards = []base.ShardID{0, 1, 2}
		fallthrough
	case logentry.StepPrepare:
		cmd.Writes = []base.Write{{Key: b.keys[shard], Value: []byte("new")}}
	case logentry.StepDropRecords:
		cmd.DropRecords = []base.RequestID{b.txn.Txn}
	}
	txn := &logentry.Txn{Parts: []logentry.Part{{Shard: shard, Command: cmd}}}
	if err := b.raftlog().proposeCommand(b.ctx, txn); err != nil || txn.Result.Status != want {
		b.t.Fatalf("step %d on shard %d: %+v, %v; want status %d", kind, shard, txn.Result, err, want)
	}
	b.at = max(b.at, txn.Result.Version)
}

// stopAfter makes the first n steps of a coordinator that dies then, and reports whether it had
// decided. The anchor is shard 1.
func (b *stepsBench) stopAfter(n int) (decided bool) {
	b.t.Helper()
	b.at = 0
	b.txn = logentry.Owner{Txn: base.NewRequestID(), Anchor: 1, Deadline: base.VersionAt(b.clock.Now().Add(inflight.LockTimeout))}
	for i, s := range []struct {
		shard base.ShardID
		kind  logentry.StepKind
	}{
		{0, logentry.StepPrepare}, {2, logentry.StepPrepare},
		{1, logentry.StepDecide}, {0, logentry.StepCommit}, {2, logentry.StepCommit}, {1, logentry.StepDropRecords},
	} {
		if i == n {
			break
		}
		decided = decided || s.kind == logentry.StepDecide
		b.step(s.shard, logentry.StatusApplied, s.kind)
	}
	return decided
}

// see reads all keys in every way, and expects the same value of each.
func (b *stepsBench) see(want string) {
	b.t.Helper()
	for i := range b.nodes {
		h := b.hostOf(i)
		for shard, key := range b.keys {
			it, err := h.Get(b.ctx, base.ShardID(shard), key, base.ReadOptions{})
			if err != nil || string(it.Value) != want {
				b.t.Fatalf("node %d, shard %d: %q, %v; want %q", i, shard, it.Value, err, want)
			}
		}
		items, err := h.MultiGet(b.ctx, b.keys, base.ReadOptions{})
		if err != nil || len(items) != len(b.keys) {
			b.t.Fatal(err)
		}
		err = h.View(b.ctx, base.DefaultLimits(), 0, func(tx *Tx) error {
			for it, err := range tx.RangeScan(base.All(), base.ReadOptions{}) {
				if err != nil {
					return err
				}
				items = append(items, it)
			}
			return nil
		})
		for it, e := range h.Scan(b.ctx, base.All(), base.ReadOptions{}) {
			items, err = append(items, it), errors.Join(err, e)
		}
		for _, it := range items {
			if string(it.Value) != want {
				b.t.Fatalf("node %d: %v is %q, want %q", i, it.Key, it.Value, want)
			}
		}
		if err != nil || len(items) != 3*len(b.keys) {
			b.t.Fatalf("node %d: %d items, %v", i, len(items), err)
		}
	}
}

// deadSteps is how many steps a coordinator makes at most.
const deadSteps = 6

func TestDeadCoordinatorIsEndedByTheChores(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDeadCoordinatorIsEndedByTheChores) {
		return
	}
	b := newStepsBench(t, 3)
	for n := range deadSteps + 1 {
		b.write("old")
		want := map[bool]string{false: "old", true: "new"}[b.stopAfter(n)]
		b.see(want)
		b.clock.Advance(inflight.LockTimeout + time.Second)
		b.drained()
		b.see(want)
		if n < deadSteps && want == "old" { // it was only late
			b.step(1, logentry.StatusExpired, logentry.StepDecide)
			b.see("old")
		}
		t.Logf("after %d steps: %s", n, want)
	}
}

func TestDeadCoordinatorIsEndedByWriters(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDeadCoordinatorIsEndedByWriters) {
		return
	}
	b := newStepsBench(t, 3)
	for n := range deadSteps + 1 {
		b.write("old")
		decided := b.stopAfter(n)
		w := base.Write{Key: b.keys[2], Value: []byte("newer")}
		// Only locks of an undecided transaction keep writers out, and do so as long as the clock
		// stands still.
		call, cancel, held := b.ctx, context.CancelFunc(func() {}), n == 2
		if held {
			call, cancel = context.WithTimeout(b.ctx, 30*time.Millisecond)
		}
		_, err := b.raftlog().proposeTest(call, &w)
		cancel()
		if held != (err != nil) {
			t.Errorf("after %d steps, before the deadline: %v", n, err)
		}
		b.clock.Advance(inflight.LockTimeout + time.Second)
		if _, err := b.raftlog().proposeTest(b.ctx, &w); err != nil {
			t.Fatalf("after %d steps: %v", n, err)
		}
		b.drained()
		want := map[bool]string{false: "old", true: "new"}[decided]
		for shard, value := range []string{want, want, "newer"} {
			it, err := b.any().Get(b.ctx, base.ShardID(shard), b.keys[shard], base.ReadOptions{})
			if err != nil || string(it.Value) != value {
				t.Errorf("after %d steps: shard %d has %q, %v; want %q", n, shard, it.Value, err, value)
			}
		}
	}
}

// proposeTest writes one key, wherever its shard is led.
func (l *raftLog) proposeTest(ctx context.Context, w *base.Write) (*logentry.Result, error) {
	txn := &logentry.Txn{Parts: []logentry.Part{{Shard: 2, Command: logentry.Command{Writes: []base.Write{*w}}}}}
	var met inflight.Conflicts
	for {
		err := l.proposeCommand(ctx, txn)
		if err != nil || txn.Result.Status != logentry.StatusLocked {
			return &txn.Result, err
		}
		if err := l.txns.ResolveConflict(ctx, 2, txn.Result.Owner, &met); err != nil {
			return nil, err
		}
	}
}

// A coordinator that was delayed, while others ended its transaction, must not apply any of it.
func TestLateCoordinator(t *testing.T) {
	if testkit.Simulate(t, TestLateCoordinator) {
		return
	}
	b := newStepsBench(t, 1)
	b.write("old")
	b.stopAfter(1) // the prepare of shard 2 is in flight
	b.clock.Advance(inflight.LockTimeout + time.Second)
	b.drained()
	b.step(2, logentry.StatusExpired, logentry.StepPrepare)
	b.step(1, logentry.StatusExpired, logentry.StepDecide)
	b.step(0, logentry.StatusApplied, logentry.StepAbort)
	b.see("old")
}

// A restart of all nodes between two steps changes nothing.
func TestStepsAcrossRestarts(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStepsAcrossRestarts) {
		return
	}
	b := newStepsBench(t, 3)
	for n := 1; n <= deadSteps; n++ {
		b.write("old")
		want := map[bool]string{false: "old", true: "new"}[b.stopAfter(n)]
		b.stopAll()
		b.startAll()
		b.see(want)
		b.clock.Advance(inflight.LockTimeout + time.Second)
		b.drained()
		b.see(want)
	}
}

// A request that was decided keeps its first outcome whatever its repetition finds, also on a node
// that has not applied it yet, or while other shards do not answer.
func TestRequestsKeepTheirOutcome(t *testing.T) {
	if testkit.Simulate(t, TestRequestsKeepTheirOutcome) {
		return
	}
	b := newStepsBench(t, 1)
	h := b.any()
	id, ran := base.NewRequestID(), 0
	poor := errors.New("poor")
	spend := func(tx *Tx) error {
		ran++
		for _, key := range b.keys {
			if it, err := tx.Get(key); err == nil && string(it.Value) == "spent" {
				return poor
			}
			if err := tx.Write(base.Write{Key: key, Value: []byte("spent")}); err != nil {
				return err
			}
		}
		return nil
	}
	update := func() (base.Version, error) {
		return h.Update(b.ctx, base.DefaultLimits(), base.TxOptions{RequestID: id}, spend)
	}
	version, err := update()
	if err != nil || ran != 1 {
		t.Fatal(ran, err)
	}
	if again, err := update(); err != nil || again != version || ran != 1 {
		t.Errorf("repeated: version %d, %v, ran %d times; want %d", again, err, ran, version)
	}

	// The first call is decided while the function of the second runs.
	b.write("full")
	id = base.NewRequestID()
	first := true
	again, err := h.Update(b.ctx, base.DefaultLimits(), base.TxOptions{RequestID: id}, func(tx *Tx) error {
		if first {
			first = false
			if version, err = update(); err != nil {
				t.Error(err)
			}
			return poor // as if it had seen what was written
		}
		return spend(tx)
	})
	if err != nil || again != version {
		t.Errorf("decided meanwhile: version %d, %v; want %d", again, err, version)
	}
}

// steered calls before with each command that a coordinator proposes.
type steered struct {
	inflight.Shards
	before func(cmd *logentry.Command)
}

func (s steered) Decide(ctx context.Context, txn *logentry.Txn) error {
	s.before(&txn.Parts[0].Command)
	return s.Shards.Decide(ctx, txn)
}

// onRefusal calls fn before a coordinator records its first refusal.
func (b *stepsBench) onRefusal(fn func()) {
	l := b.raftlog()
	plain := l.txns.Shards
	l.txns.Shards = steered{plain, func(cmd *logentry.Command) {
		if cmd.Step.Kind == logentry.StepRefuse {
			l.txns.Shards = plain
			fn()
		}
	}}
}

// A refused request stays refused, also for an attempt that found nothing wrong, and an applied one
// applied, also for an attempt that was refused.
func TestRefusedRequestsKeepTheirOutcome(t *testing.T) {
	if testkit.Simulate(t, TestRefusedRequestsKeepTheirOutcome) {
		return
	}
	b := newStepsBench(t, 1)
	b.write("old")
	l, id := b.raftlog(), base.NewRequestID()
	txn := func(cond base.CondKind) *logentry.Txn {
		txn := &logentry.Txn{Request: id, Digest: 7, Parts: make([]logentry.Part, 2)}
		for i := range txn.Parts {
			w := base.Write{Key: b.keys[i], Value: []byte("new")}
			if i == 1 { // not the anchor
				w.Cond = base.Cond{Kind: cond}
			}
			txn.Parts[i] = logentry.Part{Shard: base.ShardID(i), Positions: []int{i}, Command: logentry.Command{Writes: []base.Write{w}}}
		}
		return txn
	}
	// One attempt prepares before the other, and refuses after it.
	applied, refused := txn(base.CondPresent), txn(base.CondVersion)
	b.onRefusal(func() {
		if err := l.Propose(b.ctx, applied); err != nil || applied.Result.Status != logentry.StatusApplied {
			t.Errorf("%+v, %v", applied.Result, err)
		}
	})
	if err := l.Propose(b.ctx, refused); err != nil || refused.Result.Status != logentry.StatusApplied || refused.Result.Version != applied.Result.Version {
		t.Errorf("refused after it was applied: %+v, %v", refused.Result, err)
	}
	b.drained()
}

// The condition that a batch was refused for holds again when the refusal is recorded.
func TestRefusalThatHoldsByNow(t *testing.T) {
	if testkit.Simulate(t, TestRefusalThatHoldsByNow) {
		return
	}
	b := newStepsBench(t, 1)
	b.write("old")
	writes := make([]base.Write, 2)
	for i := range writes {
		writes[i] = base.Write{Key: b.keys[i], Value: []byte("new")}
	}
	least := 0
	if b.keys[1].Compare(b.keys[0]) < 0 {
		least = 1
	}
	b.onRefusal(func() {
		if _, err := b.any().Write(b.ctx, &base.Write{Kind: base.WriteDelete, Key: b.keys[least]}, base.RequestID{}); err != nil {
			t.Error(err)
		}
	})
	writes[least].Cond = base.Cond{Kind: base.CondVersion} // must be absent
	id := base.NewRequestID()
	for range 2 { // also when it is repeated
		var why *base.VersionError
		if _, err := b.any().MultiWrite(b.ctx, writes, id); !errors.As(err, &why) || why.Key != b.keys[least] || why.Have == 0 {
			t.Errorf("%v", err)
		}
	}
}

// Shards whose clocks are ahead, because some node's clock once was, still accept transactions.
func TestClockThatWentBack(t *testing.T) {
	if testkit.Simulate(t, TestClockThatWentBack) {
		return
	}
	b := newStepsBench(t, 3)
	b.clock.Advance(time.Hour)
	for _, key := range b.keys {
		w := base.Write{Key: key, Value: []byte("from the future")}
		err := b.do(b.ctx, b.any().ShardOf(key), func(h *Host) error { _, err := h.Write(b.ctx, &w, base.RequestID{}); return err })
		if err != nil {
			t.Fatal(err)
		}
	}
	b.clock.Advance(-time.Hour)
	b.write("now")
	b.see("now")
}

// The clock of a leader jumps ahead. Requests that may still be repeated are remembered all the
// same.
func TestClockThatJumpsForgetsNothing(t *testing.T) {
	if testkit.Simulate(t, TestClockThatJumpsForgetsNothing) {
		return
	}
	b := newStepsBench(t, 1)
	id, w := base.NewRequestID(), base.Write{Key: b.keys[0], Value: []byte("paid")}
	first, err := b.any().Write(b.ctx, &w, id)
	if err != nil {
		t.Fatal(err)
	}
	old := base.Write{Key: base.K(b.keys[0].Primary, "old"), TTL: time.Hour}
	if _, err := b.any().Write(b.ctx, &old, base.RequestID{}); err != nil {
		t.Fatal(err)
	}
	b.clock.Advance(24 * time.Hour)
	testkit.Eventually(t, time.Minute, "the sweeper", func() bool {
		left, err := b.any().Shards[0].Space.Expired(0, base.Key{}, 1<<62, 1)
		return err == nil && len(left) == 0
	})
	if again, err := b.any().Write(b.ctx, &w, id); err != nil || again != first {
		t.Errorf("repeated: version %d, %v; want %d", again, err, first)
	}
}

// A batch that another shard refuses names no condition of its anchor as failed that holds after an acknowledged transaction, of which the
// anchor still has the lock.
func TestRefusalWaitsForLocksOfTheAnchor(t *testing.T) {
	if testkit.Simulate(t, TestRefusalWaitsForLocksOfTheAnchor) {
		return
	}
	b := newStepsBench(t, 1)
	for _, id := range []base.RequestID{{}, base.NewRequestID()} {
		b.write("old")
		b.stopAfter(3) // decided, and not yet committed on shard 0
		txn := &logentry.Txn{Request: id, Digest: 7, Parts: make([]logentry.Part, 2)}
		for i, cond := range []base.Cond{{Kind: base.CondVersion, Version: b.at}, {Kind: base.CondVersion}} {
			w := base.Write{Key: b.keys[i], Cond: cond}
			txn.Parts[i] = logentry.Part{Shard: base.ShardID(i), Positions: []int{i}, Command: logentry.Command{Writes: []base.Write{w}}}
		}
		proposed := make(chan error)
		go func() { proposed <- b.raftlog().Propose(b.ctx, txn) }()
		time.Sleep(100 * time.Millisecond)
		version := b.at
		b.step(0, logentry.StatusApplied, logentry.StepCommit)
		if err, res := <-proposed, txn.Result; err != nil || fmt.Sprint(res.Failed) != "[1]" || res.Versions[0] != version {
			t.Errorf("request %v: %+v, %v; want that only the second write fails, and the version %d for the first", id, res, err, version)
		}
		b.clock.Advance(inflight.LockTimeout + time.Second)
		b.drained()
	}
}

// The repetition of an applied batch gets the first result at once, although another transaction has locked a key of its anchor since.
func TestRepetitionWaitsForNoLockOfTheAnchor(t *testing.T) {
	if testkit.Simulate(t, TestRepetitionWaitsForNoLockOfTheAnchor) {
		return
	}
	b, id := newStepsBench(t, 1), base.NewRequestID()
	create := func() (logentry.Result, error) {
		txn := &logentry.Txn{Request: id, Digest: 7, Parts: make([]logentry.Part, 2)}
		for i := range txn.Parts {
			w := base.Write{Key: b.keys[i], Cond: base.Cond{Kind: base.CondVersion}}
			txn.Parts[i] = logentry.Part{Shard: base.ShardID(i), Positions: []int{i}, Command: logentry.Command{Writes: []base.Write{w}}}
		}
		ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
		defer cancel()
		err := b.raftlog().Propose(ctx, txn)
		return txn.Result, err
	}
	first, err := create()
	if err != nil || first.Status != logentry.StatusApplied {
		t.Fatalf("%+v, %v", first, err)
	}
	b.drained()
	b.stopAfter(1) // the lock on shard 0 stays, as the clock stands still
	if again, err := create(); err != nil || !again.Replayed || again.Version != first.Version {
		t.Errorf("%+v, %v; want the version %d", again, err, first.Version)
	}
}
