package inflight

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// script answers the steps that shards are asked for, and notes them.
type script struct {
	answer func(shard base.ShardID, cmd *logentry.Command) logentry.Result
	fails  map[base.ShardID]error // in place of an answer

	mu    sync.Mutex
	steps []logentry.StepKind
}

func (s *script) Decide(_ context.Context, txn *logentry.Txn) error {
	part := &txn.Parts[0]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.steps = append(s.steps, part.Command.Step.Kind)
	txn.Result = s.answer(part.Shard, &part.Command)
	return s.fails[part.Shard]
}

func (s *script) Now() time.Time                                                  { return time.Unix(1e9, 0) }
func (s *script) FormatRaised() bool                                              { return true }
func (s *script) HotFormatRaised() bool                                           { return true }
func (s *script) WantHotFormat()                                                  {}
func (s *script) Clock(base.ShardID) base.Version                                 { return 0 }
func (s *script) WaitReleased(context.Context, base.ShardID, logentry.Owner) bool { return true }
func (s *script) Committed(base.ShardID, base.RequestID)                          {}
func (s *script) Outcome(context.Context, logentry.Owner) (*kvfsm.CommitRecord, error) {
	return nil, nil
}

func (s *script) Background(ctx context.Context, fn func(context.Context)) bool {
	fn(ctx)
	return true
}

// onTwo is a transaction with a write on shard 0, its anchor, and on shard 1.
func onTwo(id base.RequestID, cond base.Cond) *logentry.Txn {
	txn := &logentry.Txn{Request: id}
	for i := range 2 {
		w := base.Write{Key: base.K("k", ""), Cond: cond}
		txn.Parts = append(txn.Parts, logentry.Part{Shard: base.ShardID(i), Positions: []int{i}, Command: logentry.Command{Writes: []base.Write{w}}})
	}
	return txn
}

// A check has failed on one shard, and another shard was asked too late: that is a
// conflict, after which the caller tries again, and nothing to remember of the request.
func TestConflictBesideADeadline(t *testing.T) {
	s := &script{answer: func(shard base.ShardID, cmd *logentry.Command) logentry.Result {
		if cmd.Step.Kind != logentry.StepPrepare {
			return logentry.Result{}
		}
		return logentry.Result{Status: map[base.ShardID]logentry.Status{0: logentry.StatusConflict, 1: logentry.StatusExpired}[shard]}
	}}
	txn := onTwo(base.NewRequestID(), base.Cond{})
	txn.Parts = append(txn.Parts, logentry.Part{Shard: 2})
	txn.Anchor = 2
	if err := (Coordinator{Shards: s}).Apply(testkit.Context(t), txn); err != nil || txn.Result.Status != logentry.StatusConflict {
		t.Errorf("%+v, %v", txn.Result, err)
	}
	if slices.Contains(s.steps, logentry.StepRefuse) {
		t.Errorf("steps %v: a refusal was recorded", s.steps)
	}
}

// What the anchor has found when it was asked to decide is what the request is told,
// then and when it is repeated.
func TestAnchorIsAskedOnce(t *testing.T) {
	var recorded logentry.Command
	s := &script{answer: func(shard base.ShardID, cmd *logentry.Command) logentry.Result {
		switch cmd.Step.Kind {
		case logentry.StepDecide:
			return logentry.Result{Status: logentry.StatusMismatch, Versions: []base.Version{5}, Failed: []int{0}}
		case logentry.StepRefuse:
			recorded = *cmd
			return logentry.Result{Status: logentry.StatusMismatch}
		default:
			return logentry.Result{Versions: []base.Version{0}}
		}
	}}
	txn := onTwo(base.NewRequestID(), base.Cond{Kind: base.CondVersion})
	err := (Coordinator{Shards: s}).Apply(testkit.Context(t), txn)
	if res := txn.Result; err != nil || res.Status != logentry.StatusMismatch || !slices.Equal(res.Failed, []int{0}) || res.Versions[0] != 5 {
		t.Errorf("%+v, %v", res, err)
	}
	if out := recorded.Step.Outcome; len(recorded.Writes) != 0 || !slices.Equal(out.Failed, []int{0}) || !slices.Equal(out.Versions, []base.Version{5, 0}) {
		t.Errorf("recorded %+v", recorded)
	}
}

// A condition has failed, and the anchor does not say whether its reads hold. No decision was proposed, so the outcome is known.
func TestSilentAnchorAfterARefusal(t *testing.T) {
	s := &script{
		answer: func(base.ShardID, *logentry.Command) logentry.Result {
			return logentry.Result{Status: logentry.StatusMismatch, Versions: []base.Version{5}, Failed: []int{0}}
		},
		fails: map[base.ShardID]error{0: Indeterminate(context.DeadlineExceeded)},
	}
	txn := onTwo(base.RequestID{}, base.Cond{Kind: base.CondVersion})
	txn.Parts[0].Command.Reads = []logentry.Read{{Key: base.K("read", "")}}
	if err := (Coordinator{Shards: s}).Apply(testkit.Context(t), txn); !IsNotApplied(err) || !slices.Contains(s.steps, logentry.StepAbort) {
		t.Errorf("%v after the steps %v", err, s.steps)
	}
}

// fullAnchor refuses prepares on shard 0 for lack of space.
type fullAnchor struct{ *script }

func (s fullAnchor) Decide(ctx context.Context, txn *logentry.Txn) error {
	if part := &txn.Parts[0]; part.Shard == 0 && part.Command.Step.Kind == logentry.StepPrepare {
		return NotApplied(base.ErrNoSpace)
	}
	return s.script.Decide(ctx, txn)
}

