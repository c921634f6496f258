package alerting

import "time"

// history holds one value for each of the last minutes, oldest first, up to keep values.
type history struct {
	keep   int
	last   time.Time
	values []float64
}

// add records a value if a minute has passed since the previous one. It allows half a second less, because a call that is due
// every minute may come slightly early.
func (h *history) add(now time.Time, value float64) {
	if !h.last.IsZero() && now.Sub(h.last) < time.Minute-time.Second/2 {
		return
	}
	h.last = now
	if len(h.values) == h.keep {
		copy(h.values, h.values[1:])
		h.values = h.values[:h.keep-1]
	}
	h.values = append(h.values, value)
}

// change returns the difference between value and the oldest recorded value, and the time that the history covers.
func (h *history) change(value float64) (by float64, in time.Duration) {
	if len(h.values) == 0 {
		return 0, 0
	}
	return value - h.values[0], time.Duration(len(h.values)) * time.Minute
}
