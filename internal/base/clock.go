package base

import (
	"sync/atomic"
	"time"
)

// Clock tells the time. The system clock is time.Now.
type Clock func() time.Time

const (
	// steadySlack is how far a strict SteadyClock may fall below a time that it has already returned.
	steadySlack = time.Millisecond
	// steadySlowdown makes a SteadyClock run 1/100 slower while it is ahead of real time. A TTL of one minute then lasts at most 0.6 s
	// longer.
	steadySlowdown = 100
	// smallLead is the lead below which the clock instead runs slower by 1/smallLeadSlowdown, that is at half speed, so that real time catches
	// up quickly. Such a lead is normal: a restarted node begins a few milliseconds ahead.
	smallLead         = 100 * time.Millisecond
	smallLeadSlowdown = 2
)

// SteadyClock is the clock that assigns versions and expires keys. It normally follows the machine's clock.
//
// After the machine's clock was set back, it can be behind a version that was already assigned. The steady clock then neither goes back
// nor stands still. It continues from that version at 99% of normal speed, until real time has caught up. In the meantime versions and
// expiry times are ahead of real time, but a new TTL still lasts as long as it should, within 1%.
type SteadyClock struct {
	clock      Clock
	strict     bool                       // the clock never goes back by more than steadySlack
	correction atomic.Pointer[correction] // nil if there is none
	shown      atomic.Int64               // if strict: about the latest time returned, in microseconds
	ahead      atomic.Pointer[ahead]
}

// correction is the offset that is added to a clock that is known to be wrong.
type correction struct {
	by time.Duration
	// since is when the offset was measured, and wall is the same time without its monotonic reading. If the time elapsed since
	// each of them differs, the machine's clock was set in between. That may have fixed it, so the offset must not be added again in full.
	since, wall time.Time
}

// corrected applies the correction to raw, a reading of the machine's clock. It ignores the versions that were assigned.
func (s *SteadyClock) corrected(raw time.Time) time.Time {
	c := s.correction.Load()
	if c == nil {
		return raw
	}
	if step := raw.Sub(c.wall) - raw.Sub(c.since); step.Abs() > smallLead {
		return raw.Add(min(max(c.by-step, min(c.by, 0)), max(c.by, 0))) // clamp to between 0 and c.by, because suspending the machine also looks like a step
	}
	return raw.Add(c.by)
}

// ahead is the state of a SteadyClock that runs ahead of the machine's clock. It counts up from the version from at reduced speed.
type ahead struct {
	from     Version
	since    time.Time     // the uncorrected machine time at which counting began; its monotonic reading is used
	slowdown time.Duration // the clock runs slower by 1/slowdown
}

func (a *ahead) at(now time.Time) Version {
	passed := max(now.Sub(a.since), 0)
	return a.from + Version((passed - passed/a.slowdown).Microseconds())
}

// NewSteadyClock returns a clock that never falls behind the versions passed to Reach. Otherwise it follows clock, even backward.
func NewSteadyClock(clock Clock) *SteadyClock { return &SteadyClock{clock: clock} }

// Steady returns a strict clock, which starts no earlier than newest, the latest assigned version, and never goes back.
func Steady(clock Clock, newest Version) *SteadyClock {
	s := &SteadyClock{clock: clock, strict: true}
	s.shown.Store(int64(newest))
	s.Reach(newest)
	return s
}

// Now returns the time.
func (s *SteadyClock) Now() time.Time {
	now, _ := s.read()
	return now
}

// read returns the steady time, and the reading of the machine's clock that it is based on.
func (s *SteadyClock) read() (now, raw time.Time) {
	shown := s.shown.Load() // load before reading the clock, so that a lower reading proves that the clock was set back
	raw = s.clock()
	now = s.follow(raw)
	if !s.strict {
		return now, raw
	}
	at := now.UnixMicro()
	switch slack := steadySlack.Microseconds(); {
	case at > shown+slack:
		s.shown.CompareAndSwap(shown, at) // if this fails, another goroutine has just advanced it
	case at < shown-slack: // the clock was set back just now
		s.reach(Version(shown), raw)
		return Version(shown).Time(), raw
	}
	return now, raw
}

// follow returns the steady time for the reading raw of the machine's clock. Unlike read, it may go back.
func (s *SteadyClock) follow(raw time.Time) time.Time {
	now := s.corrected(raw)
	if a := s.ahead.Load(); a != nil {
		if raw.Before(a.since) { // without a monotonic reading, a clock that was set back would stand still
			a = s.swap(a, newAhead(a.from, raw, now))
		}
		if at := a.at(raw); at > VersionAt(now) {
			return at.Time()
		}
		s.ahead.CompareAndSwap(a, nil) // real time has caught up
	}
	return now
}

// Reach tells the clock that a version was assigned, so that the clock does not fall behind it.
func (s *SteadyClock) Reach(version Version) { s.reach(version, s.clock()) }

func (s *SteadyClock) reach(version Version, raw time.Time) {
	for {
		old, now := s.ahead.Load(), s.corrected(raw)
		if old != nil && version <= old.at(raw) || version <= VersionAt(now) {
			return
		}
		if s.ahead.CompareAndSwap(old, newAhead(version, raw, now)) {
			return
		}
	}
}

// newAhead returns the state in which a clock counts up from version, which is later than now. raw is now without the correction.
func newAhead(version Version, raw, now time.Time) *ahead {
	next := &ahead{from: version, since: raw, slowdown: steadySlowdown}
	if version.Time().Sub(now) < smallLead {
		next.slowdown = smallLeadSlowdown
	}
	return next
}

// swap replaces old with next in s.ahead, and returns the state to use: next, or the state that another goroutine has stored first.
func (s *SteadyClock) swap(old, next *ahead) *ahead {
	if s.ahead.CompareAndSwap(old, next) {
		return next
	}
	if now := s.ahead.Load(); now != nil {
		return now
	}
	return next
}

// Correct sets the offset by which the machine's clock is known to be behind the true time.
func (s *SteadyClock) Correct(by time.Duration) {
	if by == 0 {
		s.correction.Store(nil)
		return
	}
	raw := s.clock()
	s.correction.Store(&correction{by: by, since: raw, wall: raw.Round(0)})
}

// Wall returns the machine's time with the correction applied. It ignores the versions that were assigned.
func (s *SteadyClock) Wall() time.Time { return s.corrected(s.clock()) }

// Ahead returns how far versions and expiry times run ahead of real time.
func (s *SteadyClock) Ahead() time.Duration {
	now, raw := s.read()
	return max(now.Sub(s.corrected(raw).Round(0)), 0)
}

// Reached returns the version up to which the clock has counted while it runs ahead, or 0 if real time has caught up. The result
// derives only from versions that were reached, never from the machine's time, which may be wrong.
func (s *SteadyClock) Reached() Version {
	if a := s.ahead.Load(); a != nil {
		return a.at(s.clock())
	}
	return 0
}
