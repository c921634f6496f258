package loadgen

import "math"

// confidence of the intervals.
const confidence = 0.95

// ratio is how many times as large one quantity is as another.
type ratio struct {
	value     float64
	low, high float64 // the interval, if known
	known     bool
}

// ratioOf returns how many times as large b is as a: the ratio of the geometric
// means, with its confidence interval from Welch's unequal variances t-test on
// the logarithms (B. L. Welch, "The generalization of 'Student's' problem when
// several different population variances are involved", Biometrika 34, 1947).
// Logarithms because repeats differ by factors, not by summands; and a t-test
// and no bootstrap because repeats are few, and resampling a handful of values
// gives intervals that are too narrow. Both sides need two repeats for an
// interval. ok is false if there is nothing to compare.
func ratioOf(a, b []float64) (r ratio, ok bool) {
	meanA, varA, okA := logMoments(a)
	meanB, varB, okB := logMoments(b)
	if !okA || !okB {
		return r, false
	}
	diff := meanB - meanA
	r.value = math.Exp(diff)
	if len(a) < 2 || len(b) < 2 {
		return r, true
	}
	errA, errB := varA/float64(len(a)), varB/float64(len(b))
	r.known = true
	if errA+errB == 0 {
		r.low, r.high = r.value, r.value
		return r, true
	}
	// The Welch-Satterthwaite equation for the degrees of freedom.
	freedom := (errA + errB) * (errA + errB) / (errA*errA/float64(len(a)-1) + errB*errB/float64(len(b)-1))
	half := studentQuantile((1+confidence)/2, freedom) * math.Sqrt(errA+errB)
	r.low, r.high = math.Exp(diff-half), math.Exp(diff+half)
	return r, true
}

// logMoments returns mean and variance of the logarithms; false if there are
// none.
func logMoments(values []float64) (mean, variance float64, ok bool) {
	for _, v := range values {
		if !(v > 0) || math.IsInf(v, 1) {
			return 0, 0, false
		}
		mean += math.Log(v) / float64(len(values))
	}
	for _, v := range values {
		d := math.Log(v) - mean
		variance += d * d / float64(max(len(values)-1, 1))
	}
	return mean, variance, len(values) > 0
}

// studentQuantile returns t with a probability of p, at least 1/2, that a variable of Student's distribution is below it. It adds up
// the density from 0 on.
func studentQuantile(p, freedom float64) float64 {
	above, _ := math.Lgamma((freedom + 1) / 2)
	below, _ := math.Lgamma(freedom / 2)
	peak := math.Exp(above-below) / math.Sqrt(math.Pi*freedom)
	density := func(t float64) float64 { return peak * math.Pow(1+t*t/freedom, -(freedom+1)/2) }
	const step = 1e-3
	t, part := 0.0, 0.5
	for ; part < p; t += step {
		part += step * density(t+step/2)
	}
	return t - (part-p)/density(t) // the last step went too far
}

// geometricMean returns 0 if there is none.
func geometricMean(values []float64) float64 {
	mean, _, ok := logMoments(values)
	if !ok {
		return 0
	}
	return math.Exp(mean)
}
