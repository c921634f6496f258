package alerting

import "time"

// history has a value of each of the last minutes, the oldest first.
type history struct {
	keep   int
	last   time.Time
	values []float64
}

// add notes a value if a minute has passed since the one before. A look that is due each minute may come a moment early.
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

// change returns by how much a value has changed since the oldest one, and in what time.
func (h *history) change(value float64) (by float64, in time.Duration) {
	if len(h.values) == 0 {
		return 0, 0
	}
	return value - h.values[0], time.Duration(len(h.values)) * time.Minute
}
