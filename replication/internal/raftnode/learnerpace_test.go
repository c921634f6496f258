package raftnode

import (
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"
)

func TestOnlyLearnersAreLimited(t *testing.T) {
	const index = 100
	voters, learners := map[uint64]string{1: "leader", 2: "b", 3: "c"}, map[uint64]string{4: "d"}
	for _, c := range []struct {
		name       string
		applied    uint64
		learners   map[uint64]string
		responding map[uint64]uint64 // what each has acknowledged
		want       bool
	}{
		{"a learner lags", 500, learners, map[uint64]uint64{2: 500, 3: index, 4: index - 1}, true},
		{"beside a dead voter", 500, learners, map[uint64]uint64{2: 500, 4: index - 1}, true},
		{"a voter lacks the entry", 500, learners, map[uint64]uint64{2: 500, 3: index - 1, 4: index - 1}, false},
		{"a voter has acknowledged nothing yet", 500, learners, map[uint64]uint64{2: 500, 3: 0}, false},
		{"the local replica replays", index - 1, learners, map[uint64]uint64{2: 500, 3: 500}, false},
		{"there is no learner", 500, nil, map[uint64]uint64{2: 500, 3: 500}, false},
	} {
		acknowledged := func(voter uint64) (uint64, bool) {
			last, responds := c.responding[voter]
			return last, responds
		}
		if got := onlyLearnersLack(index, c.applied, &dragonboat.Membership{Nodes: voters, NonVotings: c.learners}, acknowledged); got != c.want {
			t.Errorf("%s: limited: %v", c.name, got)
		}
	}
}

// TestLimitLastsOnlyWhileWritesAreLate includes writes that wait for a promoted learner, which the leader may not know as a voter yet.
func TestLimitLastsOnlyWhileWritesAreLate(t *testing.T) {
	var w writeTimes
	now := time.Now()
	for _, step := range []struct {
		name  string
		after time.Duration
		took  time.Duration // of a write that completes then; 0 is none
		want  bool
	}{
		{"prompt writes", 0, lateWrite, false},
		{"a late write", time.Second, 2 * lateWrite, true},
		{"no write completes", writingTime, 0, false},
		{"writes resume", time.Second, time.Millisecond, true},
		{"long after the late write", lateWriteMemory, time.Millisecond, false},
	} {
		if now = now.Add(step.after); step.took > 0 {
			w.note(now, step.took)
		}
		if got := w.suffer(now); got != step.want {
			t.Errorf("%s: limited: %v", step.name, got)
		}
	}
}

// TestLimitedLearnerCatchesUp requires that a backlog drains at least as fast as it grew, at any write rate.
func TestLimitedLearnerCatchesUp(t *testing.T) {
	const interval, seconds = 2 * time.Millisecond, 60
	for _, perSecond := range []int64{1 << 10, 4 << 20, 10 << 20, 200 << 20} {
		var budget learnerBudget
		began, appended := time.Now(), uint64(0)
		budget.take(began, appended)
		now, backlog := began, seconds*perSecond
		for backlog > 0 && now.Sub(began) <= 2*seconds*time.Second {
			grown := perSecond * int64(interval) / int64(time.Second)
			now, appended = now.Add(interval), appended+uint64(grown)
			backlog += grown - int64(budget.take(now, appended))
		}
		if took := now.Sub(began); took > (seconds+1)*time.Second {
			t.Errorf("%d bytes per second: %d bytes are left after %v", perSecond, backlog, took)
		}
	}
}
