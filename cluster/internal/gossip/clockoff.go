package gossip

import (
	"cmp"
	"slices"
	"time"
)

const (
	// clockAge is the maximum age of a measurement that ClockOff uses. Even with a hundred nodes, each peer is measured
	// several times within it.
	clockAge = 10 * time.Minute
	// clockDrift is the divisor by which a measurement's age adds to its uncertainty: one millisecond per second.
	clockDrift = 1000
)

// MeasuredSince reports whether at least half of the live nodes' clocks have been measured since jump, the time at which the
// local clock last jumped. It returns true if jump is zero.
func MeasuredSince(offsets map[string]Offset, alive map[string]bool, jump time.Time) bool {
	known, fresh := 0, 0
	for id, o := range offsets {
		if alive[id] {
			known++
			if o.At.After(jump) {
				fresh++
			}
		}
	}
	return jump.IsZero() || 2*fresh >= known
}

// ClockStep returns by how much the wall clock may have been adjusted between two readings. passed is the time between them by
// the wall clock, and elapsed by the monotonic clock. A difference does not prove that the wall clock is wrong, because the
// monotonic clock stops while the machine sleeps.
func ClockStep(passed, elapsed time.Duration) time.Duration { return (passed - elapsed).Abs() }

// ClockOff reports whether the local clock is wrong. That is the case if more than half of all known clocks, counting the local
// one, agree with each other, and differ from the local one by more than limit in the same direction, even allowing for
// measurement error. Two nodes therefore cannot tell which is wrong, nor can nodes whose clocks all differ. ahead is how far the
// majority is ahead of the local clock.
func ClockOff(offsets map[string]Offset, now time.Time, limit time.Duration) (ahead time.Duration, off bool) {
	known := 1 // counts the local clock
	var faster, slower []Offset
	for _, o := range offsets {
		age := now.Sub(o.At).Abs() // o.At is in the future if the local clock has been set back
		if age > clockAge {
			continue
		}
		known++
		o.Uncertainty += age/clockDrift + ClockStep(now.Round(0).Sub(o.At.Round(0)), now.Sub(o.At))
		switch {
		case o.Offset-o.Uncertainty > limit:
			faster = append(faster, o)
		case o.Offset+o.Uncertainty < -limit:
			slower = append(slower, o)
		}
	}
	for _, far := range [][]Offset{faster, slower} {
		if 2*len(far) <= known {
			continue
		}
		slices.SortFunc(far, func(a, b Offset) int { return cmp.Compare(a.Offset, b.Offset) })
		median := far[len(far)/2]
		agree := 0
		for _, o := range far {
			if (o.Offset - median.Offset).Abs() <= limit+o.Uncertainty+median.Uncertainty {
				agree++
			}
		}
		if 2*agree > known {
			return median.Offset, true
		}
	}
	return 0, false
}
