package alerting

import "time"

const (
	// clearBelow is the fraction of its limit that a value must fall to before the alert clears. Without this hysteresis, a value near
	// the limit would raise one alert after another.
	clearBelow = 0.8
	// clearSpeedup is how much faster an alert clears than it is raised: the value must stay low for threshold.lasts/clearSpeedup.
	clearSpeedup = 5
)

// threshold is the state of an alert that becomes active once a value has exceeded limit for the duration lasts.
type threshold struct {
	limit  float64
	lasts  time.Duration
	high   time.Time // since when the value has been above the limit; zero if it is not
	low    time.Time // since when the value has been at most clearBelow*limit; zero if it is not
	active bool
}

// observe records the latest value, and reports whether the alert is active.
func (t *threshold) observe(now time.Time, value float64) bool {
	switch {
	case value > t.limit:
		t.low = time.Time{}
		if t.high.IsZero() {
			t.high = now
		}
		t.active = t.active || now.Sub(t.high) >= t.lasts
	case value <= clearBelow*t.limit:
		t.high = time.Time{}
		if t.low.IsZero() {
			t.low = now
		}
		t.active = t.active && now.Sub(t.low) < t.lasts/clearSpeedup
	default:
		t.high, t.low = time.Time{}, time.Time{}
	}
	return t.active
}