// The repetition of an applied request fails its condition on a participant, and gets the first result from an anchor that is full.
func TestRepetitionOnAFullAnchor(t *testing.T) {
	s := fullAnchor{&script{answer: func(shard base.ShardID, _ *logentry.Command) logentry.Result {
		if shard == 0 {
			return logentry.Result{Replayed: true, Version: 5, Versions: []base.Version{5, 5}}
		}
		return logentry.Result{Status: logentry.StatusMismatch, Versions: []base.Version{5}, Failed: []int{0}}
	}}}
	txn := onTwo(base.NewRequestID(), base.Cond{Kind: base.CondVersion})
	if err := (Coordinator{Shards: s}).Apply(testkit.Context(t), txn); err != nil || !txn.Result.Replayed || txn.Result.Version != 5 {
		t.Errorf("%+v, %v", txn.Result, err)
	}
}

func TestLockTimeoutFollowsTheSlowestShard(t *testing.T) {
	for commit, want := range map[time.Duration]time.Duration{0: LockTimeout, time.Second: LockTimeout, 3 * time.Second: 12 * time.Second, time.Minute: maxLockTimeout} {
		var deadline base.Version
		s := &script{answer: func(_ base.ShardID, cmd *logentry.Command) logentry.Result {
			if cmd.Step.Kind == logentry.StepDecide {
				deadline = cmd.Step.Deadline
			}
			return logentry.Result{Versions: []base.Version{0}}
		}}
		c := Coordinator{Shards: s, CommitTime: func(shard base.ShardID) time.Duration { return commit * time.Duration(shard) }}
		err := c.Apply(testkit.Context(t), onTwo(base.RequestID{}, base.Cond{}))
		if got := deadline.Time().Sub(s.Now()); err != nil || got != want {
			t.Errorf("with commits of %v, the locks last %v, want %v: %v", commit, got, want, err)
		}
	}
}

// slowPrepares is a script whose clock advances with each prepare, by the next of its delays.
type slowPrepares struct {
	*script
	delays  []time.Duration
	elapsed time.Duration
}

func (s *slowPrepares) Now() time.Time { return s.script.Now().Add(s.elapsed) }

func (s *slowPrepares) Decide(ctx context.Context, txn *logentry.Txn) error {
	if txn.Parts[0].Command.Step.Kind == logentry.StepPrepare && len(s.delays) > 0 {
		s.elapsed += s.delays[0]
		s.delays = s.delays[1:]
	}
	return s.script.Decide(ctx, txn)
}

func TestMissedDeadlineIsRetriedUnlessBulkHadTheLongest(t *testing.T) {
	const prepare, abort, decide, commit = logentry.StepPrepare, logentry.StepAbort, logentry.StepDecide, logentry.StepCommit
	const slow, late = maxLockTimeout - time.Second, time.Minute
	for _, c := range []struct {
		writes int
		delays []time.Duration
		steps  []logentry.StepKind
		err    error
	}{
		{base.HardMaxBatchOps, []time.Duration{late, late}, []logentry.StepKind{prepare, abort, prepare, abort, prepare, decide, commit}, nil},
		{base.HardMaxBatchOps + 1, []time.Duration{slow, slow}, []logentry.StepKind{prepare, abort, prepare, decide, commit}, nil},
		{base.HardMaxBatchOps + 1, []time.Duration{slow, late}, []logentry.StepKind{prepare, abort, prepare, abort}, base.ErrTooLarge},
	} {
		succeed := func(base.ShardID, *logentry.Command) logentry.Result { return logentry.Result{} }
		s := &slowPrepares{script: &script{answer: succeed}, delays: c.delays}
		txn := onTwo(base.RequestID{}, base.Cond{})
		large := &txn.Parts[1]
		for position := 2; position < c.writes; position++ {
			large.Command.Writes = append(large.Command.Writes, large.Command.Writes[0])
			large.Positions = append(large.Positions, position)
		}
		err := (Coordinator{Shards: s}).Apply(testkit.Context(t), txn)
		if !errors.Is(err, c.err) || IsNotApplied(err) != (c.err != nil) || !slices.Equal(s.steps, c.steps) {
			t.Errorf("%d writes: %v after the steps %v, want %v after %v", c.writes, err, s.steps, c.err, c.steps)
		}
	}
}

// deferredBackground is a script whose background work waits for the test.
type deferredBackground struct {
	*slowPrepares
	work []func(context.Context)
}

func (s *deferredBackground) Background(_ context.Context, fn func(context.Context)) bool {
	s.work = append(s.work, fn)
	return true
}

// With syncs of two seconds, waiting for the abort made a batch miss a timeout of 30 seconds.
func TestMissedDeadlineIsRetriedWithoutWaitingForTheAbort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		succeed := func(base.ShardID, *logentry.Command) logentry.Result { return logentry.Result{} }
		s := &deferredBackground{slowPrepares: &slowPrepares{script: &script{answer: succeed}, delays: []time.Duration{2 * LockTimeout}}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := (Coordinator{Shards: s}).Apply(ctx, onTwo(base.RequestID{}, base.Cond{})); err != nil {
			t.Fatal(err)
		}
		for _, fn := range s.work {
			fn(ctx)
		}
		want := []logentry.StepKind{logentry.StepPrepare, logentry.StepPrepare, logentry.StepDecide, logentry.StepAbort, logentry.StepCommit}
		if !slices.Equal(s.steps, want) {
			t.Errorf("the steps were %v, want %v", s.steps, want)
		}
	})
}
