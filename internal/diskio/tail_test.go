package diskio

import (
	"testing"
	"time"
)

func TestTailExceedsALimitOnlyIfSeveralSyncsDid(t *testing.T) {
	const limit = 100 * time.Millisecond
	for _, tc := range []struct {
		fast, slow int
		took       time.Duration
		want       bool
	}{
		{0, 0, 0, false},
		{3, 1, 900 * time.Millisecond, false},
		{0, 4, 300 * time.Millisecond, false},
		{0, 5, 300 * time.Millisecond, true},
		{0, 1000, 85 * time.Millisecond, false}, // its bucket ends above the limit
		{0, 1000, 105 * time.Millisecond, true},
		{1000, 10, 300 * time.Millisecond, false},
		{1000, 11, 300 * time.Millisecond, true},
	} {
		var s Syncs
		s.Tail() // starts the first period
		for range tc.fast {
			s.latencies.observe(time.Millisecond)
		}
		for range tc.slow {
			s.latencies.observe(tc.took)
		}
		if got := s.Tail(); got > limit != tc.want || got > s.P99() {
			t.Errorf("%+v: tail %v, p99 %v", tc, got, s.P99())
		}
	}
}
