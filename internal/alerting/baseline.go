package alerting

import (
	"math"
	"time"
)

const (
	// learningPeriod is how long a baseline collects values before it reports any as unusual.
	learningPeriod = time.Hour
	// decayTime is the time constant of the moving average: after this time, a value has about a third of the weight of a new one.
	decayTime = 3 * time.Hour
	// maxDeviations is how many standard deviations a value may be from the mean without being unusual.
	maxDeviations = 5
)

// baseline tracks the usual level of a latency or a rate, as an exponentially weighted moving mean and variance. It uses the
// logarithms of the values, because latencies and rates vary by factors.
type baseline struct {
	mean, variance float64
	began, last    time.Time
}

// observe adds a positive value to the baseline. times is the ratio of the value to the usual level. off is its distance from that
// level, scaled so that more than 1 is unusual. A value that differs by less than factor is never unusual, and neither is any value
// during the learning period.
func (b *baseline) observe(now time.Time, value, factor float64) (times, off float64) {
	x := math.Log(value)
	if b.began.IsZero() {
		b.began, b.last, b.mean = now, now, x
		return 1, 0
	}
	allowed := max(math.Log(factor), maxDeviations*math.Sqrt(b.variance))
	distance := x - b.mean
	if now.Sub(b.began) >= learningPeriod {
		times, off = math.Exp(distance), math.Abs(distance)/allowed
	} else {
		times = 1
	}
	// An outlier moves the mean no further than a value at the edge of the usual range would, so that the baseline adapts only slowly
	// to a long fault.
	step := max(min(distance, allowed), -allowed)
	weight := 1 - math.Exp(-now.Sub(b.last).Seconds()/min(decayTime, max(now.Sub(b.began), time.Minute)).Seconds())
	b.last = now
	b.mean += weight * step
	b.variance = (1 - weight) * (b.variance + weight*step*step)
	return times, off
}
