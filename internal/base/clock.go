package base

import (
	"sync/atomic"
	"time"
)

// Clock tells the time. The system clock is time.Now.
type Clock func() time.Time

const (
	// steadySlack is by how much a steady clock may show less than it has shown before.
	steadySlack = time.Millisecond
	// steadyShare is which part of its speed a steady clock gives up while it is ahead: what
	// is to live for a minute then lives for at most 0.6 s longer.
	steadyShare = 100
	// aLittle is how far it may be ahead and go at half of its speed instead, so that it has
	// caught up soon: a restart begins some milliseconds ahead.
	aLittle     = 100 * time.Millisecond
	littleShare = 2
)

// SteadyClock is the clock by which versions are given out and keys expire. Where the clock of
// the machine is behind a version that was given out, which happens after it was set back, the
// steady clock goes on from that version instead of standing still: a TTL that begins then lasts as
// long as any other, within 1 %, and versions and expiry times run ahead of the time. The 1 %
// lets the time catch up.
type SteadyClock struct {
	clock      Clock
	strict     bool                       // never shows less than it has shown
	correction atomic.Pointer[correction] // nil if there is none
	shown      atomic.Int64               // if strict: about the newest time that was shown, in microseconds
	ahead      atomic.Pointer[ahead]
}

// correction is the offset that is added to a clock that is known to be wrong.
type correction struct {
	by time.Duration
	// since is when it was measured, and wall the same without its monotonic reading. If the times since the two differ,
	// the clock was set, perhaps right, and the correction must not count once more.
	since, wall time.Time
}

// corrected returns the time when the clock shows raw, whatever versions were given out.
func (s *SteadyClock) corrected(raw time.Time) time.Time {
	c := s.correction.Load()
	if c == nil {
		return raw
	}
	if step := raw.Sub(c.wall) - raw.Sub(c.since); step.Abs() > aLittle {
		return raw.Add(min(max(c.by-step, min(c.by, 0)), max(c.by, 0))) // between none and all of it: a machine that sleeps makes a step too
	}
	return raw.Add(c.by)
}

// ahead is what a steady clock goes on from.
type ahead struct {
	from  Version
	since time.Time     // by the clock, without the correction: its monotonic reading counts
	share time.Duration // of its speed that it gives up
}

func (a *ahead) at(now time.Time) Version {
	passed := max(now.Sub(a.since), 0)
	return a.from + Version((passed - passed/a.share).Microseconds())
}

// NewSteadyClock returns a clock that goes on from what Reach is told, and otherwise follows
// another one, also where that goes back.
func NewSteadyClock(clock Clock) *SteadyClock { return &SteadyClock{clock: clock} }

// Steady returns a clock that goes on from the newest version that was given out, and never
// goes back.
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

// read returns the time, and what the clock shows.
func (s *SteadyClock) read() (now, raw time.Time) {
	shown := s.shown.Load() // before the clock is read, which cannot show less then unless it was set back
	raw = s.clock()
	now = s.follow(raw)
	if !s.strict {
		return now, raw
	}
	at := now.UnixMicro()
	switch slack := steadySlack.Microseconds(); {
	case at > shown+slack:
		s.shown.CompareAndSwap(shown, at) // or another goroutine has just done so
	case at < shown-slack: // the clock was set back just now
		s.reach(Version(shown), raw)
		return Version(shown).Time(), raw
	}
	return now, raw
}

// follow returns the time when the clock shows raw, though it may have shown more before.
func (s *SteadyClock) follow(raw time.Time) time.Time {
	now := s.corrected(raw)
	if a := s.ahead.Load(); a != nil {
		if raw.Before(a.since) { // without a monotonic reading, a clock that was set back would stand still
			a = s.swap(a, goOn(a.from, raw, now))
		}
		if at := a.at(raw); at > VersionAt(now) {
			return at.Time()
		}
		s.ahead.CompareAndSwap(a, nil) // the time has caught up
	}
	return now
}

// Reach tells the clock that a version was given out.
func (s *SteadyClock) Reach(version Version) { s.reach(version, s.clock()) }

func (s *SteadyClock) reach(version Version, raw time.Time) {
	for {
		old, now := s.ahead.Load(), s.corrected(raw)
		if old != nil && version <= old.at(raw) || version <= VersionAt(now) {
			return
		}
		if s.ahead.CompareAndSwap(old, goOn(version, raw, now)) {
			return
		}
	}
}

// goOn returns what goes on from a version that is newer than now.
func goOn(version Version, raw, now time.Time) *ahead {
	next := &ahead{from: version, since: raw, share: steadyShare}
	if version.Time().Sub(now) < aLittle {
		next.share = littleShare
	}
	return next
}

// swap puts next in the place of old, unless another goroutine has replaced that.
func (s *SteadyClock) swap(old, next *ahead) *ahead {
	if s.ahead.CompareAndSwap(old, next) {
		return next
	}
	if now := s.ahead.Load(); now != nil {
		return now
	}
	return next
}

// Correct sets by how much the clock of the machine is known to be behind the time.
func (s *SteadyClock) Correct(by time.Duration) {
	if by == 0 {
		s.correction.Store(nil)
		return
	}
	raw := s.clock()
	s.correction.Store(&correction{by: by, since: raw, wall: raw.Round(0)})
}

// Wall returns the time of the machine, corrected, whatever versions were given out.
func (s *SteadyClock) Wall() time.Time { return s.corrected(s.clock()) }

// Ahead returns how far versions and expiry times run ahead of the time.
func (s *SteadyClock) Ahead() time.Duration {
	now, raw := s.read()
	return max(now.Sub(s.corrected(raw).Round(0)), 0)
}

// Reached returns how far the clock has gone on from the versions that it was told of; 0 if the time has caught up. That is
// never the time of the machine, which may be wrong.
func (s *SteadyClock) Reached() Version {
	if a := s.ahead.Load(); a != nil {
		return a.at(s.clock())
	}
	return 0
}
