package raftnode

import (
	"testing"
	"time"
)

func TestAckGate(t *testing.T) {
	var gate ackGate
	now := time.Unix(1, 0)
	for _, step := range []struct {
		what     string
		after    time.Duration
		backlog  uint64
		withheld bool
	}{
		{"idle", 0, 0, false},
		{"a burst begins", time.Hour, 3 * targetBacklog, false},
		{"it is still short", burstTime / 2, 3 * targetBacklog, false},
		{"it lasts", burstTime / 2, 3 * targetBacklog, true},
		{"the store stalls", maxAckGap, 3 * targetBacklog, false},
		{"right after that", 0, 3 * targetBacklog, true},
		{"at the target", 0, targetBacklog, false},
		{"above it again", 0, targetBacklog + 1, true},
		{"caught up", 0, caughtUpBacklog, false},
		{"another burst", 0, 3 * targetBacklog, false},
	} {
		now = now.Add(step.after)
		if got := gate.withholds(now, step.backlog); got != step.withheld {
			t.Errorf("%s: withheld is %v", step.what, got)
		}
	}
}
