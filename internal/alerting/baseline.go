package alerting

import (
	"math"
	"time"
)

const (
	// learning is how long a baseline collects values before it reports any as unusual.
	learning = time.Hour
	// memory is the time constant of the moving average: after this time, a value has about a third of the weight of a new one.
	memory = 3 * time.Hour
	// deviations is how many standard deviations a value may be from the mean without being unusual.
	deviations = 5
)

// baseline tracks the usual level of a latency or a rate, as an exponentially weighted moving mean and variance. It uses the
// logarithms of the values, because latencies and rates vary by factors.
type baseline struct {
	mean, variance float64
	began, last    time.Time
}

// look adds a positive value to the baseline. times is the ratio of the value to the usual level. off is its distance from that
// level, scaled so that more than 1 is unusual. A value that differs by less than factor is never unusual, and neither is any value
// during the learning period.
func (b *baseline) look(now time.Time, value, factor float64) (times, off float64) {
	x := math.Log(value)
	if b.began.IsZero() {
		b.began, b.last, b.mean = now, now, x
		return 1, 0
	}
	allowed := max(math.Log(factor), deviations*math.Sqrt(b.variance))
	away := x - b.mean
	if now.Sub(b.began) >= learning {
		times, off = math.Exp(away), math.Abs(away)/allowed
	} else {
		times = 1
	}
	// An outlier moves the mean no further than a value at the edge of the usual range would, so that the baseline adapts only slowly
	// to a long fault.
	step := max(min(away, allowed), -allowed)
	weight := 1 - math.Exp(-now.Sub(b.last).Seconds()/min(memory, max(now.Sub(b.began), time.Minute)).Seconds())
	b.last = now
	b.mean += weight * step
	b.variance = (1 - weight) * (b.variance + weight*step*step)
	return times, off
}
