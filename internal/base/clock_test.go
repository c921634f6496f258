package base

import (
	"testing"
	"time"
)

// wall is a clock without a monotonic reading.
type wall struct {
	start          time.Time
	passed, offset time.Duration
}

func (w *wall) now() time.Time {
	return w.start.Add(w.passed + w.offset)
}

// A clock that was ahead for a moment is set back: from then on the time goes on from the
// newest that was shown, at almost its full speed, until the clock has caught up.
func TestSteady(t *testing.T) {
	w := &wall{start: time.Now().Round(0)}
	clock := Steady(w.now, 0)
	shows := func(want time.Duration) {
		t.Helper()
		if got := clock.Now().Sub(w.start); (got - want).Abs() > 2*steadySlack {
			t.Errorf("after %v: %v, want %v", w.passed, got, want)
		}
	}
	shows(0)
	w.passed = time.Minute
	shows(time.Minute)
	w.offset = time.Hour
	shows(time.Hour + time.Minute)
	if ahead := clock.Ahead(); ahead != 0 {
		t.Errorf("%v ahead of a clock that it follows", ahead)
	}
	w.offset = 0
	shows(time.Hour + time.Minute)
	if ahead := clock.Ahead(); (ahead - time.Hour).Abs() > 2*steadySlack {
		t.Errorf("%v ahead after an hour was taken back", ahead)
	}
	w.passed += 100 * time.Minute
	shows(time.Hour + time.Minute + 99*time.Minute)
	w.offset = -time.Hour // once more
	shows(time.Hour + time.Minute + 99*time.Minute)
	w.passed += 300 * time.Hour
	shows(w.passed + w.offset)
	if ahead := clock.Ahead(); ahead != 0 {
		t.Errorf("%v ahead after it was caught up with", ahead)
	}
}

func TestSteadyGoesOnFromVersions(t *testing.T) {
	w := &wall{start: time.Now().Round(0)}
	clock := NewSteadyClock(w.now)
	newest := VersionAt(w.start.Add(time.Hour))
	clock.Reach(newest)
	clock.Reach(newest - 1)
	if got := VersionAt(clock.Now()); got != newest {
		t.Errorf("it shows %d after version %d was given out", got, newest)
	}
	w.passed = 10 * time.Second
	if ttl := clock.Now().Sub(newest.Time()); ttl < 9900*time.Millisecond || ttl > 10*time.Second {
		t.Errorf("10 s took %v", ttl)
	}
	if wall := clock.Wall(); !wall.Equal(w.start.Add(w.passed)) {
		t.Errorf("the wall shows %v", wall)
	}
	clock.Correct(2 * time.Hour)
	if got := clock.Now(); !got.Equal(w.start.Add(w.passed + 2*time.Hour)) {
		t.Errorf("corrected by two hours it shows %v", got)
	}
	clock.Correct(0) // what was given out has not come so far, and this clock may go back
	if got := clock.Now(); !got.Equal(w.start.Add(w.passed)) {
		t.Errorf("without a correction it shows %v", got)
	}
}

// A clock whose readings are not monotonic, and that is set back after a version was reached, does
// not make the steady one stand still.
func TestSteadyAfterAClockWithoutMonotonicReadings(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	s := NewSteadyClock(func() time.Time { return now })
	now = now.Add(time.Hour)
	reached := VersionAt(now.Add(time.Microsecond))
	s.Reach(reached)
	now = now.Add(-time.Hour)
	if got := VersionAt(s.Now()); got < reached {
		t.Errorf("it went back to %v", got.Time())
	}
	now = now.Add(10 * time.Second)
	if passed := s.Now().Sub(reached.Time()); passed < 9800*time.Millisecond || passed > 10*time.Second {
		t.Errorf("%v passed in 10 s", passed)
	}
}

// The clock of a machine that has woken up is an hour behind, and is corrected. When it is set right, the hour counts once.
func TestCorrectedClockIsSetRight(t *testing.T) {
	w := &wall{start: time.Unix(1e9, 0), offset: -time.Hour}
	s := NewSteadyClock(w.now)
	s.Correct(time.Hour)
	w.passed = time.Second
	if got := s.Wall().Sub(w.start); got != time.Second {
		t.Errorf("corrected: %v after the start", got)
	}
	w.offset = 0
	c := s.correction.Load()
	c.since = c.since.Add(time.Hour) // as with a monotonic reading, which does not count the step
	if wall, now := s.Wall().Sub(w.start), s.Now().Sub(w.start); wall != time.Second || now != time.Second {
		t.Errorf("set right: %v and %v after the start", wall, now)
	}
}

// A machine whose clock is a second off sleeps for an hour, which its monotonic reading does not count.
func TestCorrectedClockSleeps(t *testing.T) {
	for _, by := range []time.Duration{time.Second, -time.Second} {
		w := &wall{start: time.Unix(1e9, 0), offset: -by}
		s := NewSteadyClock(w.now)
		s.Correct(by)
		c := s.correction.Load()
		w.passed, c.since = time.Hour, c.since.Add(time.Hour)
		if off := s.Wall().Sub(w.start) - time.Hour; off.Abs() > time.Second {
			t.Errorf("corrected by %v: %v off", by, off)
		}
	}
}
